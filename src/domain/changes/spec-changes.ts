/** The form in which a plan compares specs, and what a new spec drops. */
import { mountText, volumeText } from '../tasks/mount-options.ts';
import type { TaskSpec, TreeEntry } from '../tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../tasks/storage-spec.ts';

const mapOf = (entries: readonly (readonly [string, unknown])[]) =>
  entries.length === 0 ? undefined : Object.fromEntries(entries);

function contentText({ sha256, mode, link, directory }: Omit<TreeEntry, 'path'>): string {
  if (link !== undefined) return `link to ${link}`;
  const content = directory ? 'directory' : `sha256:${sha256.slice(0, 32)}`;
  return mode === undefined ? content : `${content}, mode ${mode.toString(8)}`;
}

/** Keys the lists of a spec by path, so that a diff names the entry that changes. */
export function comparableSpec(spec: TaskSpec): object {
  const { name: _name, lifetime: _lifetime, inputs = [], files = [], sync, ...rest } = spec;
  const { share_batch: batch } = spec;
  const volumes = volumesOf(spec);
  return {
    ...rest,
    command: spec.command.length > 0 ? spec.command : undefined,
    ...(batch && {
      share_batch: {
        ...batch,
        lists: batch.lists.flatMap(({ words, linked }) => [linked ? ':::+' : ':::', ...words]),
      },
    }),
    volumes: mapOf(volumes.map((it) => [it.target, volumeText(it)])),
    mounts: mapOf(hostMountsOf(spec).map((it) => [it.target, mountText(it)])),
    inputs: mapOf(inputs.map((it) => [it.path, contentText(it)])),
    files: mapOf(files.map((it) => [it.target, contentText(it)])),
    seeds: mapOf(
      volumes.flatMap(({ target, seed = [] }) =>
        seed.map((it) => [`${target}/${it.path}`, contentText(it)] as const),
      ),
    ),
    input_directories: mapOf(
      (spec.input_directories ?? []).map((it) => [it.path, it.archives.map(contentText).join(' ')]),
    ),
    sync: sync && { archives: sync.archives.map(contentText) },
  };
}

/** The volumes that the new spec neither mounts nor replaces. A read-only copy of files holds no data. */
export function droppedVolumes(spec: TaskSpec, next: TaskSpec | undefined): string[] {
  const volumes = volumesOf(next);
  const mounts = [...volumes, ...(next ? hostMountsOf(next) : []), ...(next?.files ?? [])];
  const dropped = volumesOf(spec).filter(
    ({ name, target, read_only: isReadOnly, seed }) =>
      !(isReadOnly && seed) &&
      !volumes.some((it) => it.name === name) &&
      !mounts.some((it) => it.target === target),
  );
  return [...new Set(dropped.map(({ name }) => name))];
}

export const volumeLoss = (volume: string, subject: string): string =>
  `the volume ${volume} of ${subject}`;

/** Each description completes the sentence "The change drops …". */
export function specLosses(
  subject: string,
  spec: TaskSpec,
  next: TaskSpec,
  allowsStorageChange = false,
): string[] {
  const secrets = Object.keys(spec.secrets ?? {}).filter(
    (it) => !Object.hasOwn(next.secrets ?? {}, it),
  );
  return [
    ...(allowsStorageChange ? [] : droppedVolumes(spec, next)).map((it) => volumeLoss(it, subject)),
    ...secrets.map((name) => `the secret ${name} of ${subject}`),
  ];
}
