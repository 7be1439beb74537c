/** Selects how the daemon and the gateway obtain sockets in attempts' network namespaces. */
import { readlinkSync } from 'node:fs';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { AttemptNetworks, type NetworkAccess, notListeningError } from './network-namespaces.ts';
import { routerId } from './projects/records.ts';
import { noProjectSocket } from './projects/sockets.ts';
import { NetworkSocketClient } from './socket-client.ts';
import type { SocketClientRole } from './socket-protocol.ts';

/**
 * Returns a client of the privileged process if this process runs as the unprivileged `daemon` or
 * `gateway` user. Root enters the namespaces itself, and any other user goes through socket helpers.
 */
export function openNetworkAccess(home: string, role: SocketClientRole): NetworkAccess {
  const uid = process.getuid?.();
  if (uid === serviceUids[role]) return new NetworkSocketClient(home, role);
  return uid === 0 ? new AttemptNetworks(home) : new RootlessNetworks(home);
}

/**
 * For a node without root, where only the members of projects have mapped ports. Each request goes to
 * the socket helper of the project that it concerns.
 */
class RootlessNetworks implements NetworkAccess {
  readonly #home: string;
  readonly #records: AttemptNetworks;
  /** One client for each network helper, keyed by the path of its socket. */
  readonly #clients = new Map<string, NetworkSocketClient>();
  #isWatching = false;

  constructor(home: string) {
    this.#home = home;
    this.#records = new AttemptNetworks(home);
  }

  get projects() {
    return this.#records.projects;
  }

  has(number: number): boolean {
    return this.#records.has(number);
  }

  targetOf(number: number) {
    return this.#records.targetOf(number);
  }

  linkedNetworks() {
    return this.#records.linkedNetworks();
  }

  listen(network: string, service: string): number {
    return this.#records.listen(network, service);
  }

  watch(changed: () => void): void {
    this.#records.watch(changed);
  }

  async connect(number: number, protocol?: Protocol, from?: string): Promise<number | undefined> {
    const target = this.#records.targetOf(number);
    if (target === undefined) return undefined;
    const namespace = namespaceOf(target.pid);
    const member = this.projects
      .members()
      .find(({ holder }) => namespaceOf(holder.pid) === namespace);
    const client = member && this.#clientOf(member.project);
    if (client === undefined) throw notListeningError(target.port);
    return await client.connect(number, protocol, from);
  }

  async openProjectSocket(kind: string, id: string): Promise<number> {
    const record = this.projects.member(id) ?? this.projects.router(id);
    const client = record && this.#clientOf(record.project);
    if (client === undefined) throw noProjectSocket(kind);
    return await client.openProjectSocket(kind, id);
  }

  #clientOf(project: string): NetworkSocketClient | undefined {
    this.#watchRouters();
    const path = this.#socketOf(routerId(project));
    if (path === undefined) return undefined;
    const client = this.#clients.get(path) ?? new NetworkSocketClient(this.#home, 'gateway', path);
    this.#clients.set(path, client);
    return client;
  }

  #socketOf(id: string): string | undefined {
    const router = this.projects.router(id);
    return router && this.projects.helperSocketPath(router.holder.pid);
  }

  /** Closes the clients of routers that have been removed, which would otherwise reconnect forever. */
  #watchRouters(): void {
    if (this.#isWatching) return;
    this.#isWatching = true;
    this.watch(() => {
      const paths = new Set(this.projects.routers().map(({ id }) => this.#socketOf(id)));
      for (const [path, client] of this.#clients)
        if (!paths.has(path) && this.#clients.delete(path)) client.close();
    });
  }
}

function namespaceOf(pid: number): string {
  try {
    return readlinkSync(`/proc/${pid}/ns/net`);
  } catch {
    // The process has exited, so its namespace equals no other.
    return String(pid);
  }
}
