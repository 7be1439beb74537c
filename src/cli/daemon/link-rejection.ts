/** Reports that the controller rejects the local node, which runs but then receives no work. */
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { findLocalNode } from '../../client/local-node.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { versionProblemText } from '../../domain/nodes/liveness.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';

/** How long a command waits for the first registration of a node that has just started. */
const registrationMsMax = 5000;
const pollMs = 50;

/** Returns the reason and its remedy, or undefined unless a running local worker is rejected. */
export async function linkRejection(cli: Cli): Promise<string | undefined> {
  if (cli.remoteCaller !== null || cli.cluster !== undefined) return undefined;
  if (findLocalNode(cli.env, process.getuid?.())?.is_controller !== false) return undefined;
  const ended = new AbortController();
  const reason = await Promise.race([
    cli.localClient().then((client) => reasonFrom(client, ended.signal)),
    delay(registrationMsMax, undefined, { signal: ended.signal }),
  ]).catch(() => undefined);
  ended.abort();
  return reason && `the controller rejects this node, so it runs no work: ${reason}`;
}

export async function warnIfRejected(cli: Cli): Promise<void> {
  const rejection = cli.quiet ? undefined : await linkRejection(cli);
  if (rejection) await cli.note(`muster: warning: ${printable(rejection)}`);
}

async function reasonFrom(client: MusterClient, signal: AbortSignal): Promise<string | undefined> {
  let network = await client.request('GET /network');
  while (network.link_state === 'connecting') {
    await delay(pollMs, undefined, { signal });
    network = await client.request('GET /network');
  }
  const { link_state: state, version_problem: version, duplicate_address: other } = network;
  if (state !== 'refused') return undefined;
  if (version) return versionProblemText(version);
  if (other === null) return await removalOf(client);
  // After a power cut, the controller takes a few seconds to give up on this machine's previous daemon.
  const own = Object.values(networkInterfaces()).flat();
  if (own.some((it) => it?.address === other)) return undefined;
  return `the machine at ${other} has the same identity, because its disk or data directory was copied; stop one of the two, or run here: ${commandName()} system down && ${commandName()} join --new-identity CODE`;
}

/** The link of a removed node is closed without a reason, which only the API returns. */
async function removalOf(client: MusterClient): Promise<string | undefined> {
  const error = await client.request('GET /cluster').then(() => undefined, toMusterError);
  if (error?.code !== 'UNAUTHENTICATED' || error.reason?.code === 'not_signed_in') return undefined;
  return [error.message, error.suggestion].filter(Boolean).join('; ');
}
