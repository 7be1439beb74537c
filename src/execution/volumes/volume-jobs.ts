/** Measures, exports, imports and backs up the volumes of this node. */

import { hash, randomUUID } from 'node:crypto';
import { fstatSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { type HostNetworkRule, hostNetworkRefusal } from '../../domain/runtimes/network-mode.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import type { VolumeJobs, WorkerDriver } from '../ports.ts';
import { VolumeCopies } from './copies.ts';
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
  snapshotPaths,
  type VolumeJob,
} from './model/jobs.ts';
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
const tarOptions = [
  '--numeric-owner',
  '--acls',
  '--xattrs',
  '--xattrs-include=*',
  '--xattrs-exclude=security.selinux',
];
/** The messages of tar and restic about files that a workload changes while they are read. */
const changedFile =
  /(changed as|removed before) we read it$|File shrank by|socket ignored$|\/volume\/.*no such file or directory$|^Warning: /;
/** Their messages about devices, which no job may create, and about metadata that the node cannot store. */
const omittedFile =
  /^ignoring error for [^:]*: operation not permitted$|Cannot acl_|(mknod|xattr|lchown|acl_).*(not permitted|not supported|invalid argument)$|lost their holes$|^tar: Exiting|^Fatal: There were/i;
const summaryLine = /^(tar: Exiting|Fatal: There were|Warning: |$)/;
const warningsMax = 20;
/**
 * The two blocks of zeros that end a tar archive. tar itself accepts an archive that is cut off between
 * files.
 */
const tarEndBytes = 1024;

export class SandboxedVolumeJobs implements VolumeJobs {
  readonly #deps: VolumeJobsDeps;
  readonly #copies: VolumeCopies;
  #running = 0;

  constructor(deps: VolumeJobsDeps) {
    this.#deps = deps;
    this.#copies = new VolumeCopies(deps);
  }

