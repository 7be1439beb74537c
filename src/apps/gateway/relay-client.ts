/** Both nodes' sides of the relay protocol in `model/relay.ts`. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { dialTls } from '../../lib/net/dial-tls.ts';
import { readHead } from '../../lib/net/read-head.ts';
import { splice } from '../../lib/net/splice.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import type { ControllerTarget } from '../../platform/link/ports.ts';
import { nodeTlsOptions } from '../../platform/link/tls/connection.ts';
import {
  relayConnectedLine,
  relayLineBytesMax,
  relayProtocol,
  relayTimeoutMs,
} from './model/relay.ts';

/** Sends the greeting, and resolves with a paused socket once the other node has connected. */
export async function dialRelay(
  { nodeId, proxy, ...to }: ControllerTarget,
  credentials: TlsCredentials,
  greeting: `to ${string}` | `accept ${string}`,
): Promise<TLSSocket> {
  const options = { ...nodeTlsOptions(credentials, nodeId), ALPNProtocols: [relayProtocol] };
  const socket = await dialTls({ ...options, ...to }, proxy);
  socket.write(`${greeting}\n`);
  const reply = await readHead(socket, '\n', relayLineBytesMax, relayTimeoutMs);
  if (reply?.text !== relayConnectedLine) {
    socket.destroy();
    throw new Error('the controller cannot relay a connection to the other node');
  }
  if (reply.rest.length > 0) socket.unshift(reply.rest);
  return socket;
}

/** Responds to a `relay_request` by connecting the leader to the local gateway. */
export async function acceptRelay(
  leader: ControllerTarget,
  credentials: TlsCredentials,
  relayId: string,
  gateway: Endpoint,
): Promise<void> {
  const relayed = await dialRelay(leader, credentials, `accept ${relayId}`);
  const local = connect({ ...gateway, noDelay: true }).on('error', () => relayed.destroy());
  await once(local, 'connect');
  if (relayed.destroyed) local.destroy();
  else splice(relayed, local);
}
