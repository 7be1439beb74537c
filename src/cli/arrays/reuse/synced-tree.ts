/** The state of a synced directory, on parts of which the items of a batch depend. */
import { hash } from 'node:crypto';
import { type FileState, settledVersion } from '../../../client/delivery/file-states.ts';
import type { ScannedDirectory } from '../../../client/sync/scan.ts';
import {
  directoriesAbove,
  directoryOf,
} from '../../../core/task-files/model/setup-dependencies.ts';
import { textOfName } from '../../../lib/byte-names.ts';

export interface SyncedTree {
  /** The version of each file, as in `FileState`. */
  readonly versions: Readonly<Record<string, string>>;
  /** The files that the command names for all items. Every item depends on them. */
  readonly named?: readonly string[];
  /** The files that count as absent from their directories. */
  readonly unlisted: readonly string[];
  /** By the path of a directory with a final slash, the digest of its names. Also has the keys below. */
  readonly digests: Readonly<Record<string, string>>;
}

/** The digest of all files, for an item whose node has not reported what it opened. */
export const allFiles = '/files';
/** The digest of all symbolic links. A node reports only the file that a link leads to. */
export const allLinks = '/links';
/** The digest of the paths that the command mentions, and that exist. A node reports no failed lookup. */
export const mentionedPaths = '/mentioned';

/** The digest of the paths in `SyncedTree.named`, which changes when such a file appears. */
export const namedPaths = '/named';

export const pathOfEntry = ({ path }: { readonly path: string }): string =>
  /[\\\x80-\xff]/.test(path) ? textOfName(Buffer.from(path, 'latin1')) : path;

/** The text can be in any language, so every run of characters that are usual in paths counts. */
const pathWordsIn = (text: string) =>
  text.split(/[^\p{L}\p{N}_.+@/-]+/u).map((word) => word.replace(/^\.?\/|\/$/g, ''));

/**
 * The results of earlier runs of the same command, and their directories, count as absent,
 * because a command that lists a directory would otherwise always find a change.
 * A result that existed before the command ran stays in its directory.
 * @param commandTexts The command line and its scripts.
 */
export function syncedTreeOf(
  { entries, named }: Pick<ScannedDirectory, 'entries'> & { readonly named: readonly FileState[] },
  { paths: results, edited }: Readonly<Record<'paths' | 'edited', ReadonlySet<string>>>,
  scannedAtMs: number,
  commandTexts: readonly string[],
): SyncedTree {
  const versions = new Map<string, string>();
  const words = new Set(commandTexts.flatMap(pathWordsIn));
  const unlisted = results.difference(edited);
  const parts = new Map<string, Set<string>>([allFiles, allLinks].map((key) => [key, new Set()]));
  const add = (key: string, text: string) =>
    parts.set(key, (parts.get(key) ?? new Set()).add(text));
  for (const entry of entries) {
    const path = pathOfEntry(entry);
    if (entry.type === 'file')
      versions.set(path, settledVersion(entry.version, entry.changedAtMs, scannedAtMs));
    if (entry.type === 'directory' || unlisted.has(path)) continue;
    if (!results.has(path))
      add(entry.type === 'link' ? allLinks : allFiles, `${path}\0${entry.link ?? entry.version}`);
    for (const child of [...directoriesAbove(path).slice(1), path]) {
      add(directoryOf(child.slice(0, -1)), child);
      if (words.has(child.replace(/\/$/, ''))) add(mentionedPaths, child);
    }
  }
  for (const [path, version] of named) {
    versions.set(path, version);
    if (!unlisted.has(path)) add(namedPaths, path);
  }
  const digests = [...parts].map(
    ([key, texts]) => [key, hash('sha256', [...texts].join('\0'))] as const,
  );
  return {
    versions: Object.fromEntries(versions),
    named: named.map(([path]) => path),
    unlisted: [...unlisted],
    digests: Object.fromEntries(digests),
  };
}
