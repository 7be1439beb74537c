/**
 * The DNS resolver of one member of a project. It answers the project's names, and forwards other queries
 * from the member's own namespace, so that they are subject to the same rules as its other traffic.
 */

import { once } from 'node:events';
import { createServer, isIPv4, Socket } from 'node:net';
import type { GatewayHosts } from '../../../domain/runtimes/gateway-hosts.ts';
import type { Protocol } from '../../../domain/runtimes/network-mode.ts';
import { flowOf, sendTo, udpSocketOf } from '../../../execution/network/datagram-sockets.ts';
import {
  type ProjectService,
  resolveName,
} from '../../../execution/network/projects/model/topology.ts';
import type { MemberRecord } from '../../../execution/network/projects/records.ts';
import type { ProjectAccess } from '../../../execution/network/projects/sockets.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { gatewayLimits } from '../limits.ts';
import { dnsFraming, FrameReader } from '../model/frames.ts';
import { readQuery, responseCodes, responseTo } from '../model/project-dns.ts';

/** Docker's timeout, which is shorter than the five seconds after which the C library repeats a query. */
const nameserverTimeoutMs = 4000;
const connectionsMax = 16;
const connectionIdleMs = 10_000;

interface ResolverDeps {
  readonly clock: Clock;
  readonly networks: ProjectAccess;
  readonly member: MemberRecord;
  services(): readonly ProjectService[];
  hosts(): GatewayHosts | undefined;
}

/** Starts the resolver. Rejects if its sockets cannot be opened. */
export async function startResolver(deps: ResolverDeps): Promise<Disposable> {
  const { networks, member } = deps;
  const resolver = new Resolver(deps);
  using opened = new DisposableStack();
  const server = createServer((socket) => resolver.serve(socket)).on('error', () => undefined);
  server.maxConnections = connectionsMax;
  server.listen({ fd: await networks.openProjectSocket('resolver-tcp', member.id) });
  opened.defer(() => server.close());
  await once(server, 'listening');
  // Open the UDP socket last, because the driver starts the attempt as soon as that socket exists.
  const udp = await udpSocketOf(await networks.openProjectSocket('resolver-udp', member.id));
  opened.defer(() => udp.close());
  udp.on('message', (message, client) => {
    void resolver.answer(message, 'udp').then((reply) => reply && sendTo(udp, client, reply));
  });
  return opened.move();
}

class Resolver {
  readonly #deps: ResolverDeps;
  #forwardedCount = 0;

  constructor(deps: ResolverDeps) {
    this.#deps = deps;
  }

  serve(socket: Socket): void {
    const reader = new FrameReader(dnsFraming);
    socket.on('error', () => undefined).setTimeout(connectionIdleMs, () => socket.destroy());
    socket.on('data', (chunk: Buffer) => {
      for (const frame of reader.read(chunk)) {
        void this.answer(frame.subarray(dnsFraming.headerBytes), 'tcp').then((reply) =>
          reply && !socket.writableNeedDrain ? socket.write(framed(reply)) : socket.destroy(),
        );
      }
    });
  }

  /** Resolves with undefined for a malformed query. Never rejects. */
  async answer(message: Buffer, protocol: Protocol): Promise<Buffer | undefined> {
    const { member } = this.#deps;
    const query = readQuery(message);
    if (query === undefined) return undefined;
    const services = this.#deps.services();
    const addresses = resolveName(services, member.address, query.name);
    if (addresses.length > 0) return responseTo(query, responseCodes.ok, addresses);
    if (member.nameservers.length === 0 || isReverseName(services, query.name))
      return responseTo(query, responseCodes.noSuchName);
    const hosts = this.#deps.hosts();
    if (hosts?.names.includes(query.name))
      return responseTo(query, responseCodes.ok, [hosts.address].filter(isIPv4));
    if (this.#forwardedCount < gatewayLimits.dnsQueriesMax) {
      this.#forwardedCount += 1;
      const reply = await this.#forward(message, protocol);
      this.#forwardedCount -= 1;
      if (reply) return reply;
    }
    return responseTo(query, responseCodes.serverFailure);
  }

  async #forward(message: Buffer, protocol: Protocol): Promise<Buffer | undefined> {
    for (const index of this.#deps.member.nameservers.keys()) {
      const reply = await this.#request(index, message, protocol).catch(() => undefined);
      if (reply) return reply;
    }
    return undefined;
  }

  /** Each query has its own socket, and so a random source port. */
  async #request(index: number, message: Buffer, protocol: Protocol): Promise<Buffer | undefined> {
    const { clock, networks, member } = this.#deps;
    const fd = await networks.openProjectSocket(`nameserver-${protocol}-${index}`, member.id);
    const { promise, resolve } = Promise.withResolvers<Buffer | undefined>();
    const failed = () => resolve(undefined);
    using opened = new DisposableStack();
    opened.defer(clock.after(nameserverTimeoutMs, failed));
    if (protocol === 'udp') {
      const flow = await flowOf(fd, { received: resolve, failed });
      opened.defer(() => flow.close());
      flow.send(message);
    } else {
      const reader = new FrameReader(dnsFraming);
      const socket = new Socket({ fd }).on('error', failed).on('close', failed);
      opened.defer(() => socket.destroy());
      socket.on('data', (chunk: Buffer) => {
        for (const frame of reader.read(chunk)) resolve(frame.subarray(dnsFraming.headerBytes));
      });
      socket.write(framed(message));
    }
    return await promise;
  }
}

/** Whether the name is for a reverse lookup of a member. Some servers wait for one per client. */
function isReverseName(services: readonly ProjectService[], name: string): boolean {
  if (!name.endsWith('.in-addr.arpa')) return false;
  const wanted = name.split('.').slice(0, -2).toReversed().join('.');
  return services.some(({ members }) => members.some(({ address }) => address === wanted));
}

function framed(message: Buffer): Buffer {
  return Buffer.concat([Buffer.of(message.length >> 8, message.length & 255), message]);
}
