/**
 * The parts of a tree of task files other than their content: times, directories and symbolic links.
 *
 * Results and checkpoints store these next to their list of regular files. Receipts and storage
 * therefore see only files, and no hash depends on a time.
 */
import { optional, type Static, Type, type Wire } from '../../lib/schema.ts';
import { taskLimits } from './limits.ts';
import {
  FileRef,
  type InputDirectory,
  ModifiedAt,
  type OutputFile,
  type TaskSpec,
  type TreeEntry,
} from './spec.ts';

export const Link = Type.Object({
  path: FileRef.properties.path,
  target: Type.String({ minLength: 1, maxLength: taskLimits.pathLengthMax }),
});
export type Link = Static<typeof Link>;

const listed = { maxItems: taskLimits.outputsListedMax };
const omittedLengthMax = 2000;

export const TreeMetadata = Type.Object(
  optional({
    times: Type.Array(ModifiedAt, {
      ...listed,
      description: 'one for each file, in the same order',
    }),
    packed_times: Type.String({
      maxLength: taskLimits.outputListBytesMax,
      description:
        'for an archive, the times of its entries: the format of `sync.times`, in Base64',
    }),
    directories: Type.Array(
      Type.Object({
        path: FileRef.properties.path,
        modified_at_ms: ModifiedAt,
        mode: Type.Optional(Type.Integer({ minimum: 0, maximum: 0o777 })),
      }),
      listed,
    ),
    links: Type.Array(Link, listed),
    unchanged: Type.String({
      maxLength: Math.ceil(taskLimits.outputFilesMax / 6) + 4,
      description:
        'marks the outputs that equal an input of the task: a Base64 bitmap, lowest bit first, over the files or the entries of the archive',
    }),
    originals: Type.String({
      maxLength: taskLimits.originalsBytesMax,
      description:
        'the inputs that the task changed or removed, as they were sent: a zlib-compressed JSON list in Base64, or empty',
    }),
    omits_ignored: Type.Boolean({
      description: 'the task got a synced directory without the files that Git ignores',
    }),
    omitted: Type.String({
      maxLength: omittedLengthMax,
      description: 'the entries that were not stored, and why',
    }),
  }),
);
export type TreeMetadata = Static<typeof TreeMetadata>;

/** An input that a task has changed or removed, as it was sent. See originals.ts. */
export const Original = Type.Object({
  path: Type.String(),
  /** See `fingerprintOf`. */
  fingerprint: Type.String(),
  mode: Type.Integer(),
  sizeBytes: Type.Optional(Type.Integer()),
  /** `displaced` means that an entry of another type is now at this path, or at one of its parents. */
  fate: Type.Union([Type.Literal('changed'), Type.Literal('removed'), Type.Literal('displaced')]),
});
export type Original = Static<typeof Original>;

/** An entry of a result or a checkpoint, together with its metadata. */
export type StoredEntry = TreeEntry & OutputFile & Pick<TreeMetadata, 'packed_times'>;

/** The hash and size of a directory or link. No blob is stored for them. */
export const noContent = {
  sha256: 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
  size_bytes: 0,
};

export function isRegularFile(entry: Pick<TreeEntry, 'path' | 'directory' | 'link'>): boolean {
  return !entry.directory && entry.link === undefined;
}

/** Truncates a time from `stat`. A time that was set as a floating-point number may be slightly too low. */
export function wholeMs(timeMs: number): number {
  return Math.max(-8.64e15, Math.min(8.64e15, Math.floor(timeMs + 0.001)));
}

/** Combines files with their metadata. Directories come first, and links last. */
export function entriesOf(
  files: readonly OutputFile[],
  metadata: Wire<typeof TreeMetadata> = {},
): readonly StoredEntry[] {
  const { times = [], packed_times, directories = [], links = [] } = metadata;
  return [
    ...directories.map((directory) => ({
      ...directory,
      ...noContent,
      directory: true,
    })),
    ...files.map((file, at) => ({
      ...file,
      ...(times[at] !== undefined && { modified_at_ms: times[at] }),
      ...(packed_times && { packed_times }),
    })),
    ...links.map(({ path, target }) => ({ path, ...noContent, link: target })),
  ];
}

