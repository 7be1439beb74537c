/** The jobs that a node runs on the files of its volumes, and the format of their output. */
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import type { MusterError } from '../../../lib/errors.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import { DataVersions } from './data-versions.ts';

const closed = { additionalProperties: false } as const;
const Name = Type.String({ maxLength: 256, pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$' });
const Text = Type.String({ maxLength: 32 << 10, pattern: '^[^\\u0000]*$' });

/** A restic repository. */
const Repository = Type.Object(
  {
    /** `directory` is in a writable share. `managed` is in the node's data directory. */
    kind: Type.Enum(['directory', 'managed', 's3']),
    /** A host path, the name of a managed repository, or a URL. */
    location: Text,
    password: Text,
    ...optional({ access_key_id: Text, secret_access_key: Text, region: Text }),
  },
  closed,
);
export type Repository = Static<typeof Repository>;

const jobOf = <Action extends string, Fields extends Parameters<typeof Type.Object>[0]>(
  name: Action,
  fields: Fields,
) => Type.Object({ action: Type.Literal(name), ...fields }, closed);

const Names = Type.Unsafe<readonly string[]>(Type.Array(Name, { maxItems: 1000 }));

/** A host path that is copied as the volume `name`. It is in a writable share, or confirmed for `project`. */
const CopiedPath = Type.Object(
  { name: Name, source: Text, ...optional({ project: Name, is_read_only: Type.Boolean() }) },
  closed,
);
export type CopiedPath = Static<typeof CopiedPath>;
const Paths = Type.Unsafe<readonly CopiedPath[]>(Type.Array(CopiedPath, { maxItems: 1000 }));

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

export const VolumeJob = Type.Union([
  /** Updates the stage of the copy `id` to the state of volumes and paths at one instant. */
  jobOf('snapshot', {
    id: Name,
    names: Names,
    paths: Paths,
    pause_ms_max: Type.Integer({ minimum: 1, maximum: driverLimits.copyPauseMsMax }),
  }),
  /** Sends the stage to `receive`: first all files by size and time, then the changed ones by content. */
  jobOf('send', { id: Name, changed_since: Type.Optional(Type.Number({ minimum: 0 })) }),
  /** The last of the two transfers completes a generation, and stores `versions` with it. */
  jobOf('receive', { id: Name, is_last: Type.Boolean(), versions: Type.Optional(DataVersions) }),
  /** Outputs the `DataVersions` of the newest generation. */
  jobOf('copied-versions', { id: Name }),
  /** Turns one directory of the newest generation, or a duplicate of it, into the volume `to`. */
  jobOf('set-aside', { id: Name, part: Name, to: Name, is_duplicate: Type.Boolean() }),
  /** Turns the newest generation into volumes, or only checks that it has them. It can be repeated. */
  jobOf('activate', { id: Name, names: Names, is_check: Type.Boolean() }),
  jobOf('discard', { id: Name }),
  /** Outputs the `DataVersions` of volumes and paths, in order. Fails with NOT_FOUND if one is missing. */
  jobOf('source-versions', {
    names: Names,
    paths: Paths,
    /** Increases the generations, if the sources continue `from`. The `renewed` parts get new identities. */
    advance: Type.Optional(Type.Object({ from: DataVersions, renewed: Names }, closed)),
  }),
  /** Renames an idle volume. Fails with NOT_FOUND if neither name exists. */
  jobOf('rename', { name: Name, to: Name }),
  /** Outputs the lines of `du -k`. */
  jobOf('measure', { names: Names }),
  /** Outputs `empty` if the volume exists and contains nothing. */
  jobOf('test-empty', { name: Name }),
  /** Outputs a tar archive of the volume, or of its files in the stage of `copy`. */
  jobOf('export', { name: Name, must_be_idle: Type.Boolean(), copy: Type.Optional(Name) }),
  /** Replaces the volume's files with the tar archive in the input, which may come from `dump`. */
  jobOf('import', { name: Name, is_snapshot: Type.Boolean() }),
  /** Saves a snapshot of the local volume, or of the archive in the input. */
  jobOf('backup', {
    name: Name,
    repository: Repository,
    has_input: Type.Boolean(),
    copy: Type.Optional(Name),
    /** The host name of the snapshots, which identifies the cluster. */
    host: Name,
  }),
  /** Deletes all but the newest snapshots of a volume. */
  jobOf('forget', {
    name: Name,
    repository: Repository,
    host: Name,
    keep: Type.Integer({ minimum: 1 }),
  }),
  /** Outputs the JSON of `restic snapshots`. */
  jobOf('snapshots', { name: Name, repository: Repository }),
  /** Outputs a snapshot as a tar archive, or restores one that is no archive `into` a local volume. */
  jobOf('dump', {
    repository: Repository,
    snapshot: Name,
    is_archive: Type.Boolean(),
    into: Type.Optional(Name),
  }),
  /** Runs a shell command in an attempt. */
  jobOf('exec', { task_id: Name, attempt: Type.Integer({ minimum: 1 }), command: Text }),
]);
export type VolumeJob = Static<typeof VolumeJob>;
export type CopyJob = Extract<VolumeJob, { id: string }>;

/** The feature of a node that runs `find`, `rename` and each `CopyJob`. */
export const copiesFeature = 'volume_copies';
/** The feature of a node that pauses and kills its workloads through cgroup v2. */
export const freezerFeature = 'cgroup_freezer';

export function hasInput(job: VolumeJob): boolean {
  return (
    ['import', 'send', 'receive'].includes(job.action) || (job.action === 'backup' && job.has_input)
  );
}

/** Resolves the job's host paths. Rejects unless the node's owner has shared them. */
export async function withResolvedPaths(
  job: VolumeJob,
  find: (mount: {
    source: string;
    writable: boolean;
    project?: string;
    create: boolean;
  }) => Promise<{ path: string; share?: string }>,
): Promise<{ readonly job: VolumeJob; readonly share?: string | undefined }> {
  if ('paths' in job) {
    // A job reads the files of all owners, which a read-only share does not allow.
    const paths = job.paths.map(async ({ name, is_read_only = false, ...mount }) => {
      const { path } = await find({ ...mount, writable: !mount.project, create: false });
      return { ...mount, name, is_read_only, source: path };
    });
    return { job: { ...job, paths: await Promise.all(paths) } };
  }
  if (!('repository' in job) || job.repository.kind !== 'directory') return { job };
  const { repository, action } = job;
  const mount = {
    source: repository.location,
    writable: true,
    create: action === 'backup',
  } as const;
  const { path, share } = await find(mount);
  return { job: { ...job, repository: { ...repository, location: path } }, share };
}

/** The path of a volume in a snapshot. A snapshot that was sent from another node has one archive. */
export const snapshotPaths = { directory: '/volume', archive: '/volume.tar' } as const;

/**
 * A job's output is a sequence of frames: a type byte, a 32-bit length and the content. The last frame
 * is `done` or `failed`, so an interrupted job cannot be mistaken for a complete one. Empty `data` frames
 * show that the job is still running.
 */
export const frameTypes = { data: 0, done: 1, failed: 2 } as const;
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

export function encodeFailure({ code, message, details = '' }: MusterError): Buffer {
  return encodeFrame('failed', [code, message, details].join('\0').slice(0, 2000));
}