  async run(job: VolumeJob, input: Readable, share?: string): Promise<Readable> {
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
    const output = async (chunk: Buffer) => {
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
    void this.#runCounted(job, { input, output, warn, signal: ended.signal }, share)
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

  async #runCounted(job: VolumeJob, streams: JobStreams, share: string | undefined): Promise<void> {
    if (this.#running >= driverLimits.volumeJobsMax)
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many volume operations on the node');
    // The name of the job among the users of a volume. It is also the key of its mount stage.
    const place = join(this.#deps.volumes.path, `job-${randomUUID()}`);
    this.#running += 1;
    try {
      await this.#run(job, streams, place, share);
    } finally {
      this.#running -= 1;
      await this.#deps.volumes.close('name' in job ? [job.name] : [], place);
    }
  }

  async #run(job: VolumeJob, streams: JobStreams, place: string, share: string | undefined) {
    const { volumes, driver } = this.#deps;
    const reading = { ...streams, input: undefined };
    if ('id' in job) return await this.#copies.run(job, streams, place);
    switch (job.action) {
      case 'source-versions':
        try {
          return await this.#copies.reportVersions(job, streams, place);
        } finally {
          await volumes.close(job.names, place);
        }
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
      case 'export': {
        const mounts = await this.#read(job, place, job.must_be_idle, streams);
        return await pack(mounts, !job.must_be_idle, reading);
      }
      case 'import':
        return await this.#import(job, streams, place);
      case 'exec': {
        const key = { taskId: job.task_id, attempt: job.attempt };
        const timeoutMs = driverLimits.preBackupCommandMsMax;
        const details = await driver.check(key, ['sh', '-c', job.command], timeoutMs);
        if (details === null) return;
        throw new MusterError('CONFLICT', 'the pre-backup command failed', { details });
      }
      default:
        return await this.#runRestic(job, streams, place, share);
    }
  }

  async #runRestic(
    job: ResticJob,
    streams: JobStreams,
    place: string,
    share: string | undefined,
  ): Promise<void> {
    // The jobs that lock a repository take turns, so any lock of this node is that of an interrupted job.
    using _ = await this.#deps.volumes.lock('host' in job ? [this.#hostName(job)] : []);
    const restic = await this.#openRepository(job, place, share);
    const { input, output, warn, signal } = streams;
    if (job.action === 'dump') {
      if (!job.is_archive) return await this.#restore(job, restic, streams, place);
      return await restic(['dump', '--no-lock', job.snapshot, snapshotPaths.archive], {
        output,
        signal,
      });
    }
    const tag = ['--tag', `volume=${job.name}`];
    if (job.action === 'snapshots')
      return await restic(['snapshots', '--no-lock', '--json', ...tag], { output, signal });
    const own = [...tag, '--host', job.host];
    if (job.action === 'forget') {
      const policy = ['--group-by', '', '--keep-last', String(job.keep), '--prune'];
      return await restic(['forget', ...own, ...policy], { signal });
    }
    await restic(['cat', 'config', '--no-lock'], { signal }).catch(async (error: unknown) => {
      if (!toMusterError(error).details?.includes('unable to open config file')) throw error;
      await restic(['init'], { signal });
    });
    // restic removes a lock that has the local host name and a free pid. Every job has pid 2, which this
    // one leaves free. Other machines may use any but a managed repository, so their locks must expire.
    const unlock = `(:); exec restic --no-cache --quiet unlock ${job.repository.kind === 'managed' ? '--remove-all' : ''}`;
    await restic(
      [],
      { signal },
      { command: ['sh', '-c', unlock], program: 'restic', mounts: ['--as-pid-1'] },
    );
    if (job.has_input) {
      const stdin = ['--stdin', '--stdin-filename', snapshotPaths.archive];
      return await restic(['backup', ...own, ...stdin], { input, signal });
    }
    const mounts = await this.#read(job, place, false, streams);
    const tolerated = { status: 3, lines: changedFile };
    await restic(
      ['backup', ...own, snapshotPaths.directory],
      { warn, signal },
      { mounts, tolerated },
    );
    // restic skips sockets without a message.
    const sockets = 'find /volume -type s 2>/dev/null | sed "s/$/: socket ignored/" >&2';
    await runSandboxed({ command: ['sh', '-c', sockets], mounts }, { warn, signal });
  }

  /** `restic dump` loses hard links and pipes, so a snapshot for another node passes through a cache. */
  async #restore(
    { snapshot, into }: Job<'dump'>,
    restic: Restic,
    { output, warn, signal }: JobStreams,
    place: string,
  ) {
    const { volumes } = this.#deps;
    const name = into ?? `_${basename(place)}.0`;
    const command = ['sh', '-c', restoreScript, 'sh', snapshot] as const;
    const options = {
      command,
      program: 'restic',
      setsOwners: true,
      tolerated: { status: 1, lines: omittedFile },
    };
    try {
      await volumes.replace(name, place, (path) =>
        restic([], { warn, signal }, { ...options, mounts: ['--bind', path, '/restore/volume'] }),
      );
      if (!into)
        await pack(await this.#read({ name }, place, false, { signal }), false, { output, signal });
    } finally {
      await volumes.close([name], place);
      if (!into) await volumes.remove(name);
    }
  }

  /** Registers the job as a user of the volume, and returns the options that mount it read-only. */
  async #read(
    { name, copy }: { name: string; copy?: string },
    place: string,
    mustBeIdle: boolean,
    { warn, signal }: JobStreams,
  ) {
    const { volumes } = this.#deps;
    {
      using _ = await volumes.lock([name]);
      if (mustBeIdle) volumes.assertIdle(name);
      await volumes.openForReading(name, place);
    }
    if (copy === undefined) await warnOfTrustedXattrs(volumes.filesOf(name), { warn, signal });
    const source =
      copy === undefined ? volumes.filesOf(name) : this.#copies.stagedFiles(copy, name);
    return ['--ro-bind', source, snapshotPaths.directory];
  }

