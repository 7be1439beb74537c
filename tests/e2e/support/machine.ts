import { type ChildProcess, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import { type Ended, type ExecuteOptions, personalEnvironment, Running } from './execute.ts';

/** The first process of a machine: it takes over orphans and buries them. */
const firstProcess = `
  ip link set lo up && echo "$1" >/proc/sys/kernel/hostname && mount --bind "$2" /etc/machine-id || exit 1
  echo booted
  while :; do sleep 1000 & wait; done`;

interface Process {
  readonly pid: number;
  readonly parentPid: number;
  readonly commandLine: string;
}

/**
 * A machine of its own as far as network, processes, host name and machine id go; files are shared, and
 * so are control groups. Nothing of it has a name on the real machine, and it ends with this process
 * whatever happens.
 */
export class Machine {
  readonly name: string;
  /** Where its disk is. */
  readonly directory: string;
  #outside: ChildProcess | undefined;
  #firstPid = 0;

  constructor(name: string, directory: string) {
    this.name = name;
    this.directory = directory;
  }

  /** The process in whose namespaces everything of it is. */
  get firstPid(): number {
    if (this.#firstPid === 0) throw new Error(`${this.name} is off`);
    return this.#firstPid;
  }

  get isOn(): boolean {
    return this.#firstPid !== 0;
  }

  async powerOn(): Promise<void> {
    const machineId = join(this.directory, 'machine-id');
    const id = createHash('sha256').update(this.directory).digest('hex').slice(0, 32);
    await writeFile(machineId, `${id}\n`);
    const isolate = ['unshare', '--fork', '--kill-child', '--mount-proc', '--pid'];
    const spaces = ['--net', '--mount', '--uts', '--ipc'];
    const first = ['sh', '-c', firstProcess, 'sh', this.name, machineId];
    const outside = spawn('setpriv', ['--pdeathsig', 'KILL', ...isolate, ...spaces, ...first], {
      env: personalEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let complaints = '';
    outside.stderr.on('data', (chunk: Buffer) => {
      complaints += chunk.toString();
    });
    const [line] = await Promise.race([once(outside.stdout, 'data'), once(outside, 'exit')]);
    if (String(line) !== 'booted\n') throw new Error(`${this.name} does not boot: ${complaints}`);
    this.#outside = outside;
    this.#firstPid = childOf(outside);
  }

  /** Pulls the plug: every process is gone at once. */
  async powerOff(): Promise<void> {
    const outside = this.#outside;
    if (!outside) return;
    const ended = once(outside, 'exit');
    process.kill(this.#firstPid, 'SIGKILL');
    this.#outside = undefined;
    this.#firstPid = 0;
    await ended;
  }

  /** The command that runs another one on this machine. */
  command(program: string, args: readonly string[], cwd = '/'): [string, string[]] {
    const spaces = ['--net', '--pid', '--mount', '--uts', '--ipc', `--wdns=${cwd}`];
    return ['nsenter', [`--target=${this.firstPid}`, ...spaces, '--', program, ...args]];
  }

  /** Starts a program here, in a process group of its own. */
  start(program: string, args: readonly string[], options: ExecuteOptions = {}): Running {
    const { cwd, ...rest } = options;
    return new RunningInside(...this.command('setsid', [program, ...args], cwd), rest);
  }

  execute(program: string, args: readonly string[], options?: ExecuteOptions): Promise<Ended> {
    return this.start(program, args, options).ended;
  }

  /** Runs a program that must end with 0, and resolves with what it printed. */
  async expect(program: string, ...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.execute(program, args);
    if (exitCode === 0) return stdout;
    throw new Error(`${program} ${args.join(' ')} on ${this.name}: ${stdout}${stderr}`);
  }

  /** Supervisors of attempts, those at work. */
  busyRunners(): readonly Process[] {
    const all = this.processes();
    const parents = new Set(all.map(({ parentPid }) => parentPid));
    const runners = all.filter(({ commandLine }) => commandLine.includes('.exec/runner.sh'));
    // What a runner has forked looks like a runner until it executes something else.
    const pids = new Set(runners.map(({ pid }) => pid));
    return runners.filter(({ pid, parentPid }) => parents.has(pid) && !pids.has(parentPid));
  }

  /** Its processes (not those in sandboxes), as the real machine numbers them. */
  processes(): readonly Process[] {
    const space = readlinkSync(`/proc/${this.firstPid}/ns/pid`);
    return readdirSync('/proc').flatMap((entry) => {
      if (!/^\d+$/.test(entry)) return [];
      try {
        if (readlinkSync(`/proc/${entry}/ns/pid`) !== space) return [];
        const commandLine = readFileSync(`/proc/${entry}/cmdline`, 'utf8').replaceAll('\0', ' ');
        const stat = readFileSync(`/proc/${entry}/stat`, 'utf8');
        // The fields behind the name, which may hold anything, begin with state and parent.
        const parentPid = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
        return [{ pid: Number(entry), parentPid, commandLine }];
      } catch {
        // It ended while we looked.
        return [];
      }
    });
  }
}

/** What runs in the namespaces of a machine: the program started is only the door to it. */
class RunningInside extends Running {
  protected override leader(): number | undefined {
    const isOver = this.child.exitCode !== null || this.child.signalCode !== null;
    return isOver ? undefined : childOf(this.child);
  }
}

/** The only child of a process, in which it runs what it was asked to. */
export function childOf({ pid }: ChildProcess): number {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
  if (!/^\d+$/.test(children)) throw new Error(`process ${pid} has children: ${children}`);
  return Number(children);
}

/** The same, for a process that was started just now. */
export function untilChildOf(process: ChildProcess): Promise<number> {
  return until('its child is there', () => childOf(process));
}
