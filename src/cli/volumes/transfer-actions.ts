/** Handlers for the commands that transfer, back up and restore volumes. */

import { createWriteStream } from 'node:fs';
import { access, constants, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { type DataBackupView } from '../../apps/backups/api.ts';
import { sharingNotesOf } from '../../apps/backups/model/backup-text.ts';
import type { DataOperationView, ReplicationView } from '../../apps/volumes/api.ts';
import {
  failoverWarning,
  lossText,
  promotionText,
  roundedDuration,
} from '../../apps/volumes/model/replication-text.ts';
import { shellWords } from '../../lib/command-text.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { definedFields } from '../../lib/pick.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { requireConfirmation } from '../prompt.ts';
import { viewOf } from '../render/column.ts';
import { untilSettled, withInterruptNote } from '../services/deployment.ts';
import { operationView, printWarnings, untilSucceeded } from './operations.ts';

type Arguments = readonly string[];

interface ReplaceFlags {
  readonly on?: string;
  readonly replace?: boolean;
  readonly stop?: boolean;
}

interface CopyFlags {
  readonly live?: boolean;
  readonly maxPause?: number;
}

/** Waits for an operation, and reports its success with the sentence. */
export async function follow(
  cli: Cli,
  started: DataOperationView,
  sentence: string,
  stop = false,
): Promise<void> {
  await cli.showChange(operationView, await untilSucceeded(cli, started.id), sentence);
  if (stop) await untilServicesReady(cli, started.name);
}

const lastOperation = (cli: Cli, id: string) => cli.request('GET /data-operations/:id', { id });

/** Like `untilAllReady`, for the services of a project, service or volume. */
export async function untilServicesReady(cli: Cli, volume: string): Promise<number> {
  const volumes = await cli.request('GET /volumes');
  return await untilAllReady(cli, [
    volume,
    ...(volumes.find(({ name }) => name === volume)?.used_by ?? []),
  ]);
}

/**
 * Waits for the named services and projects after an operation on their data.
 * @returns The exit status of a recovery: 1 if a service has failed. That does not undo the operation.
 */
async function untilAllReady(cli: Cli, users: readonly string[]): Promise<number> {
  const names = (await (await cli.client()).all('GET /services'))
    .filter(({ name, project }) => users.includes(name) || users.includes(project))
    .map(({ name }) => name);
  const load = async () => ({
    services: await Promise.all(
      names.map(async (id) => ({
        key: id,
        service: await cli.request('GET /services/:id', { id }),
      })),
    ),
  });
  const { problems } = await withInterruptNote(
    cli,
    'muster: stopped waiting; the data is in place, and the services are still starting',
    async () => untilSettled(cli, await load(), names, load),
  );
  if (problems.length === 0) return 0;
  for (const problem of problems) await cli.note(printable(`muster: ${problem}`));
  await cli.note('muster: the data is in place, but a service is not ready; see muster logs NAME');
  return 1;
}

const fileError = (action: 'read' | 'write', path: string) => (error: unknown) => {
  throw new MusterError('INVALID_ARGUMENT', `cannot ${action} ${path}`, {
    details: error instanceof Error ? error.message : String(error),
  });
};

/** Returns the volume with this name, or else the only volume of the service with this name. */
async function volumeNameOf(cli: Cli, name: string): Promise<string> {
  const volumes = await cli.request('GET /volumes');
  if (volumes.some((it) => it.name === name)) return name;
  const used = volumes.flatMap((it) => (!it.is_cache && it.used_by.includes(name) ? it.name : []));
  if (used.length <= 1) return used[0] ?? name;
  throw new MusterError('INVALID_ARGUMENT', `${name} has several volumes`, {
    suggestion: `export one of them: ${used.join(', ')}`,
  });
}

export async function exportVolume(
  cli: Cli,
  [given = '', path = '-']: Arguments,
  { live, maxPause }: CopyFlags,
): Promise<void> {
  if (path === '-' && cli.out.isTty) {
    throw new MusterError('INVALID_ARGUMENT', 'cannot write an archive to a terminal', {
      suggestion: `name a file: muster volumes export ${given} ${given}.tar`,
    });
  }
  if (path !== '-') await access(dirname(path), constants.W_OK).catch(fileError('write', path));
  const name = await volumeNameOf(cli, given);
  const archive: AsyncIterable<Buffer> = await (await cli.client()).exportVolume(
    name,
    definedFields({ live, max_pause_ms: maxPause }),
  );
  // An interrupted export must not replace an earlier archive.
  const partial = `${path}.partial`;
  try {
    if (path === '-') {
      for await (const chunk of archive) await cli.out.write(chunk);
    } else {
      const file = createWriteStream(partial, { mode: 0o600 });
      await (/\.t?gz$/.test(path)
        ? pipeline(archive, createGzip(), file)
        : pipeline(archive, file));
      await rename(partial, path);
    }
  } catch (error) {
    if (path !== '-') await rm(partial, { force: true });
    throw new MusterError('UNAVAILABLE', `the export of volume ${name} is incomplete`, {
      details: errorText(error),
    });
  }
  await printWarnings(cli, await lastOperation(cli, name));
}

export async function importVolume(
  cli: Cli,
  [name = '', path = '-']: Arguments,
  flags: ReplaceFlags,
) {
  const file = path === '-' ? undefined : await open(path).catch(fileError('read', path));
  if ((await file?.stat())?.isDirectory()) {
    await file?.close();
    throw new MusterError('INVALID_ARGUMENT', `${path} is a directory, not a tar archive`, {
      suggestion: `run: ${shellWords(['tar', '-C', path, '-c', '.'])} | muster volumes import ${name} -`,
    });
  }
  const archive = Readable.from(decompressed(file?.createReadStream() ?? process.stdin), {
    objectMode: false,
  });
  const options = definedFields({ node: flags.on, replace: flags.replace, stop: flags.stop });
  await (await cli.client()).importVolume(name, archive, options).finally(() => archive.destroy());
  await printWarnings(cli, await lastOperation(cli, name));
  await cli.note(`muster: imported volume ${name}`);
  if (flags.stop) await untilServicesReady(cli, name);
}

/** Decompresses the input if it starts with the magic number of gzip. */
async function* decompressed(input: Readable): AsyncGenerator<Buffer> {
  const chunks: AsyncIterableIterator<Buffer, undefined> = input[Symbol.asyncIterator]();
  const { value: first = Buffer.alloc(0) } = await chunks.next();
  async function* all() {
    yield first;
    yield* chunks;
  }
  if (first[0] !== 0x1f || first[1] !== 0x8b) return yield* all();
  const gunzip = createGunzip();
  // An error destroys `gunzip`, whose iterator then throws it.
  pipeline(all(), gunzip).catch(() => undefined);
  yield* gunzip;
}

export async function moveVolume(
  cli: Cli,
  [id = '', node = '']: Arguments,
  { stop }: ReplaceFlags,
) {
  await follow(
    cli,
    await cli.request('POST /applications/:id/move', { id, node, ...definedFields({ stop }) }),
    `moved ${id} to ${node}`,
    stop,
  );
}

export const backupView = viewOf<DataBackupView>('name', {
  name: {},
  kind: {},
  to: { title: 'repository' },
  state: { tone: ({ state }) => (state === 'ok' || state === 'pending' ? 'plain' : 'danger') },
  snapshot: {},
  succeeded_at: { title: 'last backup' },
  checked_at: { title: 'checked' },
  size_bytes: { title: 'size', as: formatSize },
  added_bytes: { title: 'added', as: formatSize },
  repository_bytes: { title: 'stored', as: formatSize },
  schedule: {},
  data: { value: ({ data }) => data.join(', '), mayShrink: true },
  error: {
    title: 'problem',
    text: (it) => it.error ?? ([...it.warnings, ...sharingNotesOf(it)].join('; ') || '-'),
    mayShrink: true,
  },
  owner: [],
  warnings: [],
  next_at: [],
  options: [],
  has_loss: [],
  loss_id: [],
  services: [],
  colocation: [],
  data_read_at: [],
});

/** Prints the backup and the replication of a project, service or volume, after its other details. */
export async function showProtection(cli: Cli, name: string): Promise<void> {
  if (cli.format !== 'table' || cli.quiet) return;
  // A key's scopes may exclude these endpoints.
  const [backups, replications] = await Promise.all([
    cli.request('GET /application-backups').catch(() => []),
    cli.request('GET /replications').catch(() => []),
  ]);
  const show = async <Row extends { readonly name: string }>(
    title: string,
    view: ReturnType<typeof viewOf<Row>>,
    all: readonly Row[],
  ) => {
    const own = all.filter((it) => it.name === name);
    if (own.length === 0) return;
    await cli.out.write(`\n${title}:\n`);
    await cli.showList(view, own, '');
  };
  await show('Backup', backupView, backups);
  await show('Replication', replicationView, replications);
}

const replicationView = viewOf<ReplicationView>('name', {
  name: {},
  from: {},
  to: {},
  state: { tone: ({ state }) => (state === 'ok' || state === 'pending' ? 'plain' : 'danger') },
  age_ms: { title: 'age', as: roundedDuration },
  every_ms: { title: 'every', as: roundedDuration },
  pause_ms: { title: 'pause', as: (ms) => `${ms}ms` },
  failover: {},
  volumes: {
    title: 'data',
    value: (it) => [...it.volumes, ...it.paths].join(', '),
    mayShrink: true,
  },
  error: { mayShrink: true },
  is_source_online: [],
  services: [],
  paths: [],
  copied_at: [],
  age_ms_max: [],
  last_promotion: [],
  owner: [],
  is_away: [],
  live: [],
  max_pause_ms: [],
  losses: [],
});

interface ReplicateFlags {
  readonly live?: readonly string[];
  readonly maxPause?: number;
  readonly acknowledge?: boolean;
  readonly to?: string;
  readonly every?: number;
  readonly failover?: 'manual' | 'auto';
  readonly acceptSource?: boolean;
  readonly off?: boolean;
}

export async function replicateVolume(
  cli: Cli,
  [id]: Arguments,
  { to, every, failover, maxPause, live, acceptSource, acknowledge, off }: ReplicateFlags,
): Promise<void> {
  const settings = definedFields({
    to,
    failover,
    live,
    every_ms: every,
    max_pause_ms: maxPause,
    accept_source: acceptSource,
  });
  const hasSettings = Object.keys(settings).length > 0;
  if (!id) {
    if (hasSettings || off || acknowledge)
      throw new MusterError('INVALID_ARGUMENT', 'name the volume, project or service to replicate');
    const empty = 'no replications; start one with: muster volumes replicate NAME --to NODE';
    return await cli.showList(replicationView, await cli.request('GET /replications'), empty);
  }
  if (acknowledge) {
    await cli.request('POST /applications/:id/replication/acknowledge', { id });
    if (!hasSettings && !off)
      return await cli.note('muster: acknowledged; the data that was set aside is kept');
  }
  if (off) {
    if (hasSettings)
      throw new MusterError('INVALID_ARGUMENT', '--off cannot be combined with other settings');
    const { warnings } = await cli.request('DELETE /applications/:id/replication', { id });
    for (const warning of warnings) await cli.note(`muster: warning: ${warning}`);
    return await cli.note(`muster: ${id} is no longer replicated`);
  }
  const started = await cli.request('POST /applications/:id/replication', { id, ...settings });
  if (failover === 'auto') await cli.note(`muster: warning: ${failoverWarning}`);
  await untilSucceeded(
    cli,
    started.id,
    `Muster will retry; to end that, run: muster volumes replicate ${id} --off`,
  );
  const replication = await cli.request('GET /applications/:id/replication', { id });
  await cli.showChange(
    replicationView,
    replication,
    `${replication.name} now has a copy on ${replication.to}`,
  );
  await cli.note(lossText(replication));
  await untilAllReady(cli, replication.services);
}

export async function promoteVolume(
  cli: Cli,
  [id = '']: Arguments,
  { yes, lastCopy }: { readonly yes?: boolean; readonly lastCopy?: boolean },
): Promise<number> {
  const before = await cli.request('GET /applications/:id/replication', { id });
  const usesLastCopy = lastCopy === true || !before.is_source_online;
  await cli.note(promotionText(before, usesLastCopy));
  if (!yes && !(await requireConfirmation(cli, 'a promotion needs confirmation'))) return 1;
  const started = await cli.request('POST /applications/:id/promote', {
    id,
    last_copy: usesLastCopy,
    to: before.to ?? undefined,
  });
  await untilSucceeded(
    cli,
    started.id,
    usesLastCopy ? undefined : 'if the current files are lost, pass --last-copy',
  );
  const after = await cli.request('GET /applications/:id/replication', { id: before.name });
  await cli.showChange(replicationView, after, `${after.name} is now on ${after.from}`);
  await cli.note(`muster: ${after.last_promotion}`);
  return await untilAllReady(cli, after.services);
}
