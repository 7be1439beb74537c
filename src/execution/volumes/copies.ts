/**
 * Takes consistent copies of volumes and host paths, and transfers them between nodes. See README.md.
 *
 * Each copy has a directory with these entries, which contain one directory per volume:
 * - `stage`: on the source, the files at the last snapshot.
 * - `incoming`: on the destination, a transfer that is not complete.
 * - A number: on the destination, a complete generation that is on disk. Only the highest one counts.
 *   It also contains `versionsFile`.
 */
import { fstatSync } from 'node:fs';
import { basename, join } from 'node:path';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import type { WorkerDriver } from '../ports.ts';
import copyScript from './copy.sh' with { type: 'text' };
import { mappedInodes, thawListed, type Writer, whileFrozen } from './freezer.ts';
import {
  type JobStreams,
  runSandboxed,
  type SandboxedCommand,
  warnOfTrustedXattrs,
} from './job-sandbox.ts';
import { type DataVersion, discontinuity, parseVersions } from './model/data-versions.ts';
import type { CopyJob, SnapshotReport, VolumeJob } from './model/jobs.ts';
import { advanceMark, markOf } from './version-marks.ts';
import type { VolumeDirectories } from './volumes.ts';

export interface CopiesDeps {
  readonly volumes: VolumeDirectories;
  readonly driver: Pick<WorkerDriver, 'pidsOf'>;
  readonly clock: Clock;
}

type Job<Action> = Extract<VolumeJob, { action: Action }>;