  async #import(
    { name, is_snapshot: isSnapshot }: Job<'import'>,
    streams: JobStreams,
    place: string,
  ) {
    const { input = [], warn, signal } = streams;
    let tail = Buffer.alloc(0);
    async function* checked() {
      for await (const chunk of input) {
        tail = Buffer.concat([tail, chunk.subarray(-tarEndBytes)]).subarray(-tarEndBytes);
        yield chunk;
      }
      if (!tail.equals(Buffer.alloc(tarEndBytes)))
        throw new MusterError('INVALID_ARGUMENT', 'the input is not a complete tar archive');
    }
    const rename = isSnapshot ? ['--transform', 's,^/\\?volume,.,S'] : [];
    const owners = process.getuid?.() === 0 ? ['--same-owner'] : [];
    if (owners.length === 0) warn?.('the node does not run as root, so its user owns all files');
    const options = [
      ...tarOptions,
      ...owners,
      '--same-permissions',
      '--warning=no-timestamp',
      ...rename,
    ];
    const command = ['tar', '--extract', ...options, '-C', snapshotPaths.directory] as const;
    await this.#deps.volumes.replace(name, place, (directory) => {
      const mounts = ['--bind', directory, snapshotPaths.directory];
      const job = {
        command,
        mounts,
        setsOwners: true,
        tolerated: { status: 2, lines: omittedFile },
      };
      return runSandboxed(job, { input: checked(), warn, signal });
    });
  }

  /** Identifies this node in the locks of a repository, also after a reboot. */
  #hostName({ repository }: ResticJob): string {
    using attempts = Directory.open(dirname(this.#deps.volumes.path));
    const { ino, birthtimeMs } = fstatSync(attempts.fd);
    return hash('sha1', [hostname(), ino, birthtimeMs, repository.location].join());
  }

  /** Returns a function that runs restic on the repository. */
  async #openRepository(job: ResticJob, place: string, share: string | undefined): Promise<Restic> {
    const { kind, location, password } = job.repository;
    const { access_key_id: id = '', secret_access_key: key = '', region = '' } = job.repository;
    // Check the owner's host network setting as for an operator, because the controller requires that
    // role for S3.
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
        : await this.#mountRepository(job, place, share);
    return (args, streams, { mounts = [], ...options } = {}) => {
      const command = ['restic', '--no-cache', '--quiet', ...args] as const;
      return runSandboxed(
        {
          ...access,
          command,
          env,
          hostName: this.#hostName(job),
          ...options,
          mounts: [...access.mounts, ...mounts],
        },
        streams,
      );
    };
  }

  /**
   * Mounts a repository for restic, which runs as the owner of the shared directory, as a file server
   * requires.
   */
  async #mountRepository(
    { action, repository: { kind, location } }: ResticJob,
    place: string,
    share: string | undefined,
  ): Promise<Pick<SandboxedCommand, 'mounts' | 'user'>> {
    const { volumes } = this.#deps;
    // A hostile snapshot must not be able to put a setuid file into the repository.
    const bind = action === 'dump' ? '--ro-bind' : '--bind';
    if (kind === 'managed') {
      if (!/^\w[\w.-]*$/.test(location))
        throw new MusterError('INVALID_ARGUMENT', 'invalid repository name');
      const path = await volumes.openRepository(join(repositoriesDirectory, location));
      return { mounts: [bind, path, '/repository'] };
    }
    if (share === undefined) throw new MusterError('INVALID_ARGUMENT', `${location} is not shared`);
    using source = await openSharedPath(location, { share, create: action === 'backup' });
    if (process.getuid?.() !== 0) {
      volumes.claims.add(basename(place), { writable: [], resolved: [location] });
      return { mounts: [bind, location, '/repository'] };
    }
    using root = Directory.open('/');
    using top = root.openDirectory(share.slice(1));
    const staged = MountStage.create(place, 0).add({ fd: source.fd, isReadOnly: false });
    return { mounts: [bind, staged, '/repository'], user: fstatSync(top.fd) };
  }
}

/** Outputs the mounted volume as a tar archive. */
function pack(mounts: readonly string[], mayChange: boolean, streams: JobStreams): Promise<void> {
  const command = ['tar', '-cS', ...tarOptions, '-C', snapshotPaths.directory, '.'] as const;
  const tolerance = mayChange && { tolerated: { status: 1, lines: changedFile } };
  return runSandboxed({ command, mounts, ...tolerance }, streams);
}
