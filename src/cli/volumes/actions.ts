/** Handlers that create, list, show and remove volumes. */

import { Readable } from 'node:stream';
import type { VolumeView } from '../../apps/volumes/api.ts';
import { backupNeedsAttention } from '../../apps/volumes/model/backup-states.ts';
import { roundedDuration } from '../../apps/volumes/model/replication-text.ts';
import { findLocalNode } from '../../client/local-node.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, listing, showing } from '../cli.ts';
import { confirm } from '../prompt.ts';
import { type Fields, sparseViewOf, viewOf, yesNo } from '../render/column.ts';

type Arguments = readonly string[];

const volumeFields: Fields<VolumeView> = {
  name: {},
  is_cache: {
    title: 'kind',
    text: (it) => (it.is_cache ? 'cache' : it.set_aside_from ? 'set aside' : 'volume'),
  },
  set_aside_from: [],
  stands_in_for: [],
  offered_by: [],
  node: { text: (it) => it.node ?? (it.offered_by ? `offered by ${it.offered_by}` : '-') },
  is_reachable: {
    title: 'reachable',
    as: yesNo,
    tone: (it) => (it.is_reachable ? 'plain' : 'danger'),
  },
  size_bytes: { title: 'size', as: formatSize, align: 'right' },
  used_by: { title: 'used by', value: (it) => it.used_by.join(', '), mayShrink: true },
  backup: {
    value: (it) => it.backup?.state ?? null,
    tone: (it) => (backupNeedsAttention(it.backup?.state) ? 'danger' : 'plain'),
  },
  replication: {
    title: 'copy',
    value: ({ replication: it }) =>
      it
        ? `${it.to ?? 'removed node'}: ${it.state}${it.age_ms === null ? '' : `, ${roundedDuration(it.age_ms)} old`}`
        : null,
    tone: (it) =>
      ['failed', 'late', 'held', 'unreachable'].includes(it.replication?.state)
        ? 'danger'
        : 'plain',
  },
  operation: {
    value: ({ operation }) => (operation?.state === 'running' ? operation.kind : null),
    isDroppable: true,
  },
  owner: {},
  created_at: [],
};

const volumeView = viewOf<VolumeView>('name', volumeFields);

const volumeDetailView = sparseViewOf<VolumeView>('name', {
  ...volumeFields,
  backup: [
    { key: 'backup', value: (it) => it.backup?.state ?? null },
    { key: 'backup_error', value: (it) => it.backup?.error ?? null },
    { key: 'backup_warnings', value: (it) => it.backup?.warnings.join('; ') || null },
    { key: 'backup_repository', value: (it) => it.backup?.to ?? null },
    { key: 'backup_schedule', value: (it) => it.backup?.schedule ?? null },
    { key: 'last_backup', value: (it) => it.backup?.succeeded_at ?? null },
    { key: 'next_backup', value: (it) => it.backup?.next_at ?? null },
  ],
  set_aside_from: [{ key: 'set_aside_from', value: (it) => it.set_aside_from ?? null }],
  stands_in_for: [{ key: 'stands_in_for', value: (it) => it.stands_in_for ?? null }],
  replication: [
    { key: 'replication', value: (it) => it.replication?.state ?? null },
    { key: 'replication_error', value: (it) => it.replication?.error ?? null },
    { key: 'replicated_to', value: (it) => it.replication?.to ?? null },
    { key: 'last_copy', value: (it) => it.replication?.copied_at ?? null },
    { key: 'failover', value: (it) => it.replication?.failover ?? null },
    { key: 'last_promotion', value: (it) => it.replication?.last_promotion ?? null },
  ],
  operation: [
    { key: 'operation', value: (it) => it.operation?.kind ?? null },
    { key: 'operation_state', value: (it) => it.operation?.state ?? null },
    { key: 'operation_error', value: (it) => it.operation?.error ?? null },
  ],
  created_at: { title: 'created' },
});

export const showVolume = showing(volumeDetailView, findVolume);

async function findVolume(cli: Cli, name: string): Promise<VolumeView> {
  const volume = (await cli.request('GET /volumes')).find((it) => it.name === name);
  if (volume !== undefined) return volume;
  throw new MusterError('NOT_FOUND', `volume ${name} not found`, {
    suggestion: 'see: muster volumes list',
  });
}

export const listVolumes = listing(
  volumeView,
  async (cli) => {
    const volumes = await cli.request('GET /volumes');
    for (const { name, offered_by: node } of volumes)
      if (node)
        await cli.note(
          `${node} has files of ${name}; to use them, run: muster volumes move ${name} ${node}`,
        );
    return volumes;
  },
  'no volumes; create one by running a task or service with --volume data:/data',
);

export async function removeVolume(
  cli: Cli,
  [id = '']: Arguments,
  { yes }: { readonly yes?: boolean },
): Promise<number> {
  const client = await cli.client();
  if (!yes && !(await confirm(cli, `Delete ${id} and all of its files?`, true))) return 1;
  await cli.showChange(
    volumeView,
    await client.request('DELETE /volumes/:id', { id }),
    `removed ${id} and its files`,
  );
  return 0;
}

/** Imports an empty archive. The first mount still fills the volume from the image. */
export async function createVolume(
  cli: Cli,
  [name = '']: Arguments,
  options: { readonly node?: string },
): Promise<void> {
  const client = await cli.client();
  const { actor } = await client.request('GET /session');
  const known = (await client.request('GET /volumes')).find(
    (it) => it.name === name && it.owner === actor,
  );
  if (known && [undefined, known.node].includes(options.node))
    return await cli.showChange(volumeDetailView, known, `the volume ${name} already exists`);
  const localId = findLocalNode(cli.env, process.getuid?.())?.node_id;
  const node =
    options.node ??
    (await client.all('GET /nodes')).find(({ id, trusted }) => trusted && id === localId)?.name;
  await client.importVolume(
    name,
    Readable.from([Buffer.alloc(1024)]),
    node === undefined ? {} : { node },
  );
  const created = await findVolume(cli, name);
  await cli.showChange(volumeDetailView, created, `created the volume ${name} on ${created.node}`);
}
