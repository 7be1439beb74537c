/**
 * The directories in which a replica's files are kept, and the manifest that tells them from its inputs. A
 * replica has one *place*, `work/`, and a second if it starts in a directory of its image. This code is
 * privileged, and reads only the metadata of those files.
 */

import { fstatSync, type Stats } from 'node:fs';
import { join } from 'node:path/posix';
import { type InputVersion, incidentalPath, isDataPath } from '../../domain/tasks/replica-files.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { directoryLike, entriesIn, latin1Of, type Selector } from './linked-trees.ts';

export const manifestName = 'placed-files.json';
/** The directory of a data volume that has the files from the working directory of an image. */
export const imagePart = '.muster-workdir';
/** The version of the place in an image. */
export const imageVersionOf = (version: string): string => `${version}-image`;
const manifestBytesMax = 256 << 20;

export interface Place {
  /** The directory of a container's layer. Default: that of the attempt. */
  readonly base?: string | undefined;
  /** Relative to `base`. */
  readonly path: string;
  readonly version: string;
  readonly ignored: readonly string[];
  /** The `stampOf` each placed entry, by path. Paths are bytes, written as Latin-1. */
  readonly placed: readonly (readonly [path: string, stamp: string])[];
  /** Whether all files of the replica have the owner of the place, as they do without an image. */
  readonly hasOneOwner?: boolean;
}

/** Its own fields describe `work/`. */
export interface Manifest extends Omit<Place, 'path'> {
  readonly service: string;
  /** The volume with which the replica was launched. */
  readonly volume?: string;
  readonly image?: Place;
  readonly inputs?: readonly InputVersion[];
  /** The directories of the cached trees that are mounted below `work/`. */
  readonly trees?: readonly string[];
}

export function placesOf(manifest: Manifest): readonly Place[] {
  return [{ ...manifest, path: 'work' }, ...(manifest.image ? [manifest.image] : [])];
}

/** Undefined if the place does not exist. Under an overlay, this opens the upper layer of `work/`. */
export function openPlace(
  directory: string,
  { base = directory, path }: Pick<Place, 'base' | 'path'>,
): Directory | undefined {
  using parent = Directory.find(base);
  const found = path === 'work' && parent?.stat('overlay/upper') ? 'overlay/upper' : path;
  return parent?.stat(found)?.isDirectory() ? parent.openDirectory(found) : undefined;
}

/** Opens the directory for a place in the files of a data volume, and gives it the owner of the place. */
export function placeInVolume(top: Directory, files: Directory, part: string): Promise<Directory> {
  // The mode of a place is that of the attempt, and says nothing about the data.
  const like = Object.assign(fstatSync(top.fd), { mode: 0o755 });
  return directoryLike(like, files, part, undefined, true);
}

/** The size is omitted, because a power cut can truncate a file that nothing has changed. */
const stampOf = ({ ino, mtimeMs }: Stats) => `${ino} ${mtimeMs}`;

export async function stampsIn(top: Directory): Promise<Place['placed']> {
  const entries = await Array.fromAsync(entriesIn(top));
  return entries.map(([path, stats]) => [path, stampOf(stats)]);
}

/** Selects the directories of a place, and the files that the replica has written there. */
export function writtenIn(top: Directory, { placed, ignored, hasOneOwner }: Place): Selector {
  const stamps = new Map(placed);
  const omitted = new Set(ignored.map((path) => latin1Of(join(path))));
  const owner = top.stat()?.uid;
  return (path, stats) => {
    if (omitted.has(path)) return false;
    if (stats.isDirectory()) return true;
    // Without a sandbox, a task can create a hard link to the file of another user.
    if (hasOneOwner && stats.nlink > 1 && stats.uid !== owner) return false;
    return (stats.isFile() || stats.isSymbolicLink()) && stamps.get(path) !== stampOf(stats);
  };
}

/**
 * Finds out whether a tree has data, or only other files that are worth keeping.
 * @param onDirectory Receives the directories that were visited and can contain data.
 */
export async function contentOf(
  top: Directory,
  selects?: Selector,
  onDirectory?: (path: string) => void,
): Promise<'data' | 'files' | 'nothing'> {
  let content: 'files' | 'nothing' = 'nothing';
  const mayHoldData = (directory: string) => isDataPath(`${directory}/file`);
  const isRelevant: Selector = (path, stats) =>
    (selects?.(path, stats) ?? true) &&
    !incidentalPath.test(path) &&
    (content === 'nothing' || !stats.isDirectory() || mayHoldData(path));
  for await (const [path, stats] of entriesIn(top, isRelevant)) {
    if (stats.isDirectory()) {
      if (mayHoldData(path)) onDirectory?.(path);
    } else if (isDataPath(path)) return 'data';
    else content = 'files';
  }
  return content;
}

export async function writeManifest(directory: string, manifest: Manifest): Promise<void> {
  using attempt = Directory.open(directory);
  await attempt.replaceFile(manifestName, JSON.stringify(manifest), 0o600);
  await attempt.sync(manifestName);
}

export async function readManifest(directory: string): Promise<Manifest | undefined> {
  using attempt = Directory.find(directory);
  const text = String((await attempt?.read(manifestName, manifestBytesMax))?.bytes);
  try {
    // `writeManifest` wrote this file, in a directory that the attempt cannot change.
    return JSON.parse(text) as Manifest;
  } catch {
    return undefined;
  }
}
