/**
 * Runs as root and creates sockets in attempts' network namespaces for the daemon and the gateway.
 * Either client may be compromised, so a request can name only a port mapping, a linked service or
 * a project's namespace that a driver has recorded, or an export of a served share.
 */
import { chmodSync, chownSync, closeSync, mkdirSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  createSocketPair,
  type DescriptorMessage,
  sendMessage,
} from '../../lib/system/descriptor-passing.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { AttemptNetworks } from './network-namespaces.ts';
import {
  networkSocketPath,
  replyStatus,
  requestsInFlightMax,
  type SocketClientRole,
} from './socket-protocol.ts';

/**
 * Maximum number of connections per role. A gateway that has been replaced stays connected while it
 * drains.
 */
const clientsMax = 64;
const requestBytesMax = 256;

export interface NetworkSocketServer {
  /** Number of connected clients. A running gateway is always connected. */
  readonly clientCount: number;
  /** Disconnects all clients, which then wait for the next server. Idempotent. */
  close(): void;
}

/** Opens the descriptors of `ShareSockets`. Undefined means a failure that may pass. */
export interface ShareSocketSource {
  listenForRelays(): number | undefined;
  connectToExport(id: string, nodeId: string): number | 'revoked' | undefined;
}

interface Client {
  /** The server's end of the notification socket. */
  readonly notifications: number;
  /** The start of an incomplete request. */
  unread: string;
}

/** Listens on one Unix socket per role, to which only that role's user can connect. */
export function serveNetworkSockets(
  home: string,
  networks: AttemptNetworks,
  shares?: ShareSocketSource,
): NetworkSocketServer {
  networks.shareWith(serviceUids.gateway);
  const servers = (['daemon', 'gateway'] as const).map((role) =>
    serveRole(networkSocketPath(home, role), serviceUids[role], role, networks, shares),
  );
  return {
    get clientCount() {
      return servers.reduce((sum, { clients }) => sum + clients.size, 0);
    },
    close() {
      for (const { listener } of servers) listener.stop(true);
    },
  };
}

/** Listens on a socket for the processes of this process's own user, with the gateway's rights. */
export function serveOwnSockets(path: string, networks: AttemptNetworks): Bun.Listener {
  return serveRole(path, undefined, 'gateway', networks).listener;
}

/** @param uid The clients' user. Undefined: this process's user. */
function serveRole(
  path: string,
  uid: number | undefined,
  role: SocketClientRole,
  networks: AttemptNetworks,
  shares?: ShareSocketSource,
) {
  const clients = new Map<Bun.Socket<undefined>, Client>();
  const disconnect = (socket: Bun.Socket<undefined>) => socket.terminate();
  const listener = listenFor(uid, path, {
    open(socket) {
      const pair = clients.size < clientsMax ? createSocketPair() : undefined;
      if (pair === undefined) return disconnect(socket);
      clients.set(socket, { notifications: pair[0], unread: '' });
      if (!reply(socket, { byte: replyStatus.ok, fd: pair[1] })) disconnect(socket);
    },
    data(socket, bytes) {
      const client = clients.get(socket);
      if (client === undefined) return;
      const requests = (client.unread + bytes.toString('latin1')).split(
        '\n',
        requestsInFlightMax + 2,
      );
      client.unread = requests.pop() ?? '';
      if (requests.length > requestsInFlightMax || client.unread.length > requestBytesMax) {
        return disconnect(socket);
      }
      for (const request of requests) {
        const message =
          handleRequest(request, role, uid, networks) ??
          (role === 'gateway' && shares ? handleShareRequest(request, shares) : undefined);
        if (message === undefined || !reply(socket, message)) return disconnect(socket);
      }
      // Wake the client. A failed send is harmless: a full buffer means that the client has unread
      // notifications.
      sendMessage(client.notifications, { byte: 0 });
    },
    close(socket) {
      const client = clients.get(socket);
      clients.delete(socket);
      if (client !== undefined) closeSync(client.notifications);
    },
    drain() {},
    end: disconnect,
    error: disconnect,
    connectError() {},
  });
  return { listener, clients };
}

function listenFor(
  uid: number | undefined,
  path: string,
  socket: Bun.SocketHandlers<undefined>,
): Bun.Listener {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  chmodSync(dirname(path), 0o711);
  rmSync(path, { force: true });
  // Stop other users from connecting before the owner is set.
  const umask = process.umask(0o077);
  try {
    const listener = Bun.listen({ unix: path, socket });
    if (uid !== undefined) chownSync(path, uid, uid);
    return listener;
  } finally {
    process.umask(umask);
  }
}

/** Sends a message and closes its descriptor. Returns false if the client does not read its replies. */
function reply(socket: Bun.Socket<undefined>, message: DescriptorMessage): boolean {
  const isSent = sendMessage(socket.fd, message);
  if (message.fd !== undefined) closeSync(message.fd);
  return isSent;
}

/** Returns the reply, or undefined if the request does not concern served shares. */
function handleShareRequest(
  request: string,
  shares: ShareSocketSource,
): DescriptorMessage | undefined {
  const [, id, nodeId = ''] = /^export (\w+) (\S+)$/.exec(request) ?? [];
  if (id === undefined && request !== 'relays') return undefined;
  try {
    const fd = id === undefined ? shares.listenForRelays() : shares.connectToExport(id, nodeId);
    if (fd === 'revoked') return { byte: replyStatus.revoked };
    return fd === undefined ? { byte: replyStatus.failed } : { byte: replyStatus.ok, fd };
  } catch {
    return { byte: replyStatus.failed };
  }
}

/** Returns the reply, or undefined if the request is malformed or not allowed for the role. */
function handleRequest(
  request: string,
  role: SocketClientRole,
  uid: number | undefined,
  networks: AttemptNetworks,
): DescriptorMessage | undefined {
  const [, port, udp, client] = /^connect (\d{1,5})( udp)?(?: ([\d.]{7,15}))?$/.exec(request) ?? [];
  const [, kind, id] = /^project ([a-z0-9-]{1,32}) ([\w.-]{1,100})$/.exec(request) ?? [];
  if (role !== 'gateway' && (port === undefined || (udp ?? client) !== undefined)) return undefined;
  const [, network, service] = /^listen (\d{1,10}:\d{1,20}) (\S{1,200})$/.exec(request) ?? [];
  try {
    if (port !== undefined) {
      const fd = networks.connect(Number(port), udp === undefined ? 'tcp' : 'udp', client);
      return fd === undefined ? { byte: replyStatus.notMapped } : { byte: replyStatus.ok, fd };
    }
    if (kind !== undefined && id !== undefined)
      return {
        byte: replyStatus.ok,
        fd: networks.openProjectSocket(kind, id, uid),
      };
    if (network === undefined || service === undefined) return undefined;
    return { byte: replyStatus.ok, fd: networks.listen(network, service, uid) };
  } catch {
    return { byte: replyStatus.failed };
  }
}
