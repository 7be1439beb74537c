/** The jobs that a node runs on the files of its volumes, and the format of their output. */

import { ShareIdentity, ShareUser } from '../../../domain/nodes/share-identity.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { optional, type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { DataVersions } from './data-versions.ts';

const closed = { additionalProperties: false } as const;
const Name = Type.String({ maxLength: 256, pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$' });
const Text = Type.String({ maxLength: 32 << 10, pattern: '^[^\\u0000]*$' });

/** A restic repository. */
const Repository = Type.Object(
  {
    /**
     * `directory` is on the host, and `managed` is in the node's data directory. A `peer` is the job `serve`
     * of another node, behind the input and output of this job.
     */
    kind: Type.Enum(['directory', 'managed', 'peer', 's3', 'rest', 'sftp']),
    /** A host path, the name of a managed repository, a URL, or the output of the peer's `prepare`. */
    location: Text,
    password: Text,
    ...optional({ access_key_id: Text, secret_access_key: Text, region: Text }),
    /** `USER:PASSWORD` for a REST server, or a private key for SFTP. */
    login: Type.Optional(Text),
    host_key: Type.Optional(Text),
    /** An admin has chosen the directory, so it need not be in a writable share. */
    is_approved: Type.Optional(Type.Boolean()),
    /** The account that has chosen the directory. */
    user: Type.Optional(ShareUser),
    /** A backup creates neither the directory nor the repository. */
    must_exist: Type.Optional(Type.Boolean()),
  },
  closed,
);
export type Repository = Static<typeof Repository>;

export function mayCreateRepository(job: ResticJob): boolean {
  return job.action === 'prepare' && !job.repository.must_exist;
}

export function missingRepository({ location, must_exist }: Repository): MusterError {
  return new MusterError('INVALID_ARGUMENT', `there is no repository in ${location}`, {
    reason: { code: 'repository_missing' },
    details: `mount its disk${must_exist ? '' : `, or name the node that has it: NODE:${location}`}`,
  });
}

const jobOf = <Action extends string, Fields extends Parameters<typeof Type.Object>[0]>(
  name: Action,
  fields: Fields,
) => Type.Object({ action: Type.Literal(name), ...fields }, closed);

const Names = Type.Unsafe<readonly string[]>(Type.Array(Name, { maxItems: 1000 }));

const listOf = <Item extends TSchema>(item: Item) =>
  Type.Unsafe<readonly Static<Item>[]>(Type.Array(item, { maxItems: 1000 }));

/** The rights of the work that mounts a host path. Only `withResolvedPaths` decides `identity`. */
const rights = optional({ user: ShareUser, identity: ShareIdentity });

/** A host path that is copied as the part `name`. It is in a writable share, or confirmed for `project`. */
const CopiedPath = Type.Object(
  {
    name: Name,
    source: Text,
    ...rights,
    ...optional({ project: Name, is_read_only: Type.Boolean() }),
  },
  closed,
);
export type CopiedPath = Static<typeof CopiedPath>;
const Paths = listOf(CopiedPath);

/** The paths that a backup does not stage. Each begins with the name of its part. */
const Filter = Type.Object(
  {
    /** See patterns.ts. */
    excluded: listOf(Text),
    /** These are read in place. */
    live: listOf(Text),
  },
  closed,
);

/** The parts of the copy `id` on its source. Those in `live` are read in place, and have no stage. */
const CopiedData = Type.Object(
  {
    id: Name,
    names: Names,
    paths: Paths,
    live: Names,
    /** Set for a backup, which also stages each part on its own file system. */
    filter: Type.Optional(Filter),
  },
  closed,
);
export type CopiedData = Static<typeof CopiedData>;

export const partNamesOf = ({ names, paths }: Pick<CopiedData, 'names' | 'paths'>): string[] => [
  ...names,
  ...paths.map(({ name }) => name),
];

/** What a target receives. A move uses only `subpaths`. */
const scope = optional({
  /** Unless the target is missing, only these relative paths in it are written. */
  subpaths: listOf(Text),
  /** The patterns of the present files that stay. */
  kept: listOf(Text),
  /** The part is fetched after the phase `clear`, which may `delete` its present files. */
  in_place: Type.Enum(['delete', 'wait']),
  /** The set-aside volume whose files replace the part. */
  from: Name,
});

/** A volume that receives `part`. Its present files become the volume `aside`. */
const VolumeTarget = Type.Object({ part: Name, name: Name, aside: Name, ...scope }, closed);
export type VolumeTarget = Static<typeof VolumeTarget>;

/** Like `VolumeTarget`, for a host path. */
const PathTarget = Type.Object(
  {
    part: Name,
    source: Text,
    aside: Name,
    is_file: Type.Boolean(),
    ...scope,
    ...rights,
    ...optional({
      project: Name,
      /** The path is written only if it is missing. */
      is_read_only: Type.Boolean(),
      /** The files keep their owners even in a share, because an admin's container writes to it. */
      keeps_owners: Type.Boolean(),
      /** The path is not set aside if it still has this fingerprint. */
      fingerprint: Name,
      /** With `in_place`, restic writes to the path itself; see direct-restore.ts. */
      is_direct: Type.Boolean(),
      /** With `in_place`, the id of the snapshot that will be fetched. */
      snapshot: Name,
    }),
  },
  closed,
);
export type PathTarget = Static<typeof PathTarget>;

/** The paths of the two snapshots of a backup. `directory` has one directory per part. */
export const snapshotPaths = { directory: '/data', manifest: '/manifest' } as const;

const ByteCount = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

const DiskSpace = Type.Object({
  /** Identifies a file system. */
  disk: Text,
  /** Whether it supports snapshots, which keep the space of deleted files. */
  can_snapshot: Type.Boolean(),
  /** What a job may write there. Negative if less than the reserve is free. */
  free_bytes: Type.Integer(),
});
export type DiskSpace = Static<typeof DiskSpace>;

/** A part, and the disk of its workspace. */
const PartFacts = Type.Object({
  name: Name,
  /** The disk space of the measured files. */
  bytes: ByteCount,
  /** The part of `bytes` that deleting those files would not free, because they have other hard links. */
  linked_bytes: ByteCount,
  is_file: Type.Boolean(),
  /** Also true if the part is missing. */
  is_empty: Type.Boolean(),
  /** Whether the measured paths contain anything but directories. */
  has_files: Type.Optional(Type.Boolean()),
  /** The measured paths in the part that are themselves files. */
  files: Type.Optional(listOf(Text)),
  /** The part is a measured single file, and a SQLite database with a write-ahead log. */
  is_wal_database: Type.Optional(Type.Boolean()),
  /** A replica has mounted an earlier directory, which the path of this part no longer leads to. */
  is_replaced: Type.Optional(Type.Boolean()),
  /** The directory that would have its workspace. Empty for the node's data directory. */
  workspace: Text,
  ...DiskSpace.properties,
  /** How a restore would move files from the workspace into the part. */
  method: Type.Enum(['rename', 'copy', 'copy between disks']),
  /** The part's own disk, if restic may write to the part directly. */
  direct: Type.Optional(DiskSpace),
});
export type PartFacts = Static<typeof PartFacts>;
export const Survey = listOf(PartFacts);

/** A line of JSON in the output of `snapshot`. */
export const SnapshotReport = Type.Object(
  optional({
    /** The attempts that are about to be frozen. */
    pausing: Names,
    /** `files` are the paths that are no directories. `at` is the end of the pause on the node's clock. */
    taken: Type.Object({
      files: Names,
      at: Type.Number({ minimum: 0 }),
      pause_ms: Type.Integer({ minimum: 0, maximum: 2 ** 31 }),
    }),
  }),
);
export type SnapshotReport = Static<typeof SnapshotReport>;

export const snapshotOccasions = ['update', 'repair'] as const;
export const SnapshotOccasion = Type.Enum([...snapshotOccasions], {
  description:
    'the change that followed: the `update` of a working version, or a `repair`, which is a rollback, a restore or a retry',
});
export type SnapshotOccasion = Static<typeof SnapshotOccasion>;

export const VolumeJob = Type.Union([
  /** Updates the stage of the copy `id` to the state of volumes and paths at one instant. */
  jobOf('snapshot', {
    ...CopiedData.properties,
    must_be_idle: Type.Boolean(),
    pause_ms_max: Type.Integer({ minimum: 1, maximum: driverLimits.copyPauseMsMax }),
  }),
  /** Sends the data to `receive`: first the blocks of the files changed since a time, and then the rest. */
  jobOf('send', {
    ...CopiedData.properties,
    changed_since: Type.Optional(Type.Number({ minimum: 0 })),
  }),
  /**
   * The last of the two transfers completes a generation, and stores `versions` with it. A copy without
   * versions is temporary, and has only one generation.
   */
  jobOf('receive', {
    id: Name,
    is_last: Type.Boolean(),
    /** Also create the older generation, so that the next round writes only its changes. */
    prepares_next: Type.Optional(Type.Boolean()),
    versions: Type.Optional(DataVersions),
  }),
  /** Outputs a line `PART HASH` for each path. */
  jobOf('fingerprint', { id: Name, paths: Paths }),
  /** Outputs the `DataVersions` of the newest generation. */
  jobOf('copied-versions', { id: Name }),
  /** Turns a part of the newest generation, or a duplicate of one path in it, into the volume `to`. */
  jobOf('set-aside', { id: Name, part: Name, to: Name, duplicate: Type.Optional(Text) }),
  /**
   * Puts the newest generation into use. `check` and `prepare` change no target, and only `check` allows
   * writers. `apply` can be repeated, and outputs the name of each volume that it has set aside.
   */
  jobOf('activate', {
    id: Name,
    phase: Type.Enum(['check', 'prepare', 'apply']),
    volumes: listOf(VolumeTarget),
    targets: listOf(PathTarget),
  }),
  /** Like `activate`, for parts from `fetch`. restoration.ts describes the phases. */
  jobOf('restore', {
    id: Name,
    phase: Type.Enum(['locate', 'check', 'prepare', 'clear', 'apply']),
    volumes: listOf(VolumeTarget),
    targets: listOf(PathTarget),
  }),
  jobOf('discard', { id: Name }),
  /** Outputs the `DataVersions` of volumes and paths, in order. Fails with NOT_FOUND if one is missing. */
  jobOf('source-versions', {
    names: Names,
    paths: Paths,
    /** Increases the generations, if the sources continue `from`. The `renewed` parts get new identities. */
    advance: Type.Optional(Type.Object({ from: DataVersions, renewed: Names }, closed)),
  }),
  /** Outputs a `Survey`. The paths `measured` and the patterns `omitted` begin with the name of a part. */
  jobOf('survey', {
    names: Names,
    paths: Paths,
    measured: listOf(Text),
    omitted: listOf(Text),
    may_be_missing: Type.Boolean(),
  }),
  /** Renames an idle volume. Fails with NOT_FOUND if neither name exists. */
  jobOf('rename', { name: Name, to: Name }),
  /** Outputs the lines of `du -k`. */
  jobOf('measure', { names: Names }),
  /** Outputs `empty` if the volume exists and contains nothing. */
  jobOf('test-empty', { name: Name }),
  /** Outputs a tar archive of the volume, or of its files in the stage of `copy`. */
  jobOf('export', { name: Name, copy: Type.Optional(Name) }),
  /** Replaces the volume's files with the tar archive in the input. */
  jobOf('import', { name: Name }),
  /** Outputs the lines of `du -k` for the managed repositories. */
  jobOf('repositories', {}),
  jobOf('remove-repository', { location: Name }),
  /** Creates the repository, or clears what interrupted jobs have left. Outputs its location for a peer. */
  jobOf('prepare', { repository: Repository }),
  /** Serves the repository to one job of another node, which can at most add files. */
  jobOf('serve', { repository: Repository, is_writable: Type.Boolean() }),
  /** Saves one of the two snapshots of a backup: the local `data`, or else the manifest in the input. */
  jobOf('backup', {
    repository: Repository,
    tags: listOf(Text),
    /** Wall-clock ms. */
    at: Type.Number({ minimum: 0 }),
    /** The snapshot whose unchanged files are not read again. */
    parent: Type.Optional(Name),
    data: Type.Optional(CopiedData),
    /** The host name of the snapshots, which identifies the cluster. */
    host: Name,
  }),
  /** Outputs the `disk` of a repository on this node, as in `PartFacts`. */
  jobOf('repository-disk', { repository: Repository }),
  jobOf('forget', { repository: Repository, snapshots: Names }),
  /** Outputs the JSON of `restic snapshots`. */
  jobOf('snapshots', { name: Type.Optional(Name), repository: Repository }),
  /** Also reads the data in `subset`, such as `1/12`. Outputs the size of a local repository in KiB. */
  jobOf('check', { repository: Repository, subset: Type.Optional(Text) }),
  /** Outputs a manifest. */
  jobOf('dump', { repository: Repository, snapshot: Name }),
  /** Outputs the lines of `restic ls --json` for a path, which begins with the name of a part. */
  jobOf('list-files', { repository: Repository, snapshot: Name, path: Text }),
  /** Reads all data of such a path. */
  jobOf('verify', { repository: Repository, snapshot: Name, path: Text }),
  /** Restores parts into their common workspace in the copy `into`. restic has only one kind of filter. */
  jobOf('fetch', {
    repository: Repository,
    snapshot: Name,
    into: Name,
    parts: Names,
    filter: Type.Enum(['include', 'exclude']),
    patterns: listOf(Text),
    /** Receives the only part, instead of its workspace. */
    target: Type.Optional(PathTarget),
  }),
  /** Runs a shell command in an attempt. */
  jobOf('exec', { task_id: Name, attempt: Type.Integer({ minimum: 1 }), command: Text }),
]);
export type VolumeJob = Static<typeof VolumeJob>;
export type CopyJob = Extract<VolumeJob, { id: string }>;
export type ResticJob = Extract<VolumeJob, { repository: unknown }>;

/** The feature of a node that runs `find`, `rename` and each `CopyJob`. */
export const copiesFeature = 'volume_copies';
/** The feature of a node that pauses and kills its workloads through cgroup v2. */
export const freezerFeature = 'cgroup_freezer';

export function hasInput(job: VolumeJob): boolean {
  return (
    ['import', 'send', 'receive', 'serve'].includes(job.action) ||
    ('repository' in job && job.repository.kind === 'peer') ||
    (job.action === 'backup' && !job.data)
  );
}

/** Resolves the job's host paths. Rejects unless the node's owner has shared them. */
export async function withResolvedPaths(
  job: VolumeJob,
  find: (mount: {
    source: string;
    writable: boolean;
    project?: string;
    user?: ShareUser;
    create: boolean;
  }) => Promise<{ path: string; identity?: ShareIdentity }>,
): Promise<{ readonly job: VolumeJob; readonly identity?: ShareIdentity | undefined }> {
  const resolved = (paths: readonly CopiedPath[]) =>
    Promise.all(
      paths.map(async ({ name, is_read_only = false, identity: _claimed, ...mount }) => {
        // A read-only share has no identity that would confine the job.
        const { path, identity } = await find({
          ...mount,
          writable: !mount.project,
          create: job.action === 'survey' && job.may_be_missing,
        });
        return { ...mount, name, is_read_only, source: path, ...(identity && { identity }) };
      }),
    );
  const resolvedTarget = async ({ identity: _claimed, ...target }: PathTarget) => {
    const { source, project, user } = target;
    const writable = !project || !target.is_read_only;
    const { path, identity } = await find({
      source,
      writable,
      create: true,
      ...(project && { project }),
      ...(user && { user }),
    });
    return { ...target, source: path, ...(identity && { identity }) };
  };
  if ('paths' in job) return { job: { ...job, paths: await resolved(job.paths) } };
  if ('targets' in job)
    return { job: { ...job, targets: await Promise.all(job.targets.map(resolvedTarget)) } };
  if (!('repository' in job)) return { job };
  const { repository } = job;
  let own = job;
  if (job.action === 'backup' && job.data)
    own = { ...job, data: { ...job.data, paths: await resolved(job.data.paths) } };
  if (job.action === 'fetch' && job.target)
    own = { ...job, target: await resolvedTarget(job.target) };
  if (repository.kind !== 'directory') return { job: own };
  const { path, identity } = await find({
    source: repository.location,
    writable: true,
    create: mayCreateRepository(job),
    ...(repository.user && { user: repository.user }),
    // The rules for the approved paths of a project apply, whatever its name.
    ...(repository.is_approved && { project: 'backup' }),
  }).catch((error: unknown) => {
    const { code, reason, message, details = message } = toMusterError(error);
    if (reason?.code === 'path_missing') throw missingRepository(repository);
    throw new MusterError(code, `cannot use the repository ${repository.location}`, { details });
  });
  return { job: { ...own, repository: { ...repository, location: path } }, identity };
}

export const problemLengthMax = 300;

/** An omitted field keeps its value. */
export const JobProgress = Type.Object(
  optional({
    bytes: ByteCount,
    total_bytes: ByteCount,
    added_bytes: ByteCount,
    /** A counter that grows while the job scans or reads files, even if `bytes` does not. */
    activity: ByteCount,
    /** Why the job is repeating a request to a server. Empty after the job has continued. */
    problem: Type.String({ maxLength: problemLengthMax }),
  }),
  closed,
);
export type JobProgress = Static<typeof JobProgress>;

/**
 * A job's output is a sequence of frames: a type byte, a 32-bit length and the content. The last frame
 * is `done` or `failed`, so an interrupted job cannot be mistaken for a complete one. Empty `data` frames
 * show that the job is still running, and a `progress` frame has a `JobProgress` as JSON.
 */
export const frameTypes = { data: 0, done: 1, failed: 2, progress: 3 } as const;
export const headerBytes = 5;
export const frameBytesMax = 1 << 20;
export const keepAliveMs = 5000;

export function encodeFrame(
  type: keyof typeof frameTypes,
  content: Uint8Array | string = '',
): Buffer {
  const frame = Buffer.concat([Buffer.alloc(headerBytes, frameTypes[type]), Buffer.from(content)]);
  frame.writeUInt32BE(frame.length - headerBytes, 1);
  return frame;
}

/** The reason codes that the failure of a job can have. */
export const jobReasons = [
  'repository_damaged',
  'repository_full',
  'repository_missing',
  'wrong_repository_password',
] as const;

export function encodeFailure({ code, reason, message, details = '' }: MusterError): Buffer {
  const texts = [message, details].map((text) => text.slice(0, 900));
  return encodeFrame('failed', [code, ...texts, reason?.code ?? ''].join('\0'));
}
