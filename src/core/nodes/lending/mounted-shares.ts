/**
 * Remembers the mount points of each shared directory, and rejects a path whose file system is no longer
 * mounted. A workload would otherwise start without its data, and write to the disk under the mount point.
 */

import { join } from 'node:path';
import { innermostShareOf, isInside, noProject } from '../../../domain/nodes/shares.ts';
import { MusterError } from '../../../lib/errors.ts';
import { readMounts } from '../../../lib/linux/mount-table.ts';
import { Slots } from '../../../lib/slots.ts';
import { readPrivateFile, writePrivateFile } from '../../../lib/system/private-files.ts';
import type { SharedDirectories } from '../inventory/ports.ts';

function stepToForget(path: string, project: string | undefined): string {
  if (project === undefined) return `"muster shares remove ${path}" there and share it again`;
  if (project === noProject)
    return `"muster shares create ${path}" there and remove that share again`;
  return '"muster deploy --allow storage-change"';
}

export function withMountCheck(
  directories: SharedDirectories,
  home: string,
  mountPoints: () => Promise<readonly string[]> = async () =>
    readMounts().map((it) => it.mountPoint),
): SharedDirectories {
  const file = join(home, 'share-mounts.json');
  const lock = new Slots(1);

  async function update(share: string, change: (known: readonly string[]) => readonly string[]) {
    using _ = await lock.take();
    const before = (await readPrivateFile(file)) ?? '{}';
    // Only this function writes the file.
    const stored = JSON.parse(before) as Record<string, readonly string[]>;
    const points = [...new Set(change(stored[share] ?? []))].filter((point) => point !== '/');
    const after = JSON.stringify({ ...stored, [share]: points.length > 0 ? points : undefined });
    if (after !== before) await writePrivateFile(file, after);
    return points;
  }

  return {
    async shareable(path, isWritable, owner) {
      const share = await directories.shareable(path, isWritable, owner);
      const mounted = await mountPoints();
      await update(share, () => mounted.filter((at) => isInside(share, at) || isInside(at, share)));
      return share;
    },
    async inspect(path, forgetsMounts) {
      const facts = await directories.inspect(path);
      if (forgetsMounts) await update(facts.real, () => []);
      return facts;
    },
    async find(mount, shares, isForEngine) {
      // Resolve the path first, because that triggers an automount.
      const found = await directories.find(mount, shares, isForEngine);
      const share = (mount.project ? null : innermostShareOf(shares, found.path)) ?? found.path;
      const isAround = (point: string) => isInside(found.path, point);
      const mounted = (await mountPoints()).filter(isAround);
      const expected = await update(share, (known) => [...known, ...mounted]);
      const missing = expected.find((point) => isAround(point) && !mounted.includes(point));
      if (missing === undefined) return found;
      const step = stepToForget(share, mount.project);
      throw new MusterError('UNAVAILABLE', `the file system at ${missing} is not mounted`, {
        reason: { code: 'path_missing' },
        details: `mount it on the node; to use the local disk instead, run ${step}`,
      });
    },
  };
}
