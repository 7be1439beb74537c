/** Handlers of `muster df` and `muster prune`. */

import { errorText, MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { Slots } from '../../lib/slots.ts';
import type { NodeDiskView } from '../../observability/disks/api.ts';
import { bytesOf, type DiskKind, pruneEffects } from '../../observability/disks/model/kinds.ts';
import type { Cli } from '../cli.ts';
import { requireConfirmation } from '../prompt.ts';
import { viewOf } from '../render/column.ts';
import { showFileSystems } from './file-systems.ts';

type Usage = NonNullable<NodeDiskView['usage']> & { readonly node: string };

const concurrentNodesMax = 16;
const size = (title: string) => ({ title, as: formatSize, align: 'right' }) as const;

function summaryOf({ node, items, ...disk }: Usage) {
  // A node on Windows or macOS reports no items.
  const sum = (...kinds: readonly DiskKind[]) =>
    items.length === 0 ? null : bytesOf(items.filter(({ kind }) => kinds.includes(kind)));
  return {
    node,
    volumes_bytes: sum('volume', 'replication', 'container files'),
    backups_bytes: sum('repository', 'backups'),
    images_bytes: sum('image', 'image downloads'),
    caches_bytes: sum('cache', 'cached inputs', 'environments'),
    tasks_bytes: sum('running task', 'finished tasks', 'task files'),
    system_bytes: sum('memory regions', 'system'),
    ...disk,
  };
}

const summaryView = viewOf<ReturnType<typeof summaryOf>>('node', {
  node: {},
  volumes_bytes: size('volumes'),
  backups_bytes: size('backups'),
  images_bytes: size('images'),
  caches_bytes: size('caches'),
  tasks_bytes: size('tasks'),
  system_bytes: size('system'),
  free_bytes: size('free'),
  total_bytes: size('disk'),
  // They have a table of their own.
  file_systems: [],
});
const itemView = viewOf<Usage['items'][number] & Pick<Usage, 'node'>>('name', {
  node: {},
  kind: {},
  bytes: size('size'),
  name: {},
  is_unused: [],
});
const prunedView = viewOf<Pick<Usage, 'node' | 'free_bytes'> & { readonly freed_bytes: number }>(
  'node',
  { node: {}, freed_bytes: size('freed'), free_bytes: size('free') },
);

export async function showDisks(
  cli: Cli,
  _: readonly string[],
  options: { readonly node?: string; readonly verbose?: boolean },
): Promise<number> {
  const { results, status } = await onEachNode(cli, options.node, (id) => usageOf(cli, id));
  if (options.verbose)
    await cli.showList(
      itemView,
      results.flatMap(({ node, items }) => items.map((item) => ({ node, ...item }))),
      '',
    );
  else await cli.showList(summaryView, results.map(summaryOf), '');
  await showFileSystems(cli, results);
  await noteUnusedVolumes(cli, results);
  return status;
}

export async function listImages(cli: Cli): Promise<number> {
  const { results, status } = await onEachNode(cli, undefined, (id) => usageOf(cli, id));
  const rows = results.flatMap(({ node, items }) => items.map((item) => ({ node, ...item })));
  await cli.showList(
    itemView,
    rows.filter(({ kind }) => kind === 'image'),
    'no images',
  );
  return status;
}

export async function prune(
  cli: Cli,
  _: readonly string[],
  options: { readonly node?: string; readonly unused?: number; readonly yes?: boolean },
): Promise<number> {
  const selection = options.unused === undefined ? undefined : { unused_ms: options.unused };
  if (selection && options.node !== undefined)
    throw new MusterError('INVALID_ARGUMENT', '--unused applies to the whole cluster', {
      suggestion: 'omit --on or --unused',
    });
  const preview =
    selection && !options.yes ? await cli.request('GET /files/prunable', selection) : undefined;
  if (!options.yes) {
    await cli.note(pruneEffects);
    if (preview) await cli.note(`Because of --unused, it does delete ${filesText(preview)}.`);
    if (!(await requireConfirmation(cli, 'nothing was deleted'))) return 1;
  }
  const { results, status } = await onEachNode(cli, options.node, async (id) => {
    const before = await usageOf(cli, id);
    const after = await usageOf(cli, id, await cli.request('POST /nodes/:id/prune', { id }));
    return { ...after, freed_bytes: Math.max(0, prunableBytes(before) - prunableBytes(after)) };
  });
  const freed = results.map(({ node, freed_bytes: bytes }) => `${formatSize(bytes)} on ${node}`);
  await cli.showChanges(prunedView, results, `freed ${freed.join(', ') || 'no space'}`);
  if (selection) {
    const request = { ...selection, as_of_ms: preview?.as_of_ms };
    await cli.note(`deleted ${filesText(await cli.request('POST /files/prune', request))}`);
  }
  await noteUnusedVolumes(cli, results);
  return status;
}

function prunableBytes(usage: Usage): number {
  const summary = summaryOf(usage);
  return (summary.images_bytes ?? 0) + (summary.caches_bytes ?? 0);
}

function filesText({ files, bytes }: { readonly files: number; readonly bytes: number }): string {
  return `${files} inputs and outputs (${formatSize(bytes)}) of finished tasks`;
}

/** Each request waits a few seconds for the node. */
async function usageOf(cli: Cli, id: string, first?: NodeDiskView): Promise<Usage> {
  let disk = first;
  while (!disk?.usage) disk = await cli.request('GET /nodes/:id/disk', { id });
  return { node: disk.node, ...disk.usage };
}

/** Names each node that it skips. The status is 1 if the work failed on a node. */
async function onEachNode<Result>(
  cli: Cli,
  only: string | undefined,
  work: (id: string) => Promise<Result>,
) {
  if (only !== undefined) return { results: [await work(only)], status: 0 };
  const nodes = await (await cli.client()).all('GET /nodes');
  const slots = new Slots(concurrentNodesMax);
  let status = 0;
  const results = nodes.map(async ({ id, name, state, trusted, roles }): Promise<Result[]> => {
    using _ = await slots.take();
    const obstacle =
      (!trusted && 'untrusted') ||
      (!roles.includes('worker') && 'not a worker') ||
      (state === 'offline' && state);
    try {
      if (!obstacle) return [await work(id)];
      await cli.note(`skipped ${name}, which is ${obstacle}`);
    } catch (error) {
      status = 1;
      await cli.note(`${name}: ${errorText(error)}`);
    }
    return [];
  });
  return { results: (await Promise.all(results)).flat(), status };
}

async function noteUnusedVolumes(cli: Cli, usages: readonly Usage[]): Promise<void> {
  const unused = usages.flatMap(({ items }) => items.filter((item) => item.is_unused));
  if (unused.length === 0 || cli.format !== 'table') return;
  const names = unused.map(({ name, bytes }) => `${name} (${formatSize(bytes)})`).join(', ');
  await cli.note(`Unused volumes: ${names}`);
  await cli.note('To delete one with its data, run: muster volumes remove NAME');
}
