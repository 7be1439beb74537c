import type { Cli } from '../../../cli/cli.ts';
import { ask, confirm, isAttended } from '../../../cli/prompt.ts';
import { daemonArguments } from '../../../daemon/cli/launch.ts';
import { startNode } from '../../../daemon/cli/up-down.ts';
import { MusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import type { DiscoveryView } from '../../discovery/api.ts';
import type { DiscoveredClusterView } from '../../discovery/model/unknown-peers.ts';

/** An approval is given by a person; the request itself expires earlier. */
const joinTimeoutMs = 30 * 60_000;
const invitation = '`muster nodes invite` on a node of the cluster shows a code';

type JoinOptions = Readonly<Record<string, unknown>> & { readonly yes?: boolean };

export async function join(
  cli: Cli,
  [named]: readonly string[],
  options: JoinOptions,
): Promise<number> {
  const args = daemonArguments(options);
  const target = named ?? (cli.env['MUSTER_JOIN'] || (await choose(cli, args, options)));
  if (target === undefined) return 1;
  return startNode(cli, options, {
    args: ['--join', ...args],
    timeoutMs: joinTimeoutMs,
    join: target,
  });
}

/**
 * Whom to ask: listens for clusters and lets a person choose. What is heard is not authenticated; the six
 * digits that both sides show afterwards are what tells the right cluster. Undefined: nobody.
 */
async function choose(
  cli: Cli,
  args: readonly string[],
  options: JoinOptions,
): Promise<string | undefined> {
  const isSure = options.yes === true;
  if (!isSure && !isAttended(cli)) {
    throw new MusterError('INVALID_ARGUMENT', 'whom to join was not said', {
      details: 'nobody can be asked here',
      suggestion: 'muster join ADDRESS, muster join CODE, or --yes for the only cluster heard',
    });
  }
  const { discover } = await cli.daemonCode.commands();
  await cli.note('Listening for clusters on this network …');
  const shown = new Set<string>();
  const found = await discover(args, ({ clusters }) => {
    for (const cluster of clusters) {
      const key = `${cluster.id} ${cluster.address}`;
      if (shown.has(key)) continue;
      shown.add(key);
      // A terminal that is gone ends the command at its next output.
      cli.note(`  heard ${clusterText(cluster)}`).catch(() => {});
    }
  });
  const { clusters } = found;
  const [first] = clusters;
  if (first === undefined) return nothingHeard(cli, found);
  if (clusters.length > 1) return isSure ? severalHeard(clusters) : pick(cli, clusters);
  const question = `Ask ${clusterText(first)} to let this machine in?`;
  return isSure || (await confirm(cli, question, false)) ? first.address : undefined;
}

/** By its number; who has a code or an address may give that instead. */
async function pick(
  cli: Cli,
  clusters: readonly DiscoveredClusterView[],
): Promise<string | undefined> {
  const lines = clusters.map((cluster, i) => `  ${i + 1}  ${clusterText(cluster)}`);
  await cli.note(['', ...lines, ''].join('\n'));
  const answer = await ask(`Which one? [1-${clusters.length}] `);
  if (answer === '') {
    await cli.note('nothing was done');
    return undefined;
  }
  if (!/^\d{1,3}$/.test(answer)) return answer;
  const chosen = clusters[Number(answer) - 1];
  if (chosen !== undefined) return chosen.address;
  throw new MusterError('INVALID_ARGUMENT', `there is no number ${answer} in the list`);
}

async function nothingHeard(cli: Cli, found: DiscoveryView): Promise<string | undefined> {
  const why = whyNothing(found);
  if (!isAttended(cli)) {
    throw new MusterError('NOT_FOUND', 'no cluster is heard on this network', {
      details: why,
      suggestion: 'muster join ADDRESS|CODE; and see: muster doctor',
    });
  }
  await cli.note(
    `No cluster is heard: ${why}.\nIs one up, and is it on this network? ${invitation}.`,
  );
  const answer = await ask('Join code, or address of a node: ');
  return answer || undefined;
}

/** Where it was listened, and where not. Exported for its test. */
export function whyNothing({ enabled, interfaces }: DiscoveryView): string {
  if (!enabled) return 'beacons are switched off by the setting beacon.enabled';
  const used = interfaces.filter((one) => one.used);
  const listened = used.map(({ name, addresses, reason }) =>
    reason === null ? `${name} (${addresses[0] ?? 'no address'})` : `${name}: ${reason}`,
  );
  const others = interfaces
    .filter((one) => !one.used)
    .map(({ name, reason }) => `${name}: ${reason ?? 'not used'}`);
  const without = others.length > 0 ? `; left out ${others.join(', ')}` : '';
  return printable(
    used.length > 0
      ? `listened on ${listened.join(', ')}${without}`
      : `there is no network interface to listen on${without}`,
  );
}

function severalHeard(clusters: readonly DiscoveredClusterView[]): never {
  throw new MusterError('CONFLICT', 'several clusters are heard on this network', {
    details: clusters.map(clusterText).join('; '),
    suggestion: 'name one by its address: muster join ADDRESS',
  });
}

/** `home (3f2a91bc) by nas at 192.168.1.5:7443, 2 nodes` */
function clusterText({ id, name, node, address, nodes }: DiscoveredClusterView): string {
  const count = nodes === 1 ? '' : `, ${nodes} nodes heard`;
  return printable(`${name} (${id.slice(0, 8)}) by ${node} at ${address}${count}`);
}
