/** Measures, exports, imports and backs up the volumes of this node. */

import { hash, randomUUID } from 'node:crypto';
import { fstatSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { type HostNetworkRule, hostNetworkRefusal } from '../../domain/runtimes/network-mode.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { isConfined } from '../mounts/share-identity.ts';
import type { VolumeJobs, WorkerDriver } from '../ports.ts';
import { changedFile, omittedFile, pack, unpack } from './archives.ts';
import { VolumeCopies } from './copies.ts';
import { JobMeter } from './job-meter.ts';
import {
  type JobStreams,
  runSandboxed,
  type SandboxedCommand,
  warnOfTrustedXattrs,
} from './job-sandbox.ts';
import {
  encodeFailure,
  encodeFrame,
  frameBytesMax,
  keepAliveMs,
  mayCreateRepository,
  missingRepository,
  type Repository,
  snapshotPaths,
  type VolumeJob,
} from './model/jobs.ts';
import { runPreCommand } from './pre-command.ts';
import restoreScript from './restore.sh' with { type: 'text' };
import type { VolumeDirectories } from './volumes.ts';

export interface VolumeJobsDeps {
  readonly volumes: VolumeDirectories;
  readonly driver: Pick<WorkerDriver, 'check' | 'pidsOf'>;
  readonly clock: Clock;
  /** The owner's host network setting. It applies because restic reaches S3 from the host network. */
  readonly hostNetwork: HostNetworkRule;
}

type Job<Action> = Extract<VolumeJob, { action: Action }>;
type ResticJob = Job<'backup' | 'forget' | 'snapshots' | 'dump'>;
type Restic = (
  args: readonly string[],
  streams: JobStreams,
  options?: Partial<SandboxedCommand>,
) => Promise<void>;

/** The directory of managed repositories, next to the volumes. No volume can have this name. */
const repositoriesDirectory = '.backups';
const summaryLine = /^(tar: Exiting|Fatal: There were|Warning: |$)/;
const warningsMax = 20;

export class SandboxedVolumeJobs implements VolumeJobs {
  readonly #deps: VolumeJobsDeps;
  readonly #copies: VolumeCopies;
  #running = 0;

  constructor(deps: VolumeJobsDeps) {
    this.#deps = deps;
    this.#copies = new VolumeCopies(deps);
  }

  async run(job: VolumeJob, input: Readable, identity?: ShareIdentity): Promise<Readable> {
    const frames = new PassThrough();
    const ended = new AbortController();
    let resume = () => {};
    input.on('error', () => {});
    frames.on('drain', () => resume());
    frames.once('close', () => {
      ended.abort(new MusterError('UNAVAILABLE', 'the operation was cancelled'));
      input.destroy();
      resume();
    });
    // Under backpressure, only the latest report is kept, and precedes the next data.
    let unsent: Buffer | undefined;
    const sendReport = () => {
      if (!unsent || frames.destroyed || frames.writableNeedDrain) return;
      frames.write(unsent);
      unsent = undefined;
    };
    const meter = new JobMeter(this.#deps.clock, (progress) => {
      unsent = encodeFrame('progress', JSON.stringify(progress));
      sendReport();
    });
    const output = async (chunk: Buffer) => {
      meter.add(chunk.length);
      sendReport();
      for (let start = 0; start < chunk.length; start += frameBytesMax) {
        ended.signal.throwIfAborted();
        if (!frames.write(encodeFrame('data', chunk.subarray(start, start + frameBytesMax))))
          await new Promise<void>((resolve) => (resume = resolve));
      }
    };
    let cancelKeepAlive = () => {};
    const keepAlive = () => {
      if (!frames.destroyed && !frames.writableNeedDrain) frames.write(encodeFrame('data'));
      cancelKeepAlive = this.#deps.clock.after(keepAliveMs, keepAlive);
    };
    keepAlive();
    const warnings: string[] = [];
    const warn = (line: string) => {
      if (summaryLine.test(line) || warnings.length > warningsMax) return;
      warnings.push(warnings.length < warningsMax ? line.slice(0, 300) : 'and more');
    };
    void this.#runCounted(job, { input, output, warn, meter, signal: ended.signal }, identity)
      .then(
        () => encodeFrame('done', warnings.join('\n')),
        (error: unknown) => encodeFailure(toMusterError(error)),
      )
      .then((last) => {
        cancelKeepAlive();
        if (!frames.destroyed) frames.end(last);
      });
    return frames;
  }

  async #runCounted(
    job: VolumeJob,
    streams: JobStreams,
    identity: ShareIdentity | undefined,
  ): Promise<void> {
    // The name of the job among the users of a volume. It is also the key of its mount stage.
    const place = join(this.#deps.volumes.path, `job-${randomUUID()}`);
    this.#running += 1;
    try {
      await using _ = streams.meter;
      if (this.#running > driverLimits.volumeJobsMax)
        throw new MusterError('RESOURCE_EXHAUSTED', 'too many volume operations on the node');
      await this.#run(job, streams, place, identity);
    } finally {
      this.#running -= 1;
      await this.#deps.volumes.close(volumesOfJob(job), place);
      if ('repository' in job) await this.#deps.volumes.close([], repositoryPlace(place));
    }
  }

  async #run(
    job: VolumeJob,
    streams: JobStreams,
    place: string,
    identity: ShareIdentity | undefined,
  ) {
    const { volumes } = this.#deps;
    const reading = { ...streams, input: undefined };
    if ('id' in job) {
      using _ =
        job.action === 'snapshot' ? streams.meter?.watchDisk(dirname(volumes.path)) : undefined;
      return await this.#copies.run(job, streams, place);
    }
    switch (job.action) {
      case 'source-versions':
        return await this.#copies.reportVersions(job, streams, place);
      case 'rename':
        return await volumes.rename(job.name, job.to);
      case 'measure': {
        const mounts = ['--ro-bind', volumes.path, '/volumes'];
        const paths = job.names.map((name) => `/volumes/${name}`);
        // du exits with 1 if a file or a volume is missing.
        const command = ['du', '-sk', ...paths] as const;
        return await runSandboxed(
          { command, mounts, tolerated: { status: 1, lines: /^/ } },
          reading,
        );
      }
      case 'test-empty': {
        const mounts = ['--ro-bind', volumes.filesOf(job.name), '/volume'];
        const command = [
          'find',
          '/volume',
          '-maxdepth',
          '0',
          '-empty',
          '-printf',
          'empty',
        ] as const;
        return await runSandboxed({ command, mounts }, reading);
      }
      case 'export':
        return await pack(await this.#read(job, place, streams), reading);
      case 'import': {
        using _ = streams.meter?.watchDisk(dirname(volumes.path));
        return await volumes.replace(job.name, place, (directory) => unpack(directory, streams));
      }
      case 'exec':
        return await runPreCommand(this.#deps, job, streams.signal);
      default:
        return await this.#runRestic(job, streams, place, identity);
    }
  }

  async #runRestic(
    job: ResticJob,
    streams: JobStreams,
    place: string,
    identity: ShareIdentity | undefined,
  ): Promise<void> {
    // The jobs that lock a repository take turns, so any lock of this node is that of an interrupted job.
    const isLocking = job.action === 'backup' || job.action === 'forget';
    using _ = await this.#deps.volumes.lock(isLocking ? [this.#hostName(job)] : []);
    const restic = await this.#openRepository(job, place, identity);
    const { input, output, warn, meter, signal } = streams;
    if (job.action === 'dump') {
      if (job.content !== 'manifest')
        meter?.estimateTotal((own) => restic(['stats', '--no-lock', '--json', job.snapshot], own));
      if (job.content === 'directory') return await this.#restore(job, restic, streams, place);
      return await restic(['dump', '--no-lock', job.snapshot, snapshotPaths[job.content]], {
        output,
        signal,
      });
    }
    if (job.action === 'forget')
      return await restic(['forget', '--prune', ...job.snapshots], { signal });
    const tag = ['--tag', `muster=${job.name}`];
    if (job.action === 'snapshots')
      return await restic(['snapshots', '--no-lock', '--json', ...tag], { output, signal });
    const own = [...tag, '--tag', `set=${job.set}`, '--host', job.host];
    if (job.before) own.push('--tag', `before=${job.before}`);
    // The data is saved first, so the repository is ready for its manifest.
    if (job.content !== 'manifest') await prepareRepository(restic, job.repository, signal);
    if (job.data === undefined) {
      const stdin = ['--stdin', '--stdin-filename', snapshotPaths[job.content]];
      return await restic(['backup', ...own, ...stdin], { input, signal });
    }
    const mounts = await this.#copies.mountData(job.data, place, identity?.gid);
    const tolerated = { status: 3, lines: changedFile };
    await restic(
      ['backup', '--quiet=false', ...own, snapshotPaths.directory],
      { warn, signal, output: async (chunk) => meter?.readRestic(String(chunk)) },
      { mounts, tolerated, env: { RESTIC_PROGRESS_FPS: '1' } },
    );
    // restic skips sockets without a message.
    const sockets = 'find /data -type s 2>/dev/null | sed "s/$/: socket ignored/" >&2';
    await runSandboxed({ command: ['sh', '-c', sockets], mounts }, { warn, signal });
  }

  /** `restic dump` loses hard links and pipes, so a snapshot for another node passes through a cache. */
  async #restore(
    { snapshot, into }: Job<'dump'>,
    restic: Restic,
    { output, warn, meter, signal }: JobStreams,
    place: string,
  ) {
    const { volumes } = this.#deps;
    const name = `_${basename(place)}.0`;
    const command = ['sh', '-c', restoreScript, 'sh', snapshot] as const;
    const options = {
      command,
      program: 'restic',
      setsOwners: true,
      tolerated: { status: 1, lines: omittedFile },
    };
    const fill = async (path: string, stop = signal) => {
      using _ = meter?.watchDisk(path);
      await restic(
        [],
        { warn, signal: stop },
        { ...options, mounts: ['--bind', path, `/restore${snapshotPaths.directory}`] },
      );
    };
    if (into) return await this.#copies.fill(into, signal, fill);
    try {
      await volumes.replace(name, place, fill);
      await pack(await this.#read({ name }, place, { signal }), { output, signal });
    } finally {
      await volumes.close([name], place);
      await volumes.remove(name);
    }
  }

  /** Registers the job as a user of the volume, and returns the options that mount it read-only. */
  async #read(
    { name, copy }: { name: string; copy?: string },
    place: string,
    { warn, signal }: JobStreams,
  ) {
    const { volumes } = this.#deps;
    {
      using _ = await volumes.lock([name]);
      await volumes.openForReading(name, place);
    }
    if (copy === undefined) await warnOfTrustedXattrs(volumes.filesOf(name), { warn, signal });
    const source =
      copy === undefined ? volumes.filesOf(name) : this.#copies.stagedFiles(copy, name);
    return ['--ro-bind', source, snapshotPaths.directory];
  }

  /** Identifies this node in the locks of a repository, also after a reboot. */
  #hostName({ repository }: ResticJob): string {
    using attempts = Directory.open(dirname(this.#deps.volumes.path));
    const { ino, birthtimeMs } = fstatSync(attempts.fd);
    return hash('sha1', [hostname(), ino, birthtimeMs, repository.location].join());
  }

  /** Returns a function that runs restic on the repository. */
  async #openRepository(
    job: ResticJob,
    place: string,
    identity: ShareIdentity | undefined,
  ): Promise<Restic> {
    const { kind, location, password } = job.repository;
    const { access_key_id: id = '', secret_access_key: key = '', region = '' } = job.repository;
    // The controller has checked the account's permission, which leaves the machine owner's setting.
    const details = kind === 's3' ? hostNetworkRefusal(this.#deps.hostNetwork, true) : null;
    if (details !== null)
      throw new MusterError('PERMISSION_DENIED', 'this node cannot use an S3 repository', {
        details,
      });
    const env = {
      RESTIC_REPOSITORY: kind === 's3' ? `s3:${location}` : '/repository',
      RESTIC_PASSWORD: password,
      ...{ AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: key, AWS_DEFAULT_REGION: region },
    };
    const access =
      kind === 's3'
        ? { mounts: [], hasNetwork: true }
        : await this.#mountRepository(job, place, identity);
    return (args, streams, { mounts = [], ...options } = {}) => {
      const command = ['restic', '--no-cache', '--quiet', ...args] as const;
      return runSandboxed(
        {
          ...access,
          command,
          hostName: this.#hostName(job),
          // restic needs capabilities only for the data that it saves or restores.
          ...(identity &&
            isConfined(identity) &&
            !mounts.some(isAbsolute) && { confinedTo: identity }),
          ...options,
          env: { ...env, ...options.env },
          mounts: [...access.mounts, ...mounts],
        },
        streams,
      );
    };
  }

  /** Mounts a repository for restic, which runs as the identity, as a file server requires. */
  async #mountRepository(
    job: ResticJob,
    place: string,
    identity: ShareIdentity | undefined,
  ): Promise<Pick<SandboxedCommand, 'mounts' | 'user'>> {
    const { volumes } = this.#deps;
    const { kind, location } = job.repository;
    // A hostile snapshot must not be able to put a setuid file into the repository.
    const bind = job.action === 'dump' ? '--ro-bind' : '--bind';
    if (kind === 'managed') {
      if (!/^\w[\w.-]*$/.test(location))
        throw new MusterError('INVALID_ARGUMENT', 'invalid repository name');
      const path = await volumes.openRepository(join(repositoriesDirectory, location));
      return { mounts: [bind, path, '/repository'] };
    }
    if (identity === undefined)
      throw new MusterError('INVALID_ARGUMENT', `${location} is not shared`);
    using source = await openSharedPath(location, {
      identity,
      writable: mayCreateRepository(job),
      create: mayCreateRepository(job),
    });
    if (process.getuid?.() !== 0) {
      volumes.claims.add(basename(repositoryPlace(place)), { writable: [], resolved: [location] });
      return { mounts: [bind, location, '/repository'] };
    }
    const staged = MountStage.create(repositoryPlace(place), 0).add({
      fd: source.fd,
      isReadOnly: false,
    });
    return { mounts: [bind, staged, '/repository'], user: identity };
  }
}

