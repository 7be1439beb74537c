/** Decides which local files each item of `muster map` gets. */
import { posix } from 'node:path';
import {
  hasSecretName,
  isLikelySecret,
  type ScannedDirectory,
  scanInputDirectory,
} from '../../client/sync/scan.ts';
import { type Element, fillPath } from '../../core/tasks/arrays/model/placeholders.ts';
import { textOfPath } from '../../lib/byte-names.ts';
import type { Cli } from '../cli.ts';
import {
  innerPath,
  isWithin,
  localPrograms,
  providedTest,
  statOf,
} from '../tasks/implied-inputs.ts';
import { confirmSending, splitInput } from '../tasks/inputs.ts';
import { commandsOfScript } from '../tasks/shell-commands.ts';
import type { RunOptions } from '../tasks/spec.ts';
import { pathOfEntry } from './reuse/synced-tree.ts';

type Words = readonly string[];

/** A local file or directory, and its path in the task. */
export interface ItemSource {
  readonly local: string;
  readonly path: string;
  readonly isDirectory: boolean;
  /** `implied`: the item names it. `present`: it arrives with the synced files or the common inputs. */
  readonly kind: 'declared' | 'implied' | 'present';
}

interface Rules {
  /** The `--input` flags with placeholders. */
  readonly templates: Words;
  /** The flags for all items, including the implied files. */
  readonly options: Pick<RunOptions, 'input' | 'mount' | 'volume' | 'workdir' | 'impliedFiles'>;
  readonly synced: ScannedDirectory | undefined;
  /** Whether the items are commands. */
  readonly isCode: boolean;
}

/** Returns a function that finds the files of an item. */
export function itemSources({ templates, options, synced, isCode }: Rules) {
  const isProvided = providedTest(options);
  const syncedPaths = new Set(synced?.entries.map(pathOfEntry));
  const syncedLinks =
    synced?.entries.flatMap((it) => (it.type === 'link' ? pathOfEntry(it) : [])) ?? [];
  const isSynced = (path: string) =>
    syncedPaths.has(path) || syncedLinks.some((it) => isWithin(path, it));
  return (element: Element): readonly ItemSource[] => {
    const declared = declaredSources(templates, element);
    const isDeclared = (path: string) =>
      declared.some((it) => [it.local, it.path].some((other) => overlap(path, innerPath(other))));
    const { values } = element;
    const names = isCode ? localPrograms(commandsOfScript(values.join(' '))) : values;
    const paths = [...new Set(names.flatMap((name) => innerPath(name) ?? []))];
    const sources = paths.flatMap((local): ItemSource | [] => {
      const isSent =
        isDeclared(local) || isProvided(local) || options.impliedFiles?.includes(local);
      const stats = isSent ? undefined : statOf(local);
      if (!stats?.isFile() && !stats?.isDirectory()) return [];
      const path = escaped(local);
      const kind = isSynced(path) ? 'present' : 'implied';
      return { local, path, isDirectory: stats.isDirectory(), kind };
    });
    const directories = sources.filter(({ isDirectory }) => isDirectory);
    const isInner = (it: ItemSource) =>
      directories.some((top) => top !== it && isWithin(it.local, top.local));
    return [...declared, ...sources.filter((it) => !isInner(it))];
  };
}

const overlap = (path: string, other: string | undefined) =>
  other !== undefined && (isWithin(path, other) || isWithin(other, path));

/** On Windows, a backslash is not part of a name. */
const escaped = (path: string) =>
  process.platform === 'win32' || /^[ -[\]-~]*$/.test(path) ? path : textOfPath(path);

/** A file without an explicit destination keeps its local path. */
function declaredSources(templates: Words, element: Element): readonly ItemSource[] {
  const pairs = templates.flatMap((template) => {
    const { local, path } = splitInput(template, () => false);
    // NUL is a safe separator, because a value cannot contain it.
    return fillPath(`${local}\0${local === template ? local : path}`, element);
  });
  return [...new Set(pairs)].map((pair) => {
    const [local = '', path = ''] = pair.split('\0');
    const isDirectory = statOf(local)?.isDirectory() ?? false;
    return { local, path: escaped(path), isDirectory, kind: 'declared' };
  });
}

/** Returns the local paths of the files in the sources, escaped as in byte-names.ts. */
export function localFilesOf(sources: readonly ItemSource[]): Words {
  const paths = sources.flatMap(({ local, isDirectory, kind }) => {
    const top = escaped(posix.normalize(local));
    if (!isDirectory) return top;
    // The node reports what an item reads in a synced directory.
    if (kind === 'present') return [];
    const { entries } = scanInputDirectory(local, true);
    return entries.flatMap((it) => (it.type === 'file' ? posix.join(top, pathOfEntry(it)) : []));
  });
  return paths.length > 1 ? [...new Set(paths)] : paths;
}

export function mayBeSecret({ local, kind, isDirectory }: ItemSource): boolean {
  return kind === 'implied' && !isDirectory && hasSecretName(local);
}

/** A pattern such as `*` can match a key that the user did not mean to send. */
export async function confirmSecrets(cli: Cli, sources: readonly ItemSource[]): Promise<void> {
  const secrets = sources
    .filter(mayBeSecret)
    .flatMap(({ local }) => (isLikelySecret(local, local, statOf(local)?.size ?? 0) ? local : []));
  const suggestion = 'remove it from the list, or add --input {} to send every item';
  await confirmSending(cli, [...new Set(secrets)], 'may contain secrets', suggestion);
}
