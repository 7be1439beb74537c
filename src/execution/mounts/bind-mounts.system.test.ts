/** Tests the sources of the bind mounts that a container engine makes as root. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { uploadsDirectory } from '../../domain/tasks/mount-points.ts';
import type { Launch } from '../ports.ts';
import { VolumeDirectories } from '../volumes/volumes.ts';
import { prepareBindMounts, seedVolumes } from './bind-mounts.ts';

const skip = process.getuid?.() !== 0 && 'needs root';

test('replacing an uploaded file with a link cannot redirect its mount', { skip }, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-uploads-'));
  const directory = join(root, 'task.1');
  const volumes = new VolumeDirectories(root);
  t.after(async () => {
    await volumes.close([], directory);
    await rm(root, { recursive: true });
  });
  await mkdir(join(directory, 'work', uploadsDirectory), { recursive: true });
  await writeFile(join(directory, 'work', uploadsDirectory, 'file-0'), 'uploaded');
  await writeFile(join(root, 'private'), 'of the host');
  const launch: Launch = {
    key: { taskId: 'task', attempt: 1 },
    directory,
    command: [],
    env: {},
    stdin: false,
    isolationLevel: 'container',
    network: 'none',
    leased: false,
    outputBytes: 0,
    files: ['/app.conf'],
  };
  // An engine in another mount namespace resolves host paths.
  const mounter = { kind: 'engine', seesStage: false } as const;
  await seedVolumes(volumes, launch, mounter);
  const { binds } = await prepareBindMounts(volumes, launch, mounter);
  const uploaded = join(directory, 'uploads', 'file-0');
  await rm(uploaded, { force: true });
  await symlink(join(root, 'private'), uploaded);
  assert.equal(await readFile(binds[0]?.source ?? '', 'utf8'), 'uploaded');
});
