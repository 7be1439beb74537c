/** Handler for `muster join`, including interactive cluster discovery. */

import type { DiscoveryView } from '../../cluster/membership/discovery/api.ts';
import type { DiscoveredClusterView } from '../../cluster/membership/discovery/model/unknown-peers.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, confirm, promptLine } from '../prompt.ts';
import { requestConsent } from './consent.ts';
import { daemonArguments } from './launch.ts';
import { readLocalMembership, startNode } from './up-down.ts';

/** Long enough for a manual approval. The join request itself expires sooner. */
const joinTimeoutMs = 30 * 60_000;
const joinCodeHint = 'To get a join code, run `muster nodes invite` on a node of the cluster';

type JoinOptions = Readonly<Record<string, unknown>> & { readonly yes?: boolean };

export async function join(
  cli: Cli,
  [argument]: readonly string[],
  options: JoinOptions,
): Promise<number> {
  const args = daemonArguments(options);
  const isEphemeral = options['ephemeral'] === true;
  if (!isEphemeral && (options['wallTime'] ?? options['idleTimeout']) !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', '--wall-time and --idle-timeout need --ephemeral', {
      suggestion: 'add --ephemeral, or omit these flags',
    });
  }
  if (!isEphemeral) await (await cli.daemonCode.config()).assertDataFormat(cli.home);
  const target = argument ?? (cli.env['MUSTER_JOIN'] || (await chooseCluster(cli, args, options)));
  if (target === undefined) return 1;
  // A member rejects the join, which must then change nothing.
  const isNew = isEphemeral || options['newIdentity'] === true || !(await readLocalMembership(cli));
  // Record this before the first contact, so that the cluster never controls the machine.
  if (isNew && !isEphemeral && options['lent'] === true)
    await (await cli.daemonCode.config()).markLent(cli.home);
  const plan = { args: ['--join', ...args], timeoutMs: joinTimeoutMs, join: target };
  if (!isEphemeral) {
    await requestConsent(cli, args);
    return startNode(cli, options, plan);
  }
  const { runEphemeralWorker } = await import('../pools/ephemeral.ts');
  return runEphemeralWorker(cli, options, plan);
}

/**
 * Discovers clusters and lets the user choose one. Returns the address or join code, or undefined
 * if the user cancels. Beacons are unauthenticated; the six-digit code shown on both sides verifies
 * the cluster.
 */
async function chooseCluster(
  cli: Cli,
  args: readonly string[],
  options: JoinOptions,
): Promise<string | undefined> {
  const skipPrompt = options.yes === true;
  if (!skipPrompt && !canPrompt(cli)) {
    throw new MusterError('INVALID_ARGUMENT', 'no cluster address or join code given', {
      details: 'cannot prompt for one without a terminal',
      suggestion:
        'use muster join ADDRESS, muster join CODE, or --yes to join the only cluster found',
    });
  }
  const { discover } = await cli.daemonCode.commands();
  await cli.note('Searching for clusters on this network …');
  const shown = new Set<string>();
  const found = await discover(args, ({ clusters }) => {
    for (const cluster of clusters) {
      const key = `${cluster.id} ${cluster.address}`;
      if (shown.has(key)) continue;
      shown.add(key);
      // If the terminal has closed, the command's next write reports it.
      cli.note(`  found ${clusterText(cluster)}`).catch(() => {});
    }
  });
  const { clusters } = found;
  const [first] = clusters;
  if (first === undefined) return handleNoCluster(cli, found);
  if (clusters.length > 1)
    return skipPrompt ? throwMultipleClusters(clusters) : pick(cli, clusters);
  const question = `Request to join ${clusterText(first)}?`;
  return skipPrompt || (await confirm(cli, question, false)) ? first.address : undefined;
}

/** Prompts for a cluster by number. A join code or address is accepted too. */
async function pick(
  cli: Cli,
  clusters: readonly DiscoveredClusterView[],
): Promise<string | undefined> {
  const lines = clusters.map((cluster, i) => `  ${i + 1}  ${clusterText(cluster)}`);
  await cli.note(['', ...lines, ''].join('\n'));
  const answer = await promptLine(`Select a cluster [1-${clusters.length}]: `);
  if (answer === '') {
    await cli.note('cancelled; no changes were made');
    return undefined;
  }
  if (!/^\d{1,3}$/.test(answer)) return answer;
  const chosen = clusters[Number(answer) - 1];
  if (chosen !== undefined) return chosen.address;
  throw new MusterError('INVALID_ARGUMENT', `invalid selection ${answer}: it is not in the list`);
}

async function handleNoCluster(cli: Cli, found: DiscoveryView): Promise<string | undefined> {
  const why = describeDiscovery(found);
  if (!canPrompt(cli)) {
    throw new MusterError('NOT_FOUND', 'no cluster found on this network', {
      details: why,
      suggestion:
        'use muster join ADDRESS or muster join CODE; to diagnose discovery, run: muster doctor',
    });
  }
  await cli.note(
    `No cluster found: ${why}.\nCheck that one is running on this network. ${joinCodeHint}.`,
  );
  const answer = await promptLine('Join code or node address: ');
  return answer || undefined;
}

/** Describes which interfaces were used for discovery, and why others were not. */
export function describeDiscovery({ enabled, interfaces }: DiscoveryView): string {
  if (!enabled) return 'beacons are disabled by the beacon.enabled setting';
  const used = interfaces.filter((one) => one.used);
  const listened = used.map(({ name, addresses, reason }) =>
    reason === null ? `${name} (${addresses[0] ?? 'no address'})` : `${name}: ${reason}`,
  );
  const others = interfaces
    .filter((one) => !one.used)
    .map(({ name, reason }) => `${name}: ${reason ?? 'not used'}`);
  const skipped = others.length > 0 ? `; skipped ${others.join(', ')}` : '';
  return printable(
    used.length > 0
      ? `listened on ${listened.join(', ')}${skipped}`
      : `there is no network interface to listen on${skipped}`,
  );
}

function throwMultipleClusters(clusters: readonly DiscoveredClusterView[]): never {
  throw new MusterError('CONFLICT', 'multiple clusters found on this network', {
    details: clusters.map(clusterText).join('; '),
    suggestion: 'select one by address: muster join ADDRESS',
  });
}

/** Formats a cluster: `home (3f2a91bc) via nas at 192.168.1.5:7443, 2 nodes`. */
function clusterText({ id, name, node, address, nodes }: DiscoveredClusterView): string {
  const count = nodes === 1 ? '' : `, ${nodes} nodes`;
  return printable(`${name} (${id.slice(0, 8)}) via ${node} at ${address}${count}`);
}
