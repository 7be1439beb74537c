/**
 * Maps node ports to ports in attempts' network namespaces, and opens sockets in those namespaces.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  watch,
} from 'node:fs';
import { join } from 'node:path';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import { MusterError } from '../../lib/errors.ts';
import type { LinkedNetwork, LinkedNetworks } from '../../lib/ports/network.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';
import { clientAddress, presentableAddress } from './model.ts';
import {
  ipv4,
  listenAt,
  socketFrom,
  socketTo,
  transparentSocket,
  within,
} from './namespace-sockets.ts';
import { ProjectRecords, projectFilePrefix } from './projects/records.ts';
import { openProjectSocket, type ProjectAccess } from './projects/sockets.ts';

const linksFilePattern = /^links-(\d+)$/;

/** The `address` of a mapped port in a namespace that belongs to no project. It includes ::1. */
export const loopbackTarget = '127.0.0.1';

/** The target of a node port: a port in the network namespace of a process. */
interface PortTarget {
  readonly pid: number;
  readonly startTicks: number;
  readonly port: number;
  /** See `AttemptNetworks.mapPort`. */
  readonly address: string | undefined;
}

/** The gateway's sockets for served shares, as descriptors. The methods reject with UNAVAILABLE. */
export interface ShareSockets {
  listenForRelays(): Promise<number>;
  connectToExport(id: string, nodeId: string): Promise<number | 'revoked'>;
}

/** Access to attempts' networks, either directly or through the privileged process. */
export interface NetworkAccess extends LinkedNetworks, ProjectAccess {
  /** Absent on a node without a privileged process. */
  readonly shares?: ShareSockets;
  /** Whether the node port is mapped into an attempt's network. */
  has(number: number): boolean;
  /** See `AttemptNetworks.targetOf`. */
  targetOf(number: number): PortTarget | undefined;
  /** See `AttemptNetworks.connect`. */
  connect(
    number: number,
    protocol?: Protocol,
    client?: string,
  ): Promise<number | undefined> | number | undefined;
}

/**
 * Port mappings for attempts that have their own network namespace. Nothing listens on these node
 * ports in the host network. Each mapping is a symbolic link `NUMBER → PID:START:PORT[:ADDRESS]`, which
 * the daemon and the gateway read for every connection, so that either can run without the other.
 * Opening a socket requires root; see socket-server.ts.
 */
export class AttemptNetworks implements NetworkAccess {
  readonly projects: ProjectRecords;
  readonly #directory: string;

  /** @param home The data directory. */
  constructor(home: string) {
    this.#directory = join(home, 'ports');
    this.projects = new ProjectRecords(home);
  }

