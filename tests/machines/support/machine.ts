/** A machine that boots systemd, on a private LAN that has no route to any other network. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { timeoutMs, until } from '../../support/until.ts';
import { hostEnvironment, quote } from './shell.ts';

export const machineAddress = '10.45.0.2';

export interface Result {
  readonly status: number;
  /** Standard output and standard error. */
  readonly output: string;
}

/** Creates the LAN. It ends, with all its machines, when the process's input closes. */
function createLan() {
  const child = spawn('bash', [join(import.meta.dirname, 'lan.sh')], {
    env: hostEnvironment,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const removed = once(child, 'close');
  return { child, removed, firstLine: Promise.race([once(child.stdout, 'data'), removed]) };
}

interface MachineOptions {
  readonly isEmulated: boolean;
  readonly address?: string;
  /** A machine whose LAN this one shares. */
  readonly beside?: Machine | undefined;
}

export class Machine {
  readonly #lan: ReturnType<typeof createLan>;
  readonly #address: string;
  #lanPid = '';
  #bootScript = '';
  #stopped: Promise<Result> | undefined;

  /** The time after which a wait counts as a hang. */
  readonly timeoutMs: number;

  constructor({ isEmulated, address = machineAddress, beside }: MachineOptions) {
    this.#lan = beside ? beside.#lan : createLan();
    this.#address = address;
    this.timeoutMs = isEmulated ? 5 * timeoutMs : timeoutMs;
  }

  until<T>(description: string, check: () => Promise<T | false | undefined>): Promise<T> {
    return until(description, check, this.timeoutMs);
  }

  /** @param prepare Writes the machine to a temporary directory, and returns a script that runs it. */
  async start(prepare: (directory: string) => Promise<string>): Promise<void> {
    const line = await this.#lan.firstLine;
    const [, pid = '', directory = ''] =
      /^(\d+) (.+)\n/.exec(String(line)) ?? assert.fail('cannot create the private LAN');
    this.#lanPid = pid;
    this.#bootScript = await prepare(directory);
    await this.#boot();
  }

  async reboot(command = 'systemctl reboot'): Promise<void> {
    await this.#send(command);
    await this.#stopped;
    await this.#boot();
  }

  async remove(): Promise<void> {
    this.#lan.child.stdin.end();
    await Promise.all([this.#lan.removed, this.#stopped]);
    assert.equal(this.#lan.child.exitCode, 0, 'cannot remove the machine');
  }

  /** Runs a script that stops at its first error: with sudo, or in a login session of an ordinary user. */
  async run(account: string, script: string): Promise<Result> {
    const command = `sh -ec ${quote(script)}`;
    const session =
      account === 'root' ? `sudo ${command}` : `runuser -l ${account} -c ${quote(command)}`;
    const sent = this.#send(
      `cd /root; output=$(${session} </dev/null 2>&1); printf '%s %s' $? "$output"`,
    );
    // A machine whose kernel has panicked closes no connection, so the response would never end.
    const stopped = this.#stopped?.then((exit) =>
      assert.fail(`the machine stopped during: ${script}\n${exit.output}`),
    );
    const response = await Promise.race([sent, stopped ?? sent]);
    const [, status, output = ''] =
      /^(\d+) ?(.*)/s.exec(response.output) ?? assert.fail(`no shell: ${response.output}`);
    return { status: Number(status), output };
  }

  /** Runs a script with the host's programs, as another machine on the LAN. */
  async runOnLan(script: string): Promise<Result> {
    const namespaces = ['--target', this.#lanPid, '--net', '--mount', '--pid', '--cgroup'];
    const child = spawn('nsenter', [...namespaces, 'sh', '-ec', `exec 2>&1\n${script}`], {
      // The host's proxy settings do not apply here.
      env: { PATH: hostEnvironment.PATH },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [output] = await Promise.all([text(child.stdout), once(child, 'close')]);
    return { status: child.exitCode ?? 1, output: output.trim() };
  }

  #send(script: string): Promise<Result> {
    return this.runOnLan(`printf '%s\\n' ${quote(script)} | busybox nc ${this.#address} 23`);
  }

  async #boot(): Promise<void> {
    let exit: Result | undefined;
    this.#stopped = this.runOnLan(this.#bootScript).then((result) => (exit = result));
    await this.until(
      'the machine has booted',
      async () => exit ?? (await this.#send('echo up')).output === 'up',
    ).catch(() => this.remove());
    if (exit) assert.fail(`the machine did not boot:\n${exit.output}`);
  }
}
