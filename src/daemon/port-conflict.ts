/** Names the other Muster node whose port has kept this one from starting. */
import { once } from 'node:events';
import { connect } from 'node:tls';
import { isPortTaken } from '../execution/network/free-port.ts';
import { type Socket, socketsAt } from '../execution/network/listening-sockets.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import { type Config, loadConfig, textOf } from '../platform/config/model/config.ts';

const handshakeMsMax = 5000;
const portSettings = ['ports.https', 'ports.link', 'ports.gossip'] as const;

const isWildcard = (address: string) => address === '::' || address === '0.0.0.0';

/** Returns the error of a failed start, or a more specific one if another node holds one of the ports. */
export async function explainPortConflict(error: unknown, config: Config): Promise<unknown> {
  const { cause } = toMusterError(error);
  if (!(cause instanceof Error && 'code' in cause && cause.code === 'EADDRINUSE')) return error;
  const bind = textOf(config, 'bind');
  const defaults = loadConfig({ flags: {}, env: {}, file: null });
  for (const key of portSettings) {
    const port = Number(textOf(config, key));
    if (!(await isPortTaken(bind, port))) continue;
    const holder = (await socketsAt([port])).find(
      ({ address }) => address === bind || isWildcard(address) || isWildcard(bind),
    );
    if (holder === undefined) continue;
    // Only the API presents a certificate to any client. The default ports of one user belong together.
    const isDefault = textOf(config, key) === textOf(defaults, key);
    const apiPort = isDefault ? Number(textOf(defaults, 'ports.https')) : port;
    const api = (await socketsAt([apiPort])).find(
      ({ address, uid }) => address === holder.address && uid === holder.uid,
    );
    const node = api && (await nodeAt(api));
    if (node === undefined) continue;
    const where = isWildcard(holder.address) ? 'every address of this machine' : holder.address;
    return new MusterError('UNAVAILABLE', `port ${port} is already in use by ${node}`, {
      details: `that node listens on ${where}`,
      suggestion:
        'use that node, or stop it with Ctrl-C or `muster system down`; for a test cluster beside it, run: muster lab',
      cause,
    });
  }
  return error;
}

/** Describes the node that a server's certificate names. Undefined if the server is another program. */
async function nodeAt({ address, port }: Socket): Promise<string | undefined> {
  const host = isWildcard(address) ? '127.0.0.1' : address;
  // The other cluster's CA is unknown. Nothing is sent, and the names are only displayed.
  const socket = connect({ host, port, rejectUnauthorized: false }).on('error', () => {});
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(handshakeMsMax) });
    const { issuer, subjectaltname = '' } = socket.getPeerCertificate();
    const cluster = /^Muster CA (.+)/.exec(String(issuer.CN))?.[1];
    const name = /DNS:([^.,]+)/.exec(subjectaltname)?.[1];
    return cluster && name && printable(`the Muster node ${name} of cluster ${cluster}`);
  } catch {
    return undefined;
  } finally {
    socket.destroy();
  }
}
