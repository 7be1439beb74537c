/**
 * The format of a backup in a restic repository. A backup is two snapshots with the same tag `set=ID`: the
 * data, and then a manifest. The manifest is a line of JSON, followed by the content of its `blobs`.
 *
 * A repository is untrusted input. A manifest therefore chooses no volume or host path to write to: each
 * part goes wherever the admitted services mount it.
 */

import { isInside } from '../../../domain/nodes/shares.ts';
import { apiRoles } from '../../../domain/roles.ts';
import {
  type HostMount,
  SecretName,
  Sha256,
  type TaskSpec,
  VolumeName,
} from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import {
  type SnapshotOccasion,
  snapshotOccasions,
  snapshotPaths,
} from '../../../execution/volumes/model/jobs.ts';
import { isPattern, isPlainPath } from '../../../execution/volumes/model/patterns.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { serviceLimits } from '../../services/limits.ts';
import { specForReplicaNumber } from '../../services/model/service.ts';
import { dataMountPoint, isCopied } from '../../volumes/model/application.ts';
import { parseJson } from '../../volumes/model/parse-json.ts';

const Text = Type.String({ maxLength: 4096 });
const Texts = Type.Array(Text, { maxItems: 200 });
const ByteCount = Type.Integer({ minimum: 0 });

export const Manifest = Type.Object({
  format: Type.Literal(1),
  kind: Type.Enum(['volume', 'project', 'service']),
  /** The name of the node that had the data. */
  node: Text,
  /** The role is null if the owner was disabled or removed. See `chooseOwner`. */
  owner: Type.Object({
    name: Type.String({ maxLength: 128, pattern: '^[!-~]+$' }),
    id: Text,
    role: Type.Union([Type.Enum([...apiRoles]), Type.Null()]),
  }),
  /** See `PartNames`. */
  directories: Texts,
  parts: Type.Array(
    Type.Object({
      name: VolumeName,
      is_file: Type.Boolean(),
      /** The volume or host path, as the user knows it. */
      source: Text,
      /** See `NamedPart`. */
      aliases: Type.Array(Text, { maxItems: 1000 }),
      /** The disk space of its files, and of those that are not `live`. */
      bytes: ByteCount,
      consistent_bytes: ByteCount,
      /** See `Selection`. */
      live: Texts,
      excluded: Texts,
      mounts: Type.Array(
        Type.Object({
          service: Text,
          replica: Type.Integer({ minimum: 0, maximum: 1000 }),
          target: Text,
          subpath: Text,
        }),
      ),
    }),
    { maxItems: 1000 },
  ),
  /** See `Definitions`. Null for a volume, and for one service of a project. */
  definition: Type.Unknown(),
  secrets: Type.Array(
    Type.Object({
      name: SecretName,
      value: Type.String({ maxLength: serviceLimits.secretBytesMax, pattern: '^[^\\u0000]*$' }),
    }),
    { maxItems: serviceLimits.secretsMax },
  ),
  /** The uploaded files and build contexts that the definition refers to. */
  blobs: Type.Array(Type.Object({ sha256: Sha256, size_bytes: Type.Integer({ minimum: 0 }) })),
});
export type Manifest = Static<typeof Manifest>;
export type SavedPart = Manifest['parts'][number];

const ResticSnapshots = Type.Array(
  Type.Object({
    id: Type.String({ pattern: '^[0-9a-f]{64}$' }),
    time: Type.String(),
    hostname: Type.String(),
    paths: Type.Array(Type.String()),
    /** Other programs can use the repository too. */
    tags: Type.Optional(Type.Array(Type.String())),
  }),
);
export type ResticSnapshots = Static<typeof ResticSnapshots>;

/** Parses the output of `restic snapshots --json`. */
export function parseSnapshots(text: string): ResticSnapshots {
  const parsed = parseJson(text);
  if (parsed === null) return [];
  if (matches(ResticSnapshots, parsed)) return parsed;
  throw new MusterError('UNAVAILABLE', 'the node sent an invalid list of snapshots');
}

const ListedFile = Type.Object({
  path: Type.String(),
  type: Type.Optional(Type.String()),
  size: Type.Optional(ByteCount),
});
const listedLineLengthMax = 1 << 20;

