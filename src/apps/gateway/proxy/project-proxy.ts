/**
 * The gateway's part of project networks: a DNS resolver for each local member, and the transport of IP
 * packets between the routers that a project has on different nodes. The routers filter those packets.
 */

import { closeSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { GatewayHosts } from '../../../domain/runtimes/gateway-hosts.ts';
import type { ProjectRoute, RoutedMember } from '../../../domain/runtimes/project-network.ts';
import {
  type ProjectService,
  servicesOf,
} from '../../../execution/network/projects/model/topology.ts';
import type { MemberRecord, RouterRecord } from '../../../execution/network/projects/records.ts';
import type { ProjectAccess } from '../../../execution/network/projects/sockets.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LinkedNetworks } from '../../../lib/ports/network.ts';
import { FrameReader, ipFraming } from '../model/frames.ts';
import { DatagramTunnel } from './datagram-tunnel.ts';
import { startResolver } from './project-resolver.ts';
import type { Tunnels } from './tunnels.ts';

const tunnelKind = 'project';
/** Delay before another attempt to open a socket. */
const retryMs = 500;

interface ProjectProxyDeps {
  readonly clock: Clock;
  readonly ownNodeId: string;
  readonly networks: ProjectAccess & Pick<LinkedNetworks, 'watch'>;
  readonly tunnels: Pick<Tunnels, 'open'>;
}

interface Project {
  readonly services: readonly ProjectService[];
  /** The members on other nodes, by address. */
  readonly remotes: ReadonlyMap<string, RoutedMember>;
}

export class ProjectProxy {
  readonly #deps: ProjectProxyDeps;
  #routes: readonly ProjectRoute[] = [];
  #hosts: GatewayHosts | undefined;
  /** The projects that have a member on this node, by name. */
  #projects = new Map<string, Project>();
  /** The resolvers and TUN devices, by namespace. An entry is added before its sockets are open. */
  readonly #open = new Map<string, DisposableStack>();
  /** The descriptor of each project's TUN device. */
  readonly #devices = new Map<string, number>();
  /** By project and gateway. Each gateway sends over the tunnels that it has opened itself. */
  readonly #outgoing = new Map<string, DatagramTunnel>();
  readonly #incoming = new Set<DatagramTunnel>();
  #cancelRetry = () => {};
  #isListening = false;

  constructor(deps: ProjectProxyDeps) {
    this.#deps = deps;
  }

  /** Resolves when the sockets of the current members are open or have failed. Never rejects. */
  async listen(): Promise<void> {
    this.#isListening = true;
    this.#deps.networks.watch(() => void this.#reconcile());
    await this.#reconcile();
  }

  setRoutes(routes: readonly ProjectRoute[], hosts: GatewayHosts | undefined): void {
    this.#hosts = hosts;
    this.#routes = routes;
    void this.#reconcile();
  }

  /** See `DatagramTargets`. The target is the name of a project. */
  acceptTunnel(kind: string, project: string): ((socket: Socket) => void) | undefined {
    if (kind !== tunnelKind || !this.#projects.has(project)) return undefined;
    return (socket) => {
      const tunnel: DatagramTunnel = new DatagramTunnel(this.#deps.clock, {
        received: (_session, packet) => this.#deliver(project, packet),
        closed: () => this.#incoming.delete(tunnel),
      });
      this.#incoming.add(tunnel.accept(socket));
    };
  }

  close(): void {
    this.#isListening = false;
    this.#cancelRetry();
    this.#projects.clear();
    for (const opened of this.#open.values()) opened.dispose();
    for (const tunnel of [...this.#outgoing.values(), ...this.#incoming]) tunnel.close();
  }

  /** Opens and closes sockets to match the driver's records. Never rejects. */
  async #reconcile(): Promise<void> {
    if (!this.#isListening) return;
    const { networks, ownNodeId: nodeId } = this.#deps;
    const members = networks.projects
      .members()
      .filter((one) => one.sharedId === undefined && !one.engine);
    const names = [...new Set(members.map(({ project }) => project))];
    const table = { nodeId, routes: this.#routes };
    this.#projects = new Map(
      names.map((name) => [name, projectOf(servicesOf(name, table, members))]),
    );
    const keyOf = ({ id, holder }: RouterRecord) => `${id} ${holder.pid} ${holder.startTicks}`;
    const wanted = new Map([
      ...members.map((one) => [keyOf(one), () => this.#startResolver(one)] as const),
      ...networks.projects
        .routers()
        .map((one) => [keyOf(one), () => this.#openDevice(one)] as const),
    ]);
    for (const [key, opened] of this.#open) {
      if (wanted.has(key)) continue;
      opened.dispose();
      this.#open.delete(key);
    }
    const missing = [...wanted].filter(([key]) => !this.#open.has(key));
    await Promise.all(missing.map(([key, start]) => this.#start(key, start)));
  }

  async #start(key: string, start: () => Promise<Disposable>): Promise<void> {
    const opened = new DisposableStack();
    this.#open.set(key, opened);
    try {
      const started = await start();
      if (opened.disposed) started[Symbol.dispose]();
      else opened.use(started);
    } catch {
      if (opened.disposed) return;
      this.#open.delete(key);
      this.#cancelRetry();
      this.#cancelRetry = this.#deps.clock.after(retryMs, () => void this.#reconcile());
    }
  }

  #startResolver(member: MemberRecord): Promise<Disposable> {
    const services = () => this.#projects.get(member.project)?.services ?? [];
    return startResolver({ ...this.#deps, member, services, hosts: () => this.#hosts });
  }

  async #openDevice({ id, project }: RouterRecord): Promise<Disposable> {
    const fd = await this.#deps.networks.openProjectSocket('tunnel', id);
    this.#devices.set(project, fd);
    const chunks = Bun.file(fd).stream().getReader();
    const reading = (async () => {
      // Split the stream into packets, because the runtime may combine several reads into one chunk.
      const reader = new FrameReader(ipFraming);
      for (let read = await chunks.read(); !read.done; read = await chunks.read()) {
        const { buffer, byteOffset, length } = read.value;
        for (const packet of reader.read(Buffer.from(buffer, byteOffset, length)))
          this.#forward(project, packet);
      }
    })().catch(() => undefined);
    return {
      [Symbol.dispose]: () => {
        if (this.#devices.get(project) === fd) this.#devices.delete(project);
        void Promise.allSettled([chunks.cancel(), reading]).then(() => closeSync(fd));
      },
    };
  }

  /** Sends a packet from the local router to the node of its destination. */
  #forward(project: string, packet: Buffer): void {
    const member = this.#projects.get(project)?.remotes.get(packet.subarray(16, 20).join('.'));
    if (member === undefined) return;
    const key = `${project} ${member.node_id} ${member.gateway}`;
    let tunnel = this.#outgoing.get(key);
    if (tunnel === undefined) {
      const handlers = { received() {}, closed: () => this.#outgoing.delete(key) };
      const target = { ...member, id: `${tunnelKind} ${project}` };
      tunnel = new DatagramTunnel(this.#deps.clock, handlers).connect(this.#deps.tunnels, target);
      this.#outgoing.set(key, tunnel);
    }
    tunnel.send(1, packet);
  }

  #deliver(project: string, packet: Buffer): void {
    const fd = this.#devices.get(project);
    try {
      if (fd !== undefined) writeSync(fd, packet);
    } catch {
      // The packet is malformed, or the router is being removed.
    }
  }
}

function projectOf(services: readonly ProjectService[]): Project {
  const remotes = services.flatMap(({ members }) =>
    members.flatMap(({ address, remote }) => (remote ? [[address, remote] as const] : [])),
  );
  return { services, remotes: new Map(remotes) };
}
