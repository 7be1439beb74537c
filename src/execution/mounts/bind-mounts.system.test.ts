/** Tests the sources of the bind mounts that a container engine makes as root. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { uploadsDirectory } from '../../domain/tasks/mount-points.ts';
import type { Launch } from '../ports.ts';
import { VolumeDirectories } from '../volumes/volumes.ts';
import { prepareBindMounts, seedVolumes } from './bind-mounts.ts';

const skip = process.getuid?.() !== 0 && 'needs root';

const launchIn = (directory: string): Launch => ({
  key: { taskId: 'task', attempt: 1 },
  directory,
  command: [],
  env: {},
  stdin: false,
  isolationLevel: 'container',
  network: 'none',
  leased: false,
  outputBytes: 0,
});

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
  const launch = { ...launchIn(directory), files: ['/app.conf'] };
  // An engine in another mount namespace resolves host paths.
  const mounter = { kind: 'engine', seesStage: false } as const;
  await seedVolumes(volumes, launch, mounter);
  const { binds } = await prepareBindMounts(volumes, launch, mounter);
  const uploaded = join(directory, 'uploads', 'file-0');
  await rm(uploaded, { force: true });
  await symlink(join(root, 'private'), uploaded);
  assert.equal(await readFile(binds[0]?.source ?? '', 'utf8'), 'uploaded');
});

test('a later daemon notices a replaced directory, but not a replaced file', {
  skip,
}, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-mounted-'));
  const directory = join(root, 'task.1');
  const volumes = new VolumeDirectories(root);
  t.after(async () => {
    await volumes.close([], directory);
    await rm(root, { recursive: true });
  });
  const data = join(root, 'data');
  const file = join(root, 'app.conf');
  for (const path of [directory, data]) await mkdir(path);
  await writeFile(file, '');
  const launch = {
    ...launchIn(directory),
    isService: true,
    mounts: { '/data': data, '/conf': file },
  };
  await prepareBindMounts(volumes, launch, { kind: 'engine', seesStage: false });
  const { mounted } = new VolumeDirectories(root);
  mounted.adopt(directory);
  await rename(file, `${file}~`);
  await writeFile(file, 'edited');
  assert.equal(await mounted.isReplaced(root), false);
  await rename(data, `${data}.old`);
  await mkdir(data);
  assert.equal(await mounted.isReplaced(data), true);
  assert.deepEqual(mounted.problemsOf('task.1', 0), { replacedMounts: ['/data'] });
  await rename(`${data}.old`, data);
  await until('the problem ends', async () => !(await mounted.isReplaced(data)));
});
