/** The actions of a machine's owner, in its shell and from another machine on the LAN. */
import assert from 'node:assert/strict';
import { type Machine, machineAddress, type Result } from './machine.ts';
import type { MachineKind, Step } from './machine-kind.ts';
import { Rejection } from './outcome.ts';
import { quote } from './shell.ts';

/** The variables that a command gets if the ordinary user runs it with sudo. */
export const bySudo = 'SUDO_USER=user SUDO_UID=1000 SUDO_GID=1000 SUDO_HOME=/home/user';

export class Owner {
  readonly kind: MachineKind;
  readonly machine: Machine;
  /** The steps that worked. Later steps check that their services and data survive. */
  readonly completed = new Set<Step>();
  apiKey = '';

  constructor(kind: MachineKind, machine: Machine) {
    this.kind = kind;
    this.machine = machine;
  }

  /** Runs a script as the user that runs the node. */
  attempt(script: string): Promise<Result> {
    return this.machine.run(this.kind.installation === 'user' ? 'user' : 'root', script);
  }

  /** Runs a script that must succeed, and returns its output. */
  async run(script: string): Promise<string> {
    const { status, output } = await this.attempt(script);
    if (status !== 0) assert.fail(`status ${status} from: ${script}\n${output}`);
    return output;
  }

  /** Runs a command that Muster may refuse. Throws `Rejection` if it fails and has created nothing. */
  async request(command: string): Promise<string> {
    const before = await this.#objects();
    const { status, output } = await this.attempt(command);
    if (status === 0) return output;
    const added = (await this.#objects()).filter((name) => !before.includes(name));
    if (added.length === 0) throw new Rejection(output);
    return assert.fail(`accepted, but then failed: ${output}`);
  }

  curl(...args: readonly string[]): Promise<Result> {
    const options = `--silent --show-error --insecure --max-time ${this.machine.timeoutMs / 3000} --connect-to ::${machineAddress}:`;
    return this.machine.runOnLan(`curl -q ${options} ${args.map(quote).join(' ')}`);
  }

  /** Lists a resource of the API. Under emulation, this is much faster than the CLI. */
  async list<Item>(resource: string): Promise<readonly Item[]> {
    const url = `https://${machineAddress}:7443/api/v1/${resource}`;
    const { status, output } = await this.curl('--fail', '--oauth2-bearer', this.apiKey, url);
    assert.equal(status, 0, output);
    // The caller names the type that the endpoint declares.
    return (JSON.parse(output) as { data: readonly Item[] }).data;
  }

  /** Waits until the unit's current daemon has connected its worker. Polling would slow a VM down. */
  async untilUp(): Promise<void> {
    const id = await this.run(`${this.systemctl} show --value --property InvocationID muster`);
    const log = `journalctl --output cat --lines all _SYSTEMD_INVOCATION_ID=${id}`;
    const { status, output } = await this.machine.run(
      'root',
      `timeout ${this.machine.timeoutMs / 1000} ${log} --follow | grep -q 'control link opened' || ! ${log}`,
    );
    assert.equal(status, 0, `the daemon did not start:\n${output}`);
  }

  get systemctl(): string {
    return this.kind.installation === 'user' ? 'systemctl --user' : 'systemctl';
  }

  get home(): string {
    return this.kind.installation === 'user' ? '/home/user/.local/share/muster' : '/var/lib/muster';
  }

  async #objects(): Promise<readonly string[]> {
    const names: string[] = [];
    for (const resource of ['tasks', 'services', 'projects', 'volumes']) {
      const items = await this.list<{ id?: string; name?: string; backup?: unknown }>(resource);
      for (const { id, name, backup } of items)
        names.push(JSON.stringify([resource, id, name, backup]));
    }
    return names;
  }
}
