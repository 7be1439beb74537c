/** Runs the jobs on restic repositories, through the steps of restic.sh. See README.md. */
import { hash } from 'node:crypto';
import { fstatSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { type HostNetworkRule, hostNetworkRefusal } from '../../domain/runtimes/network-mode.ts';
import { hasReason, MusterError, succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { mountOf, readMounts } from '../../lib/linux/mount-table.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { isConfined } from '../mounts/share-identity.ts';
import type { VolumeCopies } from './copies.ts';
import { watchFreeSpace } from './free-space.ts';
import type { JobMeter } from './job-meter.ts';
import { type JobStreams, runSandboxed, type SandboxedCommand } from './job-sandbox.ts';
import {
  mayCreateRepository,
  missingRepository,
  type Repository,
  type ResticJob,
  snapshotPaths,
} from './model/jobs.ts';
import { workspacePrefix } from './model/patterns.ts';
import {
  parseRetry,
  parseStatus,
  ResticErrors,
  reports,
  tolerated,
} from './model/restic-output.ts';
import { parseSftp } from './model/sftp.ts';
import resticScript from './restic.sh' with { type: 'text' };
import { cachePrefix, filesDirectory, type VolumeDirectories } from './volumes.ts';

interface Deps {
  readonly volumes: VolumeDirectories;
  readonly copies: VolumeCopies;
  readonly clock: Clock;
  readonly hostNetwork: HostNetworkRule;
}

type Job<Action> = Extract<ResticJob, { action: Action }>;
/** Runs a step of restic.sh. */
type Step = (
  args: readonly string[],
  streams: JobStreams,
  options?: Partial<SandboxedCommand>,
) => Promise<void>;

interface Run {
  readonly step: Step;
  readonly streams: JobStreams;
  readonly place: string;
  readonly identity: ShareIdentity | undefined;
}

/** The directory of managed repositories, next to the volumes. No volume can have this name. */
const repositoriesDirectory = '.backups';
const isLocal = ({ kind }: Repository) => kind === 'directory' || kind === 'managed';
const isWriting = (job: ResticJob) =>
  job.action === 'serve' ? job.is_writable : ['prepare', 'backup', 'forget'].includes(job.action);
const addsData = (job: ResticJob) =>
  job.action === 'serve' ? job.is_writable : job.action === 'backup' && job.data !== undefined;
const inData = (path: string) => `${snapshotPaths.directory}/${path}`;

export class ResticJobs {
  readonly #deps: Deps;
  /** The locations of the repositories that a job is writing to. */
  readonly #written = new Set<string>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  async measureManaged({ output, signal }: JobStreams): Promise<void> {
    const path = join(this.#deps.volumes.path, repositoriesDirectory);
    if (!Directory.exists(path)) return;
    await runSandboxed(
      {
        command: ['du', '-k', '-d1', '/repositories'],
        mounts: ['--ro-bind', path, '/repositories'],
        tolerated: { status: 1, lines: /No such file/ },
      },
      { output, signal },
    );
  }

  async removeManaged(location: string): Promise<void> {
    const { volumes } = this.#deps;
    using _ = await volumes.lock([this.#hostName(location)]);
    using all = Directory.find(join(volumes.path, repositoriesDirectory));
    await all?.removeTreeSafely(location);
  }

  async run(
    job: ResticJob,
    streams: JobStreams,
    place: string,
    identity: ShareIdentity | undefined,
  ): Promise<void> {
    const { location } = job.repository;
    await using held = new AsyncDisposableStack();
    // A list precedes every restore, so it clears the uploads of an interrupted peer.
    const hasTurn = isWriting(job) || (job.action === 'snapshots' && !this.#written.has(location));
    // The jobs that lock a repository take turns, so any lock of this node is that of an interrupted job.
    if (hasTurn) held.use(await this.#deps.volumes.lock([this.#hostName(location)]));
    if (isWriting(job)) {
      this.#written.add(location);
      held.defer(() => void this.#written.delete(location));
    }
    const step = explained(await this.#open(job, place, identity, held), streams.meter);
    if (hasTurn && isLocal(job.repository))
      await step([isWriting(job) ? 'verify-uploads' : 'verify-metadata'], {
        signal: streams.signal,
      });
    const run = { step, streams, place, identity };
    if (job.repository.kind !== 'managed' || !addsData(job)) return await this.#run(job, run);
    // This repository shares its disk with volumes and the node's own state.
    using directory = Directory.open(join(this.#deps.volumes.path, repositoriesDirectory));
    using full = watchFreeSpace(directory, this.#deps.clock, fullRepository());
    const signal = AbortSignal.any([streams.signal, full.signal]);
    await this.#run(job, { ...run, streams: { ...streams, signal } }).finally(() =>
      full.signal.throwIfAborted(),
    );
  }

  async #run(job: ResticJob, run: Run): Promise<void> {
    const {
      step,
      streams: { output, signal },
    } = run;
    const read = (...args: readonly string[]) =>
      step(['run', '--no-lock', ...args], { output, signal });
    switch (job.action) {
      case 'prepare':
        await prepare(job.repository, run);
        return await output?.(Buffer.from(this.#hostName(job.repository.location)));
      case 'repository-disk': {
        const { kind, location } = job.repository;
        const path = join(this.#deps.volumes.path, repositoriesDirectory);
        using managed = kind === 'managed' ? Directory.open(path) : undefined;
        const mount = mountOf(readMounts(), managed?.realPath() ?? location);
        return await output?.(Buffer.from(mount?.device ?? ''));
      }
      case 'serve':
        return await serve(job, run);
      case 'backup':
        return await this.#backUp(job, run);
      case 'fetch':
        return await this.#fetch(job, run);
      case 'forget':
        try {
          return await step(['forget', ...job.snapshots], { signal });
        } finally {
          if (isLocal(job.repository)) await step(['reserve'], { signal });
        }
      case 'check':
        return await check(job, run);
      case 'verify':
        return await step(['verify', job.snapshot, inData(job.path)], { signal });
      case 'snapshots':
        return await read('snapshots', '--json', ...(job.name ? [`--tag=muster=${job.name}`] : []));
      case 'dump':
        return await read('dump', job.snapshot, snapshotPaths.manifest);
      case 'list-files':
        return await read('ls', '--json', '--recursive', job.snapshot, inData(job.path));
    }
  }

  async #backUp(job: Job<'backup'>, { step, streams, place, identity }: Run): Promise<void> {
    const { input, signal } = streams;
    const options = [
      ...job.tags.map((tag) => `--tag=${tag}`),
      `--host=${job.host}`,
      // The sandbox has no time zone.
      `--time=${new Date(job.at).toISOString().replace('T', ' ').slice(0, -1)}`,
      job.parent ? `--parent=${job.parent}` : '--force',
    ];
    if (job.data === undefined) {
      const stdin = ['--stdin', '--stdin-filename', snapshotPaths.manifest];
      return await step(['run', 'backup', ...options, ...stdin], { input, signal });
    }
    const { mounts, inodes } = await this.#deps.copies.mountData(
      job.data,
      place,
      streams,
      identity?.gid,
    );
    for (const pattern of [`${workspacePrefix}*`, ...(job.data.filter?.excluded.map(inData) ?? [])])
      options.push(`--exclude=${pattern}`);
    await step(
      ['backup', ...[...inodes].flat(), '--', ...options, snapshotPaths.directory],
      withStatus(streams),
      {
        mounts,
        confinedTo: undefined,
        endsBeforeInput: true,
        tolerated: tolerated.backup,
      },
    );
  }

  #fetch(job: Job<'fetch'>, { step, streams, place }: Run): Promise<void> {
    const filters = job.patterns.map((pattern) => `--${job.filter}=${inData(pattern)}`);
    if (process.getuid?.() !== 0)
      streams.warn?.('the node does not run as root, so its user owns all files');
    const name = job.target ? 'fetch-directly' : 'fetch';
    return this.#deps.copies.fill(job, place, streams.signal, (mounts, signal) =>
      step([name, job.snapshot, ...filters], withStatus({ ...streams, signal }), {
        mounts: [...mounts, '--dir', '/dev', '--symlink', '/tmp/null', '/dev/null'],
        confinedTo: undefined,
        setsOwners: true,
        endsBeforeInput: true,
        tolerated: tolerated.restore,
      }),
    );
  }

  /** Identifies this node in the locks of a repository, also after a reboot. */
  #hostName(location: string): string {
    using attempts = Directory.open(dirname(this.#deps.volumes.path));
    const { ino, birthtimeMs } = fstatSync(attempts.fd);
    return hash('sha1', [hostname(), ino, birthtimeMs, location].join());
  }

  async #open(
    job: ResticJob,
    place: string,
    identity: ShareIdentity | undefined,
    held: AsyncDisposableStack,
  ): Promise<Step> {
    const { volumes, hostNetwork } = this.#deps;
    const { repository } = job;
    const { kind, location, password } = repository;
    const hasNetwork = !isLocal(repository) && kind !== 'peer';
    // The controller has checked the account's permission, which leaves the machine owner's setting.
    const details = hasNetwork ? hostNetworkRefusal(hostNetwork, true) : null;
    if (details !== null)
      throw new MusterError('PERMISSION_DENIED', `this node cannot reach ${kind}:${location}`, {
        details,
      });
    const local = isLocal(repository)
      ? await this.#mountRepository(job, place, identity)
      : undefined;
    const mounts = [...(local?.mounts ?? [])];
    const env = { ...environmentOf(repository), RESTIC_PASSWORD: password, RESTIC_CACHE_DIR: '' };
    if (kind === 'sftp') mounts.push('--symlink', '/tmp/passwd', '/etc/passwd');
    // The node evicts the cache like any other, and only the holders of one password share it.
    if (!local || (job.action === 'backup' && job.data)) {
      const key = hash('sha256', [this.#hostName(location), password, local?.user?.uid].join());
      const name = `${cachePrefix}restic-${key.slice(0, 16)}.0`;
      using _ = await volumes.lock([name]);
      volumes.adopt([name], basename(place));
      held.defer(() => volumes.close([name], place));
      mounts.push(
        '--bind',
        await volumes.openForRestic(join(name, filesDirectory), local?.user?.uid),
        '/cache',
      );
      env.RESTIC_CACHE_DIR = '/cache';
    }
    return (args, streams, options = {}) =>
      runSandboxed(
        {
          command: ['sh', '-c', resticScript, 'sh', ...args],
          program: 'restic',
          // The lock of a peer has the name of the repository's node, which can therefore remove it.
          hostName: kind === 'peer' ? location : this.#hostName(location),
          env,
          hasNetwork,
          user: local?.user,
          // restic needs capabilities only for the data that it saves or restores.
          confinedTo: identity && isConfined(identity) ? identity : undefined,
          ...options,
          mounts: [...mounts, ...(options.mounts ?? [])],
        },
        streams,
      );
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
    const bind = isWriting(job) || job.action === 'snapshots' ? '--bind' : '--ro-bind';
    if (kind === 'managed') {
      if (!/^\w[\w.-]*$/.test(location))
        throw new MusterError('INVALID_ARGUMENT', 'invalid repository name');
      if (
        !mayCreateRepository(job) &&
        !Directory.exists(join(volumes.path, repositoriesDirectory, location))
      )
        throw new MusterError('NOT_FOUND', `the node has no repository ${location}`, {
          reason: { code: 'repository_missing' },
          details: 'see muster volumes repositories',
        });
      const path = await volumes.openForRestic(join(repositoriesDirectory, location));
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
export const repositoryPlace = (place: string) => `${place}-repository`;

/** A wrong key or address fails every attempt, and the user is waiting for the result. */
const openAttemptsMax = 3;

/**
 * Gives the errors of a step their reason, reports and limits restic's own retries, and deletes a cache
 * that a power cut has left unreadable.
 */
function explained(step: Step, meter: JobMeter | undefined): Step {
  return async (args, streams, options) => {
    const errors = new ResticErrors();
    const unopened = new AbortController();
    let openAttempts = 0;
    const warn = (line: string) => {
      errors.read(line);
      const retry = parseRetry(line);
      if (retry) meter?.noteRetry(retry.cause);
      if (retry?.isOpening && ++openAttempts === openAttemptsMax)
        unopened.abort(
          new MusterError('CONFLICT', 'restic cannot open the repository', {
            details: retry.cause,
          }),
        );
      if (!reports('brokenCache', line)) streams.warn?.(line);
    };
    try {
      const signal = AbortSignal.any([streams.signal, unopened.signal]);
      await step(args, { ...streams, warn, signal }, options);
    } catch (error) {
      throw errors.explain(unopened.signal.reason ?? error);
    } finally {
      if (errors.has('brokenCache'))
        await succeeds(step(['clear-cache'], { signal: streams.signal }));
    }
  };
}

const withStatus = (streams: JobStreams): JobStreams => ({
  ...streams,
  status: (line) => streams.meter?.readRestic(parseStatus(line)),
});

function environmentOf(repository: Repository): Readonly<Record<string, string>> {
  const { kind, location, login = '' } = repository;
  const invalid = () =>
    new MusterError('INVALID_ARGUMENT', `invalid repository ${kind}:${location}`);
  switch (kind) {
    case 'directory':
    case 'managed':
      return { RESTIC_REPOSITORY: '/repository' };
    case 'peer':
      return { RESTIC_REPOSITORY: 'rclone:peer' };
    case 's3':
      return {
        RESTIC_REPOSITORY: `s3:${location}`,
        AWS_ACCESS_KEY_ID: repository.access_key_id ?? '',
        AWS_SECRET_ACCESS_KEY: repository.secret_access_key ?? '',
        AWS_DEFAULT_REGION: repository.region ?? '',
      };
    case 'rest': {
      const url = URL.parse(location);
      // restic hides the password in its messages only if it can parse the URL.
      if (url === null || /%(?![\da-f]{2})/i.test(location)) throw invalid();
      const [user = '', password = ''] = login.trim().split(/:(.*)/s);
      url.username = encodeURIComponent(user);
      url.password = encodeURIComponent(password);
      return { RESTIC_REPOSITORY: `rest:${url.href}` };
    }
    case 'sftp': {
      const server = parseSftp(location);
      if (server === undefined) throw invalid();
      return {
        RESTIC_REPOSITORY: `sftp:${location}`,
        SSH_SERVER: `HostName ${server.host}\nPort ${server.port}\nUser ${server.user}`,
        SSH_KEY: login,
        SSH_HOST_KEY: repository.host_key ?? '',
      };
    }
  }
}

async function prepare(repository: Repository, { step, streams: { signal } }: Run): Promise<void> {
  // Other machines may use any but a managed repository, so their locks must expire.
  const unlock = ['unlock', ...(repository.kind === 'managed' ? ['--remove-all'] : [])];
  await step(unlock, { signal }, { mounts: ['--as-pid-1'] }).catch(async (error: unknown) => {
    if (!hasReason(error, 'repository_missing')) throw error;
    if (repository.must_exist) throw missingRepository(repository);
    await step(['run', 'init'], { signal });
  });
  if (isLocal(repository)) await step(['reserve'], { signal });
}

/** An interruption of the connection can look like damage, so only a second failure counts as that. */
async function check({ subset }: Job<'check'>, { step, streams: { output, signal } }: Run) {
  const attempt = () =>
    step(['check', ...(subset ? [`--read-data-subset=${subset}`] : [])], { output, signal });
  await attempt().catch((error: unknown) => {
    if (!hasReason(error, 'repository_damaged')) throw error;
    return attempt();
  });
}

const fullRepository = () =>
  new MusterError('CONFLICT', 'the disk of the repository is full', {
    reason: { code: 'repository_full' },
    details: 'free space there, or shorten the retention with the --keep options',
  });

/** The peer would see a full disk only as an HTTP error, and would retry for minutes. */
async function serve(job: Job<'serve'>, { step, streams: { input, output, signal } }: Run) {
  const full = new AbortController();
  const warn = (line: string) => {
    if (reports('full', line)) full.abort(fullRepository());
  };
  await step(
    ['serve', job.is_writable ? 'write' : 'read'],
    { input, output, warn, signal: AbortSignal.any([signal, full.signal]) },
    { program: 'rclone', endsBeforeInput: true },
  ).finally(() => full.signal.throwIfAborted());
}