/** The host paths of a backup have the mount stage of `place` itself. */
const repositoryPlace = (place: string) => `${place}-repository`;

/** The volumes that a job may have opened. */
function volumesOfJob(job: VolumeJob): readonly string[] {
  if (job.action === 'backup') return job.data?.names ?? [];
  if ('names' in job) return job.names;
  return 'name' in job ? [job.name] : [];
}

/** Creates the repository if necessary, and removes the locks of this node's interrupted jobs. */
async function prepareRepository(restic: Restic, repository: Repository, signal: AbortSignal) {
  const { kind, must_exist: mustExist } = repository;
  await restic(['cat', 'config', '--no-lock'], { signal }).catch(async (error: unknown) => {
    if (!toMusterError(error).details?.includes('unable to open config file')) throw error;
    if (mustExist) throw missingRepository(repository);
    await restic(['init'], { signal });
  });
  // restic removes a lock that has the local host name and a free pid. Every job has pid 2, which this
  // one leaves free. Other machines may use any but a managed repository, so their locks must expire.
  const unlock = `(:); exec restic --no-cache --quiet unlock ${kind === 'managed' ? '--remove-all' : ''}`;
  await restic(
    [],
    { signal },
    { command: ['sh', '-c', unlock], program: 'restic', mounts: ['--as-pid-1'] },
  );
}
