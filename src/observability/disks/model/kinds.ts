/** Assigns the directories of a node to the kinds of data that users know. */

/** The first match applies. Its group identifies the item, and items without one are summed. */
const patterns = [
  ['replication', /^attempts\/volumes\/\.copies$/],
  ['repository', /^attempts\/volumes\/\.backups\/(.+)$/],
  ['cache', /^attempts\/volumes\/_(.+)\.\d+$/],
  ['volume', /^attempts\/volumes\/([^.].*)$/],
  ['image', /^(?:attempts\/\.exec\/(?:microvm-)?images|engine)\/([0-9a-f]+)/],
  ['image downloads', /^home\/image-cache$/],
  ['container files', /^attempts\/(?:layers|services)$/],
  ['environments', /^attempts\/accounts\/[^/]+\/trees\//],
  ['cached inputs', /^(?:home\/cache|attempts\/accounts)$/],
  ['running task', /^attempts\/active\/([\w-]+)\./],
  ['finished tasks', /^attempts\/ended$/],
  ['task files', /^home\/blobs$/],
  ['memory regions', /^home\/memory$/],
  ['backups', /^home\/.*backups$/],
  ['system', /^/],
] as const;

export const diskKinds = patterns.map(([kind]) => kind);
export type DiskKind = (typeof diskKinds)[number];

/** @param path As in `DiskEntry`. */
export function classify(path: string): { readonly kind: DiskKind; readonly id: string } {
  const [kind = 'system', pattern] = patterns.find(([, each]) => each.test(path)) ?? [];
  return { kind, id: pattern?.exec(path)?.[1] ?? '' };
}

export function bytesOf(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Shown before a prune, in the CLI and the console. */
export const pruneEffects =
  'This deletes unused images, idle --cache directories, and cached inputs and environments. It keeps volumes, task results, and the images of all services, schedules and unfinished tasks.';