export interface ListedPath {
  readonly bytes: number;
  readonly isFile: boolean;
}

/** Sums the sizes at a path in the output of `restic ls --json`. Undefined if it lists nothing there. */
export async function listedPath(
  output: AsyncIterable<Buffer>,
  path: string,
): Promise<ListedPath | undefined> {
  let rest = '';
  let found: ListedPath | undefined;
  for await (const chunk of output) {
    const lines = (rest + chunk.toString('latin1')).split('\n');
    rest = lines.pop()?.slice(-listedLineLengthMax) ?? '';
    for (const file of lines.map((line) => parseJson(String(Buffer.from(line, 'latin1')))))
      if (matches(ListedFile, file) && isInside(file.path, `${snapshotPaths.directory}/${path}`))
        found = {
          bytes: (found?.bytes ?? 0) + (file.size ?? 0),
          // A directory precedes its files.
          isFile: !found && file.type === 'file',
        };
  }
  return found;
}

export const damagedBackup = (): MusterError =>
  new MusterError('INVALID_ARGUMENT', 'the backup is damaged, or has an unknown format', {
    suggestion: 'select another one with --snapshot',
  });

/** Parses a manifest, and passes each of its blobs to `store`, which must verify the hash. */
export async function readManifest(
  input: AsyncIterable<Buffer>,
  store: (sha256: string, content: AsyncIterable<Buffer>) => Promise<unknown>,
): Promise<Manifest> {
  const chunks = input[Symbol.asyncIterator]();
  let rest: Buffer = Buffer.alloc(0);
  const take = async (lengthOf: (available: Buffer) => number) => {
    if (rest.length === 0) {
      const next = await chunks.next();
      if (next.done) throw damagedBackup();
      rest = next.value;
    }
    const taken = rest.subarray(0, lengthOf(rest));
    rest = rest.subarray(taken.length);
    return taken;
  };
  const line: Buffer[] = [];
  for (let bytes = 0; !line.at(-1)?.includes('\n');) {
    const chunk = await take((available) => available.indexOf('\n') + 1 || available.length);
    bytes += chunk.length;
    if (bytes > serviceLimits.backupManifestBytesMax) throw damagedBackup();
    line.push(chunk);
  }
  const manifest = parseJson(String(Buffer.concat(line)));
  if (!matches(Manifest, manifest)) throw damagedBackup();
  for (const { live, excluded } of manifest.parts)
    if (!excluded.every(isPattern) || !live.filter(Boolean).every(isPlainPath))
      throw damagedBackup();
  let remaining = 0;
  async function* blob() {
    while (remaining > 0) {
      const wanted = remaining;
      const chunk = await take(() => wanted);
      remaining -= chunk.length;
      yield chunk;
    }
  }
  for (const { sha256, size_bytes: sizeBytes } of manifest.blobs) {
    remaining = sizeBytes;
    await store(sha256, blob());
    // A store that has the blob need not read it.
    for await (const _ of blob());
  }
  return manifest;
}

export interface BackupSet {
  readonly id: string;
  readonly atMs: number;
  /** From the tag `before=`. Null for a regular backup. */
  readonly before: SnapshotOccasion | null;
  /** The ids of the restic snapshots. */
  readonly manifest: string;
  readonly data: string;
  readonly name: string;
  /** The hashes of the paths that were read live. */
  readonly live: readonly string[];
  /** The disk space of the data. */
  readonly bytes: number;
  /** A part had become empty, or had less than half of its accepted size. See history.ts. */
  readonly isShrunk: boolean;
  /** See `ownerTagOf`. */
  readonly owner: string;
}

/** Identifies the owner of the application. A later application of the same name may have another. */
export const ownerTagOf = (ownerId: string): string => Buffer.from(ownerId).toString('base64url');

export const tagsOf = ({
  name,
  id,
  before,
  live,
  bytes,
  isShrunk,
  owner,
}: Omit<BackupSet, 'atMs' | 'manifest' | 'data'>) => [
  `muster=${name}`,
  `set=${id}`,
  `owner=${owner}`,
  `bytes=${bytes}`,
  ...(isShrunk ? ['shrunk'] : []),
  ...(before ? [`before=${before}`] : []),
  ...live.map((it) => `live=${it}`),
];