/** These entries are next to the volumes. No volume can have such a name. */
const copiesDirectory = '.copies';
export const frozenList = '.frozen';
/** The versions are kept with the copy, because the controller may be restored from an older backup. */
const versionsFile = '.versions';
const versionsBytesMax = 8 << 20;
/** Some file systems round times to whole seconds. */
const timeMarginMs = 1100;
/** A longer pass is repeated before the pause, so that few changes are left. */
const shortPassMs = 2000;
const livePassesMax = 3;
/** With more mapped files, a pass compares all files. */
const inodesMax = 5000;
const spacePollMs = 100;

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

  async run(job: CopyJob, streams: JobStreams, place: string): Promise<void> {
    const { volumes } = this.#deps;
    using _ = await volumes.lock([join(copiesDirectory, job.id)]);
    streams.signal.throwIfAborted();
    using all = await Directory.create(volumes.path, 0o711);
    // No job mounts this parent, so it keeps the setuid files of a copy from the machine's users.
    await all.makeDirectory(copiesDirectory, 0o700);
    const path = join(copiesDirectory, job.id);
    if (job.action !== 'snapshot' && job.action !== 'send') this.#passes.delete(job.id);
    if (job.action === 'discard') return await all.removeTreeSafely(path);
    await all.makeDirectory(path, 0o700);
    using copy = all.openDirectory(path);
    switch (job.action) {
      case 'snapshot':
        try {
          return await this.#snapshot(job, copy, streams, place);
        } finally {
          await volumes.close(job.names, place);
        }
      case 'send': {
        using stage = copy.openDirectory('stage');
        const { changed_since: since } = job;
        const args = since === undefined ? [] : [this.#secondsBefore(since)];
        const mounts = ['--ro-bind', stage.realPath(), '/stage'];
        return await runSandboxed({ ...step('send', args), mounts }, streams);
      }
      case 'receive':
        return await this.#receive(job, copy, streams);
      case 'activate':
        return await this.#activate(job, copy);
      case 'copied-versions':
        return await streams.output?.(Buffer.from(JSON.stringify(await copiedVersions(copy))));
      case 'set-aside':
        return await this.#setAside(job, copy, streams);
    }
  }

  async #setAside(job: Job<'set-aside'>, copy: Directory, { signal }: JobStreams) {
    const { volumes } = this.#deps;
    const part = join(String(await generationOf(copy)), job.part);
    if (!copy.stat(part)?.isDirectory()) return volumes.assertExist([job.to]);
    // An interrupted transfer has hard links to these files.
    await copy.removeTreeSafely('incoming');
    if (!job.is_duplicate) return await volumes.createFrom(job.to, copy, part);
    if (Directory.exists(volumes.filesOf(job.to))) return;
    using files = copy.openDirectory(part);
    const mounts = ['--ro-bind', files.realPath(), '/source', '--bind', copy.realPath(), '/copy'];
    await this.#write(copy, 'incoming', { ...step('duplicate', []), mounts }, { signal });
    await copy.syncFileSystem();
    await volumes.createFrom(job.to, copy, 'incoming');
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
    copy: Directory,
    { output, warn, signal }: JobStreams,
    place: string,
  ) {
    const { volumes, clock } = this.#deps;
    const report = async (line: SnapshotReport) =>
      await output?.(Buffer.from(`${JSON.stringify(line)}\n`));
    const { mounts, files } = await this.#mountSources(job, place);
    await copy.makeDirectory('stage', 0o700);
    using stage = copy.openDirectory('stage');
    mounts.push('--bind', stage.realPath(), '/stage');
    const pass = async (kind: 'live' | 'frozen', writers: readonly Writer[], stop: AbortSignal) => {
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
      await this.#write(copy, 'stage', { ...step(kind, changed), mounts }, { signal: stop });
      this.#passes.set(job.id, next);
    };
    if (!this.#passes.has(job.id)) {
      for (const name of job.names)
        await warnOfTrustedXattrs(volumes.filesOf(name), { warn, signal });
      const devices =
        'find /source -type b,c -printf "%P: device omitted\\n" >&2 2>/dev/null; true';
      await runSandboxed({ command: ['sh', '-c', devices], mounts }, { warn, signal });
    }
    for (let count = 0; count < livePassesMax; count++) {
      const startMs = clock.now();
      await pass('live', await this.#writersOf(job), signal);
      if (clock.now() - startMs < shortPassMs) break;
    }
    await this.#thawed;
    // Take turns, because two copies can have a writer in common.
    using _ = await volumes.lock([frozenList]);
    const writers = await this.#writersOf(job);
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

  /** Returns the options that mount the sources, and the names of those that are single files. */
  async #mountSources({ names, paths }: Job<'snapshot'>, place: string) {
    const { volumes } = this.#deps;
    using _ = await volumes.lock(names);
    for (const name of names) await volumes.openForReading(name, place);
    const mounts = names.flatMap((name) => ['--ro-bind', volumes.filesOf(name), `/source/${name}`]);
    const files: string[] = [];
    const stage =
      paths.length > 0 && process.getuid?.() === 0 ? MountStage.create(place, 0) : undefined;
    if (!stage)
      volumes.claims.add(basename(place), {
        writable: [],
        resolved: paths.map(({ source }) => source),
      });
    for (const { name, source } of paths) {
      using opened = await openSharedPath(source, {});
      const isFile = fstatSync(opened.fd).isFile();
      if (isFile) files.push(name);
      const path = stage?.add({ fd: opened.fd, isReadOnly: true }) ?? source;
      mounts.push(
        '--dir',
        `/source/${name}`,
        '--ro-bind',
        path,
        `/source/${name}${isFile ? '/file' : ''}`,
      );
    }
    return { mounts, files };
  }

  async #writersOf({ names, paths }: Job<'snapshot'>): Promise<readonly Writer[]> {
    const { volumes, driver } = this.#deps;
    const sources = [
      ...names.map((name) => volumes.filesOf(name)),
      ...paths.map(({ source }) => source),
    ];
    const writers = volumes.claims
      .writersOf(sources)
      .map(async (name) => ({ name, pids: (await driver.pidsOf?.(name)) ?? [] }));
    return (await Promise.all(writers)).filter(({ pids }) => pids.length > 0);
  }

  async #receive(
    { is_last: isLast, versions = [] }: Job<'receive'>,
    copy: Directory,
    streams: JobStreams,
  ) {
    const generation = await generationOf(copy);
    if (!isLast) await copy.removeTreeSafely('incoming');
    // After a promotion, the stage of the former source has most of the files.
    const base = [String(generation), 'stage'].find((name) => copy.stat(name)?.isDirectory());
    const args = isLast
      ? ['--checksum', '--relative', '--dirs']
      : ['--recursive', ...(base ? [`--link-dest=/copy/${base}`] : [])];
    const mounts = ['--bind', copy.realPath(), '/copy'];
    await this.#write(
      copy,
      'incoming',
      { ...step('receive', args), mounts, endsBeforeInput: true },
      streams,
    );
    if (!isLast) return;
    if (process.getuid?.() !== 0)
      streams.warn?.('the node does not run as root, so its user owns all files');
    const next = String(generation + 1);
    await copy.writeFile(join('incoming', versionsFile), JSON.stringify(versions), 0o600);
    await copy.syncFileSystem();
    await copy.rename('incoming', next);
    await copy.syncEntries();
    for (const name of await copy.list()) if (name !== next) await copy.removeTreeSafely(name);
  }

  /** Runs a step that writes to `entry`. Deletes that entry instead of filling the disk of the volumes. */
  async #write(copy: Directory, entry: string, command: SandboxedCommand, streams: JobStreams) {
    const full = new AbortController();
    let cancel = () => {};
    const watch = () => {
      const { bavail, bsize } = copy.statfs();
      if (bavail * bsize >= driverLimits.copyFreeBytesMin)
        cancel = this.#deps.clock.after(spacePollMs, watch);
      else
        full.abort(
          new MusterError('RESOURCE_EXHAUSTED', 'the node has no disk space for the copy'),
        );
    };
    watch();
    try {
      const signal = AbortSignal.any([streams.signal, full.signal]);
      await runSandboxed({ ...command, setsOwners: true }, { ...streams, signal });
    } catch (error) {
      cancel();
      watch();
      if (full.signal.aborted) await copy.removeTreeSafely(entry);
      full.signal.throwIfAborted();
      throw error;
    } finally {
      cancel();
    }
  }

  async #activate({ names, is_check: isCheck }: Job<'activate'>, copy: Directory) {
    const { volumes } = this.#deps;
    const generation = String(await generationOf(copy));
    for (const name of names) {
      const path = join(generation, name);
      const isPresent = copy.stat(path)?.isDirectory();
      if (isCheck && !isPresent)
        throw new MusterError('NOT_FOUND', `the copy of volume ${name} is missing on its node`);
      // An interrupted activation has already moved some of the volumes.
      if (!isPresent) volumes.assertExist([name]);
      else if (!isCheck) await volumes.createFrom(name, copy, path);
    }
    if (!isCheck) for (const name of await copy.list()) await copy.removeTreeSafely(name);
  }
}

/** The number of the newest complete generation, or 0. */
async function generationOf(copy: Directory): Promise<number> {
  return Math.max(0, ...(await copy.list()).filter((name) => /^\d{1,15}$/.test(name)).map(Number));
}

/** The versions of the newest generation, without the parts that have been set aside. */
async function copiedVersions(copy: Directory): Promise<readonly DataVersion[]> {
  const generation = String(await generationOf(copy));
  if (generation === '0') return [];
  const file = join(generation, versionsFile);
  const versions = parseVersions(String((await copy.read(file, versionsBytesMax))?.bytes));
  if (versions) return versions.filter(({ part }) => copy.stat(join(generation, part)));
  throw new MusterError('CONFLICT', `the copy is damaged: cannot read ${file}`, {
    details: `to start a new copy, move ${copy.realPath()} away on its node`,
  });
}

function step(name: string, args: readonly string[]) {
  const env = { SUPER: process.getuid?.() === 0 ? '--super' : '' };
  return { command: ['sh', '-c', copyScript, 'sh', name, ...args], program: 'rsync', env } as const;
}
