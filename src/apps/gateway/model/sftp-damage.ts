/**
 * Fails an attempt that has read or written wrong data without getting an error.
 *
 * The node checks each mount with statfs(2), whose error then identifies the damage. See remote-mounts.ts.
 */
import {
  firstString,
  partsOf,
  type RelayPorts,
  type Steps,
  statusOf,
  types,
} from './sftp-packets.ts';

const errors = {
  lostAppend: 'EBADMSG',
  dividedAppend: 'EOPNOTSUPP',
  wrongRead: 'EPERM',
  refusedWrite: 'EACCES',
} as const;
type Kind = keyof typeof errors;

export class Damage {
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  #kind: Kind | undefined;

  constructor(ports: RelayPorts, steps: Steps) {
    this.#ports = ports;
    this.#steps = steps;
  }

  /** Whether the task must not go on to publish results. */
  get #isFatal(): boolean {
    return this.#kind !== undefined && this.#kind !== 'dividedAppend';
  }

  report(kind: Kind): void {
    if (!this.#isFatal) this.#kind = kind;
  }

  /** Returns whether the server may get the request, and otherwise responds with an error. */
  admit(packet: Buffer): boolean {
    const [type, id, body] = partsOf(packet);
    if (type === types.extended && firstString(body)[0] === 'statvfs@openssh.com') {
      this.#steps.expect(id, () => {
        if (this.#kind) this.#ports.toClient(statusOf(id, errors[this.#kind]));
        return this.#kind === undefined;
      });
    } else if (this.#isFatal && ![types.lstat, types.read, types.close].includes(type)) {
      this.#ports.toClient(statusOf(id, 'EIO'));
      return false;
    }
    return true;
  }
}
