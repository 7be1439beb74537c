/** Handlers for `muster secrets`, `volumes` and `certificates`. */

import type { CertificateView } from '../../apps/gateway/api.ts';
import type { SecretView } from '../../apps/secrets/api.ts';
import type { VolumeView } from '../../apps/volumes/api.ts';
import { roundedDuration } from '../../apps/volumes/model/replication-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, listing, showing } from '../cli.ts';
import { confirm, readFileArgument, readSecret } from '../prompt.ts';
import { type Fields, sparseViewOf, viewOf, yesNo } from '../render/column.ts';

type Arguments = readonly string[];

const secretView = viewOf<SecretView>('name', {
  name: {},
  owner: {},
  changed_at: { title: 'changed' },
  used_by: { title: 'used by', value: (it) => it.used_by.join(', '), mayShrink: true },
});

export const listSecrets = listing(
  secretView,
  (cli) => cli.request('GET /secrets'),
  'no secrets; create one with: muster secrets set NAME',
);
export const removeSecret = showing(secretView, (cli, id) =>
  cli.request('DELETE /secrets/:id', { id }),
);

/** Throws CONFLICT if the name is taken, so that `create` does not overwrite an existing value. */
async function requireUnusedName(
  cli: Cli,
  noun: 'secrets' | 'certificates',
  name: string,
): Promise<void> {
  const existing = await cli.request(`GET /${noun}`);
  if (!existing.some((item) => item.name === name)) return;
  throw new MusterError('CONFLICT', `'${name}' already exists`, {
    suggestion: `to replace it, run: muster ${noun} set ${name}`,
  });
}

export async function createSecret(cli: Cli, [name = '']: Arguments): Promise<void> {
  await requireUnusedName(cli, 'secrets', name);
  await setSecret(cli, [name]);
}

export async function setSecret(cli: Cli, [name = '']: Arguments): Promise<void> {
  const client = await cli.client();
  const value = await readSecret(cli, name, `muster secrets set ${name}`);
  const secret = await client.request('POST /secrets', { name, value });
  await cli.showOne(secretView, secret);
  const services = await client.all('GET /services');
  const users = services.filter((service) => secret.used_by.includes(service.name));
  if (users.length === 0) return;
  const commands = users.map((service) => `muster services restart ${service.name}`);
  await cli.note(
    `muster: running replicas keep the old value until restarted: ${commands.join('; ')}`,
  );
}

const volumeFields: Fields<VolumeView> = {
  name: {},
  is_cache: {
    title: 'kind',
    text: (it) => (it.is_cache ? 'cache' : it.set_aside_from ? 'set aside' : 'volume'),
  },
  set_aside_from: [],
  node: {},
  is_reachable: {
    title: 'reachable',
    as: yesNo,
    tone: (it) => (it.is_reachable ? 'plain' : 'danger'),
  },
  size_bytes: { title: 'size', as: formatSize, align: 'right' },
  used_by: { title: 'used by', value: (it) => it.used_by.join(', '), mayShrink: true },
  backup: {
    value: (it) => it.backup?.state ?? null,
    tone: (it) => (['failed', 'stale'].includes(it.backup?.state ?? '') ? 'danger' : 'plain'),
  },
  replication: {
    title: 'copy',
    value: ({ replication: it }) =>
      it
        ? `${it.to ?? 'removed node'}: ${it.state}${it.age_ms === null ? '' : `, ${roundedDuration(it.age_ms)} old`}`
        : null,
    tone: (it) =>
      ['failed', 'late', 'held'].includes(it.replication?.state ?? '') ? 'danger' : 'plain',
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
    { key: 'backup_repository', value: (it) => it.backup?.to ?? null },
    { key: 'backup_schedule', value: (it) => it.backup?.schedule ?? null },
    { key: 'last_backup', value: (it) => it.backup?.succeeded_at ?? null },
    { key: 'next_backup', value: (it) => it.backup?.next_at ?? null },
  ],
  set_aside_from: [{ key: 'set_aside_from', value: (it) => it.set_aside_from ?? null }],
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

export const showVolume = showing(volumeDetailView, async (cli, name) => {
  const volume = (await cli.request('GET /volumes')).find((it) => it.name === name);
  if (volume !== undefined) return volume;
  throw new MusterError('NOT_FOUND', `volume ${name} not found`, {
    suggestion: 'see: muster volumes list',
  });
});

export const listVolumes = listing(
  volumeView,
  (cli) => cli.request('GET /volumes'),
  'no volumes; create one by running a task or service with --volume data:/data',
);

export async function removeVolume(
  cli: Cli,
  [id = '']: Arguments,
  { yes }: { readonly yes?: boolean },
): Promise<number> {
  const client = await cli.client();
  if (!yes && !(await confirm(cli, `Delete ${id} and all of its files?`, true))) return 1;
  await cli.showOne(volumeView, await client.request('DELETE /volumes/:id', { id }));
  return 0;
}

const certificateView = viewOf<CertificateView>('name', {
  name: {},
  hosts: { value: (it) => it.hosts.join(', '), mayShrink: true },
  valid_until: { title: 'valid until' },
  issuer: { mayShrink: true },
  changed_at: [],
});

export const listCertificates = listing(
  certificateView,
  (cli) => cli.request('GET /certificates'),
  'no uploaded certificates; names such as web.local use certificates from the cluster CA',
);
export const removeCertificate = showing(certificateView, (cli, id) =>
  cli.request('DELETE /certificates/:id', { id }),
);

export async function createCertificate(cli: Cli, args: Arguments): Promise<void> {
  await requireUnusedName(cli, 'certificates', args[0] ?? '');
  await setCertificate(cli, args);
}

export async function setCertificate(
  cli: Cli,
  [name = '', certificatePath = '', keyPath = '']: Arguments,
): Promise<void> {
  const pem = String(await readFileArgument(certificatePath));
  const upload = { name, certificate_pem: pem, key_pem: String(await readFileArgument(keyPath)) };
  await cli.showOne(certificateView, await cli.request('POST /certificates', upload));
  if (pem.split('BEGIN CERTIFICATE').length > 2) return;
  await cli.note(
    'muster: the file contains no intermediate certificates; if browsers reject it, upload fullchain.pem',
  );
}