const valuesOf = ({ tags = [] }: ResticSnapshots[number], key: string) =>
  tags.flatMap((tag) => (tag.startsWith(`${key}=`) ? tag.slice(key.length + 1) : []));

export const setIdOf = (snapshot: ResticSnapshots[number]): string | undefined =>
  valuesOf(snapshot, 'set').find((id) => /^[\da-f]{8}$/.test(id));

/** The complete backups, oldest first. The manifest dates each, because the data's node saves the rest. */
export function setsOf(snapshots: ResticSnapshots): readonly BackupSet[] {
  const sets = [...Map.groupBy(snapshots, setIdOf)].flatMap(([id, members]): BackupSet[] => {
    const find = (path: string) => members.find(({ paths }) => paths.includes(path));
    const manifest = find(snapshotPaths.manifest);
    const data = find(snapshotPaths.directory);
    if (!id || !manifest || !data) return [];
    return [
      {
        id,
        atMs: Date.parse(manifest.time),
        before: snapshotOccasions.find((it) => valuesOf(manifest, 'before').includes(it)) ?? null,
        manifest: manifest.id,
        data: data.id,
        name: valuesOf(manifest, 'muster')[0] ?? '',
        live: valuesOf(manifest, 'live'),
        bytes: Number(valuesOf(manifest, 'bytes').find((it) => /^\d{1,15}$/.test(it)) ?? 0),
        isShrunk: manifest.tags?.includes('shrunk') ?? false,
        owner: valuesOf(manifest, 'owner')[0] ?? '',
      },
    ];
  });
  return sets.filter(({ atMs }) => atMs >= 0).toSorted((a, b) => a.atMs - b.atMs);
}

export const setsOwnedBy = (
  { ownerId }: { readonly ownerId: string },
  snapshots: ResticSnapshots,
) => setsOf(snapshots).filter(({ owner }) => owner === ownerTagOf(ownerId));

export const snapshotsOf = ({ data, manifest }: BackupSet): readonly string[] => [data, manifest];

/** The backups with these snapshots, in the order of their ids, which holds even if a clock was wrong. */
export function recordedSets(
  snapshots: ResticSnapshots,
  ids: readonly string[] = [],
): readonly BackupSet[] {
  const ranks = new Map(ids.map((id, at) => [id, at]));
  const rankOf = ({ data }: BackupSet) => ranks.get(data) ?? 0;
  return setsOf(snapshots.filter(({ id }) => ranks.has(id))).toSorted(
    (a, b) => rankOf(a) - rankOf(b),
  );
}

/** The ids of the snapshots that interrupted backups have left. */
export function incompleteSnapshots(snapshots: ResticSnapshots): readonly string[] {
  return [...Map.groupBy(snapshots, setIdOf)].flatMap(([set, members]) =>
    set && members.length === 1 ? members.map(({ id }) => id) : [],
  );
}

/** The volume or host path that receives a part. */
export type RestoreTarget = { readonly part: string; readonly service: string } & (
  | { readonly volume: string }
  | { readonly mount: HostMount; readonly isFile: boolean }
);

export const sourceOf = (target: RestoreTarget): string =>
  'volume' in target ? target.volume : target.mount.source;

/** Finds where the services mount a part. Undefined if none does, or only with another layout. */
export function targetOf(
  { name: part, is_file: isFile, mounts }: Pick<SavedPart, 'name' | 'is_file' | 'mounts'>,
  specs: readonly TaskSpec[],
): RestoreTarget | undefined {
  for (const { service, replica, target: mountPoint, subpath } of mounts) {
    const declared = specs.find(({ name }) => name === service);
    if (declared === undefined) continue;
    const spec = specForReplicaNumber(declared, replica + 1);
    if (mountPoint === dataMountPoint && spec.data_volume)
      return { part, service, volume: spec.data_volume };
    const volume = volumesOf(spec).find((it) => it.target === mountPoint);
    if (volume && (volume.subpath ?? '') === subpath) return { part, service, volume: volume.name };
    const mount = hostMountsOf(spec).find((it) => it.target === mountPoint && isCopied(it));
    if (mount && subpath === (isFile ? 'file' : '')) return { part, service, mount, isFile };
  }
  return undefined;
}
