/** Boots a machine that has the test image and the releases, but no installation of Muster. */
import { join } from 'node:path';
import { prepareBoot } from './boot.ts';
import { addImage } from './image.ts';
import type { Owner } from './owner.ts';
import { writeReleases } from './release.ts';
import { createRoot } from './root-file-system.ts';

/** @param customise Changes the root file system before the boot. */
export async function startMachine(
  { kind, machine }: Owner,
  customise?: (root: string) => Promise<void>,
): Promise<void> {
  await machine.start(async (directory) => {
    const root = join(directory, 'root');
    await createRoot(kind, root);
    await addImage(kind.distribution.architecture, root);
    await writeReleases(kind, join(root, 'srv', 'release'));
    await customise?.(root);
    return await prepareBoot(kind, root);
  });
}
