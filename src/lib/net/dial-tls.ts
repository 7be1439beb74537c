/** Opens TLS connections, directly or through an HTTP proxy. */
import { Agent, type AgentOptions } from 'node:https';
import type { Socket } from 'node:net';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { MusterError, toMusterError } from '../errors.ts';
import { type Address, addressText } from '../ip-address.ts';
import { withKeepalive } from '../keepalive.ts';
import type { ProxyChoice } from '../ports/network.ts';
import { errorsOf, raceStaggered } from '../race.ts';
import { createSystemClock } from '../system/clock.ts';
import { tlsError } from '../tls-errors.ts';
import { connectThroughProxy } from './proxy.ts';

/** Timeout for connecting and completing the TLS handshake. */
const dialTimeoutMs = 10_000;
/** How long the preferred path, through the proxy or direct, is tried alone. */
const headStartMs = 1500;

/**
 * Resolves after the handshake, and rejects with a `MusterError`. With a proxy, tries both paths, because
 * `NO_PROXY` often omits the machines of a LAN or VPN.
 */
export async function dialTls(
  options: ConnectionOptions & Address,
  proxy?: ProxyChoice,
): Promise<TLSSocket> {
  const direct = () => handshake(options);
  if (proxy === undefined) return await direct();
  const proxied = async () => handshake(options, await connectThroughProxy(proxy.url, options));
  const attempts = proxy.isPreferred ? [proxied, direct] : [direct, proxied];
  try {
    return await raceStaggered(createSystemClock(), attempts, headStartMs, (late) =>
      late.destroy(),
    );
  } catch (error) {
    throw errorsOf(error)[attempts.indexOf(proxied)];
  }
}

async function handshake(options: ConnectionOptions & Address, over?: Socket): Promise<TLSSocket> {
  const socket = connect({ ...options, ...(over && { socket: over }) });
  const details = addressText(options);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const onTimeout = () =>
    reject(new MusterError('TIMEOUT', 'the connection timed out', { details }));
  const onClose = () =>
    reject(
      new MusterError('UNAVAILABLE', 'the connection closed during the handshake', { details }),
    );
  socket.setTimeout(dialTimeoutMs, onTimeout);
  // The error listener stays, because an error may precede the caller's own listener.
  socket.once('secureConnect', resolve).once('close', onClose).on('error', reject);
  try {
    await promise;
  } catch (error) {
    socket.destroy();
    over?.destroy();
    throw tlsError(error) ?? toMusterError(error);
  }
  // Through a proxy, the options belong to the socket of the tunnel.
  withKeepalive(over ?? socket);
  return socket.setTimeout(0).off('timeout', onTimeout).off('close', onClose);
}

/** Returns an agent for one server. With a proxy, its sockets have already completed their handshakes. */
export function createAgent(options: AgentOptions, proxy: ProxyChoice | undefined): Agent {
  const agent = new Agent(options);
  if (proxy === undefined) return agent;
  agent.createConnection = (request, done) => {
    const to = { host: request.host ?? '', port: Number(request.port) };
    const servername = request.servername ? { servername: request.servername } : {};
    const { timeout: _idleMs, ...tls } = options;
    dialTls({ ...tls, ...to, ...servername }, proxy).then(
      (socket) => done?.(null, socket),
      // The agent ignores the socket after an error.
      (error: unknown) => done?.(toMusterError(error), undefined as never),
    );
    return undefined;
  };
  return agent;
}