  /**
   * Maps node port `number` to `port` in the process's namespace, for the lifetime of the process.
   * @param address The address to connect to, if the process is a member of a project. Connections come
   *   from `clientAddress` in either case, because many programs trust loopback clients.
   */
  mapPort(number: number, pid: number, port: number, address = loopbackTarget): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    this.#write(String(number), [pid, startTicks, port, address].join(':'));
  }

  has(number: number): boolean {
    return this.targetOf(number) !== undefined;
  }

  /**
   * Lets the group list and watch the directory of mappings. Other users can only read a mapping by
   * name.
   */
  shareWith(gid: number): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    chownSync(this.#directory, 0, gid);
    chmodSync(this.#directory, 0o751);
  }

  /** Removes the mappings of processes that have exited. */
  clean(): void {
    for (const name of this.#names()) {
      if (name.startsWith(projectFilePrefix)) continue;
      const isLive = linksFilePattern.test(name) ? this.#linked(name) : this.has(Number(name));
      if (!isLive) rmSync(join(this.#directory, name), { force: true });
    }
  }

  #names(): readonly string[] {
    try {
      return readdirSync(this.#directory);
    } catch {
      // The directory has not been created yet.
      return [];
    }
  }

  /** Requests that the gateway expose these services (name → port) in the process's namespace. */
  link(pid: number, links: Readonly<Record<string, number>>): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const hosts = hostsOf(links).map(([name, address]) => `${name}:${address}:${links[name]}`);
    this.#write(`links-${pid}`, [startTicks, ...hosts].join(' '));
  }

  /** Whether all linked services accept connections in the process's namespace. */
  areLinksListening(pid: number): boolean {
    const linked = this.#linked(`links-${pid}`);
    if (linked === undefined) return true;
    return linked.links.every(({ address, port }) => {
      const socket = within(pid, linked.startTicks, () => socketTo(ipv4(port, address)));
      if (socket !== undefined) closeSync(socket);
      return socket !== undefined;
    });
  }

  linkedNetworks(): readonly LinkedNetwork[] {
    return this.#names().flatMap((name) => {
      const linked = linksFilePattern.test(name) ? this.#linked(name) : undefined;
      if (linked === undefined) return [];
      const { pid, startTicks, links } = linked;
      return { id: `${pid}:${startTicks}`, links };
    });
  }

  /**
   * @param uid The owner of the socket. Defaults to this process's user.
   * @throws UNAVAILABLE if the link is not recorded or its port is in use
   */
  listen(network: string, service: string, uid?: number): number {
    const linked = this.#linked(`links-${Number.parseInt(network, 10)}`);
    const link = linked?.links.find((each) => each.service === service);
    if (linked && link && network === `${linked.pid}:${linked.startTicks}`) {
      const open = () => listenAt(ipv4(link.port, link.address), uid);
      const socket = within(linked.pid, linked.startTicks, open);
      if (socket !== undefined) return socket;
    }
    throw new MusterError('UNAVAILABLE', `cannot listen for the linked service ${service}`);
  }

  /** @param uid The owner of a listening socket. Defaults to this process's user. */
  openProjectSocket(kind: string, id: string, uid?: number): number {
    return openProjectSocket(this.projects, kind, id, uid);
  }

  watch(changed: () => void): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    watch(this.#directory, changed)
      .on('error', () => undefined)
      .unref();
  }

  #linked(name: string) {
    const pid = Number(linksFilePattern.exec(name)?.[1]);
    const [startTicks = '', ...hosts] = this.#read(name).split(' ');
    if (!isRunning(pid, Number(startTicks))) return undefined;
    const links = hosts.map((text) => {
      const [service = '', address = '', port = ''] = text.split(':');
      return { service, address, port: Number(port) };
    });
    return { pid, startTicks: Number(startTicks), links };
  }

  #write(name: string, text: string): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    const link = join(this.#directory, name);
    rmSync(link, { force: true });
    symlinkSync(text, link);
  }

  /** Returns the target of the symbolic link with this name, or '' if there is none. */
  #read(name: string): string {
    try {
      return readlinkSync(join(this.#directory, name));
    } catch {
      return '';
    }
  }

  /**
   * Returns the descriptor of a connected or connecting socket. Undefined if the port is not
   * mapped, and so belongs to the host network.
   *
   * @param client The address that a member of a project should see, if that is possible.
   * @throws UNAVAILABLE if nothing is listening on the port
   */
  connect(number: number, protocol: Protocol = 'tcp', client?: string): number | undefined {
    const target = this.targetOf(number);
    if (target === undefined) return undefined;
    const socket = within(target.pid, target.startTicks, () =>
      connectTo(target, protocol, presentableAddress(client)),
    );
    if (socket === undefined) throw notListeningError(target.port);
    return socket;
  }

  /** Returns the port in an attempt's network to which a node port is mapped. */
  targetOf(number: number): PortTarget | undefined {
    const fields = this.#read(String(number)).split(':');
    const [pid = 0, startTicks = 0, port = 0] = fields.map(Number);
    return isRunning(pid, startTicks) ? { pid, startTicks, port, address: fields[3] } : undefined;
  }
}

/** Runs in the target's namespace. Outside a project, the program may listen on IPv4 or IPv6 loopback. */
function connectTo(
  { port, address = loopbackTarget }: PortTarget,
  protocol: Protocol,
  client?: string,
): number | undefined {
  if (address !== loopbackTarget) {
    const own =
      client === undefined ? undefined : transparentSocket(client, address, port, protocol);
    return own ?? socketFrom(clientAddress.ipv4, address, port, protocol);
  }
  return (
    socketFrom(clientAddress.ipv4, loopbackTarget, port, protocol) ??
    socketFrom(clientAddress.ipv6, '::1', port, protocol)
  );
}

function isRunning(pid: number, startTicks: number): boolean {
  if (!(pid > 0)) return false;
  const stat = readProcessStat(pid);
  if (stat !== undefined) return stat.startTicks === startTicks && !stat.isZombie;
  // With the `hidepid` mount option, /proc omits the processes of other users.
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

/** Assigns each linked service a loopback address in the attempt's namespace. */
export function hostsOf(links: Readonly<Record<string, number>>): readonly [string, string][] {
  return Object.keys(links).map((name, index) => [name, `127.0.77.${index + 1}`]);
}

export function notListeningError(port: number): MusterError {
  return new MusterError('UNAVAILABLE', `nothing is listening on port ${port}`, {
    reason: { code: 'not_listening' },
  });
}
