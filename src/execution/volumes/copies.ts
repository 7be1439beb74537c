/**
 * Takes consistent copies of volumes and host paths, and transfers them between nodes. See README.md.
 * copy-directory.ts describes what a copy stores.
 */

import { fstatSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorText, MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { descriptor } from '../../lib/linux/mount-api.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import type { WorkerDriver } from '../ports.ts';
import { activate } from './activation.ts';
import { estimateSize } from './archives.ts';
import { type CopyDirectory, copyStep } from './copy-directory.ts';
import { mappedInodes, thawListed, type Writer, whileFrozen } from './freezer.ts';
import { type JobStreams, runSandboxed, warnOfTrustedXattrs } from './job-sandbox.ts';
import { type DataVersion, discontinuity } from './model/data-versions.ts';
import {
  type CopiedData,
  type CopyJob,
  type PartFacts,
  partNamesOf,
  type SnapshotReport,
  snapshotPaths,
  type VolumeJob,
} from './model/jobs.ts';
import { literalPattern } from './model/patterns.ts';
import { headerBytes, isWalHeader } from './model/sqlite-files.ts';
import { entriesOf } from './renames.ts';
import { fetchDirectly, fetchParts, type PartWriter, restore } from './restoration.ts';
import { stageForReading } from './stage-path.ts';
import { measureTree } from './tree-search.ts';
import { advanceMark, markOf } from './version-marks.ts';
import type { VolumeDirectories } from './volumes.ts';
import { openHostDirectory, placeFor, removeWorkspaces, statOf, Workspaces } from './workspaces.ts';

export interface CopiesDeps {
  readonly volumes: VolumeDirectories;
  readonly driver: Pick<WorkerDriver, 'pidsOf'>;
  readonly clock: Clock;
}

type Job<Action> = Extract<VolumeJob, { action: Action }>;

type Parts = Pick<CopiedData, 'names' | 'paths'>;

/** These entries are next to the volumes. No volume can have such a name. */
const copiesDirectory = '.copies';
const frozenList = '.frozen';
/** Some file systems round times to whole seconds. */
const timeMarginMs = 1100;
/** A longer pass is repeated before the pause, so that few changes are left. */
const shortPassMs = 2000;
const livePassesMax = 3;
/** With more mapped files, a pass compares all files. */
const inodesMax = 5000;

export class VolumeCopies {
  readonly #deps: CopiesDeps;
  /** By copy id, the start of the last complete pass. A power cut can damage a stage, so it is not stored. */
  readonly #passes = new Map<string, { atMs: number; inodes: readonly string[] }>();
  readonly #thawed: Promise<void>;

  constructor(deps: CopiesDeps) {
    this.#deps = deps;
    this.#thawed = thawListed(join(deps.volumes.path, frozenList)).catch(() => undefined);
  }

  /** The files of a volume at the last snapshot. */
  stagedFiles(id: string, name: string): string {
    using copies = Directory.open(join(this.#deps.volumes.path, copiesDirectory));
    using files = copies.openDirectory(join(id, 'stage', name));
    return files.realPath();
  }

  async #open(id: string, place: string): Promise<Workspaces> {
    const { volumes } = this.#deps;
    using all = await Directory.create(volumes.path, 0o711);
    // No job mounts this parent, so it keeps the setuid files of a copy from the machine's users.
    await all.makeDirectory(copiesDirectory, 0o700);
    await all.makeDirectory(join(copiesDirectory, id), 0o700);
    return new Workspaces(this.#deps, all.openDirectory(join(copiesDirectory, id)), place);
  }

  /** See `fetchParts` and `fetchDirectly`. */
  async fill(
    { into, parts, target }: Job<'fetch'>,
    place: string,
    signal: AbortSignal,
    write: PartWriter,
  ): Promise<void> {
    const { volumes } = this.#deps;
    using _ = await volumes.lock([join(copiesDirectory, into)]);
    signal.throwIfAborted();
    using workspaces = await this.#open(into, place);
    if (target)
      await fetchDirectly(target, { volumes, workspaces, place, streams: { signal } }, write);
    else await fetchParts(workspaces, parts, signal, write);
  }

  /**
   * Returns the options that mount each part below `snapshotPaths.directory`, read-only. Without root, a
   * workload can redirect the mount of a live path inside a part, so the job must compare its `inodes`.
   * @param jobGid See `stageForReading`.
   */
  async mountData(data: CopiedData, place: string, { warn }: JobStreams, jobGid?: number) {
    const top = snapshotPaths.directory;
    const inner = data.filter?.live ?? [];
    const read = partsOf({ ...data, live: [...data.live, ...inner.map(partOf)] }, 'live');
    const sources = await this.#mountSources(read, place, top, jobGid);
    using workspaces = await this.#open(data.id, place);
    const mounts = ['--dir', top, ...data.live.flatMap((name) => sources.mounts.get(name) ?? [])];
    for (const name of partNamesOf(partsOf(data, 'staged')))
      mounts.push(
        '--ro-bind',
        (await workspaces.of(name)).pathOf(join('stage', name)),
        join(top, name),
      );
    const inodes = new Map<string, string>();
    for (const path of inner) {
      const part = partOf(path);
      const root = sources.roots.get(part) ?? '';
      const inside = path.slice(part.length + 1);
      using source = Directory.open(root);
      if (!source.stat(inside)) {
        warn?.(`the live path ${inside} does not exist in ${part}`);
        continue;
      }
      using opened = descriptor(source.openPath(inside));
      const stats = fstatSync(opened.fd, { bigint: true });
      const { entries } = await workspaces.of(part);
      const point = join('stage', path);
      await entries.makeDirectory(stats.isFile() ? dirname(point) : point, 0o755);
      if (stats.isFile()) await entries.writeFile(point, '', 0o600);
      const staged =
        process.getuid?.() === 0
          ? sources.stageOf().add({ fd: opened.fd, isReadOnly: true })
          : join(root, inside);
      mounts.push('--ro-bind', staged, join(top, path));
      inodes.set(join(top, path), `${stats.dev}:${stats.ino}`);
    }
    return { mounts, inodes };
  }

  async survey(job: Job<'survey'>, streams: JobStreams, place: string): Promise<void> {
    const { volumes } = this.#deps;
    const present = {
      names: job.names.filter((name) => !job.may_be_missing || volumes.exists(name)),
      paths: job.paths.filter(({ source }) => !job.may_be_missing || statOf(source)),
    };
    const { mounts: byPart, files } = await this.#mountSources(present, place, '/source');
    const parts: PartFacts[] = [];
    for (const name of partNamesOf(job)) {
      const mounts = byPart.get(name);
      const path = job.paths.find((it) => it.name === name);
      const isFile = files.includes(name);
      const open = () =>
        path ? openHostDirectory(path.source) : Directory.open(volumes.filesOf(name));
      using top = mounts && !isFile ? open() : undefined;
      const size = { bytes: 0, linked_bytes: 0, has_files: false, files: new Array<string>() };
      for (const measured of job.measured) {
        if (!mounts || partOf(measured) !== name) continue;
        const tree = await measureTree({ mounts, patterns: job.omitted }, measured, streams);
        size.bytes += tree.bytes;
        size.linked_bytes += tree.linkedBytes;
        size.has_files ||= tree.hasFiles;
        if (tree.hasFiles && !tree.hasDirectories) size.files.push(measured.slice(name.length + 1));
      }
      const isEmpty = top ? isEmptyTree(top) : !isFile;
      parts.push({
        name,
        ...size,
        is_file: isFile,
        is_empty: isEmpty,
        is_replaced: await (path
          ? volumes.mounted.isReplaced(path.source)
          : volumes.mounted.isVolumeReplaced(name)),
        ...(mounts &&
          isFile &&
          size.has_files && { is_wal_database: await isWalDatabase(name, mounts, streams) }),
        ...(await placeFor(volumes, path)),
      });
    }
    await streams.output?.(Buffer.from(JSON.stringify(parts)));
  }

  async run(job: CopyJob, streams: JobStreams, place: string): Promise<void> {
    const { volumes } = this.#deps;
    using _ = await volumes.lock([join(copiesDirectory, job.id)]);
    streams.signal.throwIfAborted();
    if (['receive', 'activate', 'discard'].includes(job.action)) this.#passes.delete(job.id);
    if (job.action === 'discard') {
      using all = Directory.find(join(volumes.path, copiesDirectory));
      using discarded = Directory.find(join(volumes.path, copiesDirectory, job.id));
      if (discarded) await removeWorkspaces(discarded);
      return await all?.removeTreeSafely(job.id);
    }
    using workspaces = await this.#open(job.id, place);
    const copy = workspaces.home;
    switch (job.action) {
      case 'snapshot':
        return await this.#snapshot(job, workspaces, streams, place);
      case 'send': {
        const { changed_since: since } = job;
        const args = since === undefined ? [] : [this.#secondsBefore(since)];
        const { mounts } = await this.mountData(job, place, streams);
        // Only the first round sends everything.
        if (since === 0) estimateSize(mounts, streams);
        return await runSandboxed(copyStep('send', args, mounts), streams);
      }
      case 'fingerprint': {
        const { mounts, files } = await this.#mountSources(
          { names: [], paths: job.paths },
          place,
          '/source',
        );
        const args = job.paths.map(({ name }) => (files.includes(name) ? `${name}/file` : name));
        return await runSandboxed(
          copyStep('fingerprint', args, [...mounts.values()].flat()),
          streams,
        );
      }
      case 'receive':
        return await receive(job, copy, streams);
      case 'activate':
        return await activate(job, { volumes, workspaces, place, streams });
      case 'restore':
        return await restore(job, { volumes, workspaces, place, streams });
      case 'copied-versions':
        return await streams.output?.(Buffer.from(JSON.stringify(await copy.versions())));
      case 'set-aside':
        return await this.#setAside(job, copy, streams);
    }
  }

  async #setAside(job: Job<'set-aside'>, copy: CopyDirectory, { signal }: JobStreams) {
    const { volumes } = this.#deps;
    const part = await copy.findPart(job.part);
    if (part === undefined) return volumes.assertExist([job.to]);
    if (job.duplicate === undefined) {
      await volumes.createFrom(job.to, copy.entries, part);
      return await copy.entries.removeTreeSafely('incoming');
    }
    if (Directory.exists(volumes.filesOf(job.to))) return;
    await copy.duplicate(['--ro-bind', copy.pathOf(part), '/source'], 'rotated', signal, [
      job.duplicate,
    ]);
    await volumes.createFrom(job.to, copy.entries, 'rotated');
  }

  async reportVersions(
    { names, paths, advance }: Job<'source-versions'>,
    { output, warn }: JobStreams,
    place: string,
  ): Promise<void> {
    const { volumes } = this.#deps;
    // A new attribute changes the ctime of its directory, which would fail the frozen pass of another copy.
    using _ = await volumes.lock([...names, frozenList]);
    for (const name of names) await volumes.openForReading(name, place);
    const sources = [
      ...names.map((name) => ({ source: name, part: name, base: volumes.filesOf(name), path: '' })),
      ...paths.map(({ name, source }) => ({
        source,
        part: name,
        base: '/',
        path: source.slice(1),
      })),
    ];
    const versions: DataVersion[] = [];
    for (const [at, { source, part, ...location }] of sources.entries()) {
      const isReadOnly = paths[at - names.length]?.is_read_only ?? false;
      const current = {
        source,
        part,
        is_read_only: isReadOnly,
        ...(await markOf(location, isReadOnly)),
      };
      const before = advance?.from[at];
      const details = before && discontinuity(before, current);
      if (details)
        throw new MusterError('CONFLICT', 'the source changed during the copy', { details });
      const next =
        advance && !isReadOnly
          ? await advanceMark(location, current, advance.renewed.includes(part))
          : current;
      if (!next)
        warn?.(
          `${source} cannot store an extended attribute, so its copy is not protected if it is rolled back, or emptied and filled again`,
        );
      versions.push({ ...current, ...next });
    }
    await output?.(Buffer.from(JSON.stringify(versions)));
  }

  /** A time for find(1). If the clock has been set back, it selects all files. */
  #secondsBefore(wallMs: number): string {
    const isPast = wallMs <= this.#deps.clock.wallNow();
    return (isPast ? Math.max(0, wallMs - timeMarginMs) / 1000 : 0).toFixed(3);
  }

  async #snapshot(
    job: Job<'snapshot'>,
    workspaces: Workspaces,
    { output, warn, meter, signal }: JobStreams,
    place: string,
  ) {
    const { volumes, clock } = this.#deps;
    const report = async (line: SnapshotReport) =>
      await output?.(Buffer.from(`${JSON.stringify(line)}\n`));
    const { mounts: byPart, files } = await this.#mountSources(job, place, '/source');
    const [writer] = job.must_be_idle ? await this.#writersOf(job) : [];
    if (writer)
      throw new MusterError('CONFLICT', `attempt ${writer.name} can still write to the data`);
    if (!this.#passes.has(job.id))
      for (const name of job.names)
        await warnOfTrustedXattrs(volumes.filesOf(name), { warn, meter, signal });
    const staged = partsOf(job, 'staged');
    const mounts = partNamesOf(staged).flatMap((name) => byPart.get(name) ?? []);
    if (mounts.length === 0) {
      if (job.must_be_idle) await warnOfDevices([...byPart.values()].flat(), { warn, signal });
      await workspaces.home.entries.removeTreeSafely('stage');
      return await report({ pausing: [], taken: { files, at: clock.wallNow(), pause_ms: 0 } });
    }
    const { excluded = [], live = [] } = job.filter ?? {};
    const omitted = [...excluded, ...live.map(literalPattern)];
    if (job.filter)
      for (const path of staged.paths) await workspaces.create(job.id, path.name, path);
    const stages = await mountStages(workspaces, partNamesOf(staged), byPart);
    const pass = async (kind: 'live' | 'frozen', writers: readonly Writer[], stop: AbortSignal) => {
      await volumes.loans.mirror(staged.names);
      const last = this.#passes.get(job.id);
      const next = { atMs: clock.wallNow(), inodes: await mappedInodes(writers) };
      const inodes = [...new Set([...(last?.inodes ?? []), ...next.inodes])];
      const changed =
        last && inodes.length <= inodesMax
          ? [
              '-newerct',
              `@${this.#secondsBefore(last.atMs)}`,
              ...inodes.flatMap((it) => ['-o', '-inum', it]),
            ]
          : ['-true'];
      for (const [workspace, own] of stages)
        await workspace.write('stage', copyStep(kind, changed, own, omitted), { signal: stop });
      this.#passes.set(job.id, next);
    };
    if (!this.#passes.has(job.id)) await warnOfDevices(mounts, { warn, signal });
    for (let count = 0; count < livePassesMax; count++) {
      const startMs = clock.now();
      await pass('live', await this.#writersOf(staged), signal);
      if (clock.now() - startMs < shortPassMs) break;
    }
    await this.#thawed;
    // Take turns, because two copies can have a writer in common.
    using _ = await volumes.lock([frozenList]);
    const writers = await this.#writersOf(staged);
    await report({ pausing: writers.map(({ name }) => name) });
    const startMs = clock.now();
    const limits = { listFile: join(volumes.path, frozenList), limitMs: job.pause_ms_max, clock };
    if (writers.length === 0) await pass('frozen', [], signal);
    else
      await whileFrozen(writers, limits, (expired) =>
        pass('frozen', writers, AbortSignal.any([signal, expired])),
      );
    await report({
      taken: { files, at: clock.wallNow(), pause_ms: Math.ceil(clock.now() - startMs) },
    });
  }

  /** Returns the options that mount each part below `top`, its path, and the names of single files. */
  async #mountSources({ names, paths }: Parts, place: string, top: string, jobGid?: number) {
    const { volumes } = this.#deps;
    using _ = await volumes.lock(names);
    for (const name of names) await volumes.openForReading(name, place);
    const mounts = new Map(
      names.map((name) => [name, ['--ro-bind', volumes.filesOf(name), join(top, name)]]),
    );
    const roots = new Map(names.map((name) => [name, volumes.filesOf(name)]));
    const files: string[] = [];
    const isRoot = process.getuid?.() === 0;
    let stage: MountStage | undefined;
    const stageOf = () => (stage ??= MountStage.create(place, 0));
    if (!isRoot)
      volumes.claims.add(basename(place), {
        writable: [],
        resolved: paths.map(({ source }) => source),
      });
    for (const part of paths) {
      const { name, source } = part;
      using opened = await openSharedPath(source, part);
      const isFile = fstatSync(opened.fd).isFile();
      if (isFile) files.push(name);
      const path = isRoot ? await stageForReading(stageOf(), part, opened.fd, jobGid) : source;
      roots.set(name, path);
      mounts.set(name, [
        '--dir',
        join(top, name),
        '--ro-bind',
        path,
        join(top, name, isFile ? 'file' : ''),
      ]);
    }
    return { mounts, files, roots, stageOf };
  }

  async #writersOf({ names, paths }: Parts): Promise<readonly Writer[]> {
    const { volumes, driver } = this.#deps;
    const sources = [
      ...names.map((name) => volumes.filesOf(name)),
      ...paths.map(({ source }) => source),
    ];
    const borrowers = names.flatMap((name) => volumes.loans.attemptOf(name) ?? []);
    const writers = [...new Set([...volumes.claims.writersOf(sources), ...borrowers])].map(
      async (name) => ({ name, pids: (await driver.pidsOf?.(name)) ?? [] }),
    );
    return (await Promise.all(writers)).filter(({ pids }) => pids.length > 0);
  }
}

const partOf = (path: string) => path.replace(/\/.*/s, '');

async function isWalDatabase(part: string, mounts: readonly string[], { signal }: JobStreams) {
  const chunks: Buffer[] = [];
  await runSandboxed(
    { command: ['head', `-c${headerBytes}`, `/source/${part}/file`], mounts },
    { output: async (chunk) => void chunks.push(chunk), signal },
  ).catch(() => signal.throwIfAborted());
  return isWalHeader(Buffer.concat(chunks));
}

/** A node without root may be unable to list the directory of a container. */
function isEmptyTree(top: Directory): boolean {
  try {
    return entriesOf(top).length === 0;
  } catch {
    return false;
  }
}

/** Returns, for each workspace, the options that mount its stage and the sources of its parts. */
async function mountStages(
  workspaces: Workspaces,
  parts: readonly string[],
  sources: ReadonlyMap<string, readonly string[]>,
) {
  const stages = new Map<CopyDirectory, readonly string[]>();
  for (const part of parts) {
    const workspace = await workspaces.of(part);
    await workspace.entries.makeDirectory('stage', 0o700);
    const mounts = stages.get(workspace) ?? [
      ...['--bind', workspace.pathOf('stage'), '/stage'],
      ...['--bind', await workspace.emptied('work'), '/work'],
    ];
    stages.set(workspace, [...mounts, ...(sources.get(part) ?? [])]);
  }
  return stages;
}

function warnOfDevices(mounts: readonly string[], streams: JobStreams): Promise<void> {
  const script = 'find /source -type b,c -printf "%P: device omitted\\n" >&2 2>/dev/null; true';
  return runSandboxed({ command: ['sh', '-c', script], mounts }, streams);
}

function partsOf({ names, paths, live }: CopiedData, kind: 'live' | 'staged'): Parts {
  const isOfKind = (name: string) => live.includes(name) === (kind === 'live');
  return { names: names.filter(isOfKind), paths: paths.filter(({ name }) => isOfKind(name)) };
}

async function receive(
  { is_last: isLast, prepares_next: preparesNext, versions }: Job<'receive'>,
  copy: CopyDirectory,
  streams: JobStreams,
): Promise<void> {
  if (!isLast) await copy.prepareIncoming(versions !== undefined, streams.signal);
  // The sender never reaches the complete generation.
  const step = copyStep(
    'receive',
    [isLast ? 'rest' : 'blocks'],
    ['--bind', copy.pathOf('incoming'), '/incoming'],
  );
  await copy.write('incoming', { ...step, endsBeforeInput: true }, streams);
  if (!isLast) return;
  if (process.getuid?.() !== 0)
    streams.warn?.('the node does not run as root, so its user owns all files');
  await copy.complete(versions ?? []);
  if (preparesNext)
    await copy
      .prepareIncoming(true, streams.signal)
      .catch((error: unknown) => streams.warn?.(`the next copy may fail: ${errorText(error)}`));
}