/** Returns the `unchanged` field for a list of entries. */
export function unchangedOf(
  entries: readonly { readonly isUnchanged?: boolean }[],
): Pick<TreeMetadata, 'unchanged'> {
  const bitmap = Buffer.alloc(Math.ceil(entries.length / 8));
  for (const [at, { isUnchanged }] of entries.entries())
    if (isUnchanged) bitmap.writeUInt8(bitmap.readUInt8(at >> 3) | (1 << (at & 7)), at >> 3);
  return bitmap.some(Boolean) ? { unchanged: bitmap.toString('base64') } : {};
}

/** Returns a function that reads the `unchanged` field at the position of an entry. */
export function unchangedTest(unchanged = ''): (position: number) => boolean {
  const bitmap = Buffer.from(unchanged, 'base64');
  return (at) => ((bitmap[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
}

/** Returns the `omitted` field for notes such as `a.sock (a socket, pipe or device)`. */
export function omissionsOf(notes: readonly string[]): Pick<TreeMetadata, 'omitted'> {
  if (notes.length === 0) return {};
  const shown = notes.slice(0, 10).map((note) => note.slice(-190));
  const rest = notes.length - shown.length;
  return { omitted: shown.join(', ') + (rest > 0 ? ` and ${rest} more` : '') };
}

/**
 * Whether a link leads to a place inside the directory that its path is relative to. `..` is accepted only
 * at the start of the target, so that no chain of such links can leave the directory either.
 */
export function isInnerLink({ path, target }: Link): boolean {
  const names = target.split('/');
  const ups = names.findLastIndex((name) => name === '..') + 1;
  return (
    names.slice(0, ups).every((name) => name === '..') &&
    ups < path.split('/').length &&
    !names.includes('') &&
    // An escape must not hide a dot or a slash; see byte-names.ts.
    !/\0|\\(?!x(5C|[89A-F][0-9A-F]))/.test(target)
  );
}

/** Returns the path that an inner link leads to. It is empty for the top directory. */
export function destinationOf({ path, target }: Link): string {
  const names = path.split('/').slice(0, -1);
  for (const name of target.split('/')) {
    if (name === '..') names.pop();
    else if (name !== '.') names.push(name);
  }
  return names.join('/');
}

/** Linux's MAXSYMLINKS. */
export const linksFollowedMax = 40;

/** Returns the path with all of these links resolved. */
export function resolveLinks(links: readonly Link[], start: string): string {
  let path = start;
  const isOnPath = (link: Link) => `${path}/`.startsWith(`${link.path}/`);
  for (let count = 0; count < linksFollowedMax; count++) {
    const link = links.find(isOnPath);
    if (link === undefined) break;
    path = destinationOf(link) + path.slice(link.path.length);
  }
  return path;
}

export const withoutTime = ({ modified_at_ms: _time, ...entry }: TreeEntry): TreeEntry => entry;

export function packedContent(
  input: InputDirectory & Pick<TreeMetadata, 'packed_times'>,
): InputDirectory {
  const { times: _times, packed_times: _packedTimes, ...content } = input;
  return content;
}

/** Returns the spec without modification times, for comparisons that only the content should affect. */
export function withoutTimes(spec: TaskSpec): TaskSpec {
  const { times: _times, ...sync } = spec.sync ?? { archives: [] };
  return {
    ...spec,
    ...(spec.inputs && { inputs: spec.inputs.map(withoutTime) }),
    ...(Array.isArray(spec.volumes) && {
      volumes: spec.volumes.map((it) => (it.seed ? { ...it, seed: it.seed.map(withoutTime) } : it)),
    }),
    ...(spec.sync && { sync }),
    ...(spec.input_directories && { input_directories: spec.input_directories.map(packedContent) }),
  };
}
