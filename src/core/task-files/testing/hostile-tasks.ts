/** Attacks on attempt directories by a task and by a compromised daemon. They run as any user. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { progressFile } from '../../../domain/tasks/mount-points.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { FileAttemptDirectories } from '../attempt-directories.ts';
import type { WorkKey } from '../ports/work-files.ts';
import { ProcessWorkFiles } from '../work-files.ts';

const isRoot = process.getuid?.() === 0;
const taskUid = 12_345;

interface Scene {
  readonly directories: FileAttemptDirectories;
  readonly workFiles: ProcessWorkFiles;
  readonly key: WorkKey;
  readonly directory: string;
  readonly work: string;
  /** A directory next to the attempts. Its file `secret` is readable by every user. */
  readonly outside: string;
}

/** Runs each attack in a new attempt under `root`. Rejects if one succeeds. */
export async function attackFiles(root: string): Promise<void> {
  const outside = join(root, 'outside');
  fs.mkdirSync(outside);
  fs.chmodSync(outside, 0o777);
  fs.writeFileSync(join(outside, 'secret'), 'secret\n', { mode: 0o644 });
  const clock = createSystemClock();
  const directories = new FileAttemptDirectories({ root, clock });
  const workFiles = new ProcessWorkFiles({ directories, clock });
  await directories.start();
  try {
    const attacks = [
      hostileInputs,
      hostileOutputs,
      hostileSources,
      ...(isRoot ? [foreignFiles] : []),
    ];
    for (const attack of [...attacks, symlinkRace]) {
      const key = { taskId: attack.name, attempt: 1 };
      const directory = await directories.create({ ...key, spec: { command: ['x'] }, leaseMs: 1 });
      await attack({
        directories,
        workFiles,
        key,
        directory,
        work: join(directory, 'work'),
        outside,
      });
      await directories.retire(key, { output: false, work: false });
      const { uid, mode } = fs.statSync(join(outside, 'secret'));
      assert.deepEqual(
        [fs.readdirSync(outside), uid, mode & 0o777],
        [['secret'], process.getuid?.(), 0o644],
      );
    }
  } finally {
    workFiles.stop();
    directories.stop();
  }
}

/** Creates files as a task would, under its own uid if this process is root. */
function runTask({ work, outside }: Scene, script: string): void {
  const own = isRoot ? `; chown -hR ${taskUid} .` : '';
  execFileSync('sh', ['-ec', script + own, outside], { cwd: work });
}

async function readSource({ workFiles, key }: Scene, source: string): Promise<string> {
  const file = { path: 'x', source, sizeBytes: 1, mode: 0o644 };
  return await text(workFiles.stream(key, [file], false).body);
}

async function hostileInputs(scene: Scene): Promise<void> {
  const { directories, workFiles, key, directory, work, outside } = scene;
  const place = (taskId: string, path: string, mode = 0o644) =>
    workFiles.placeStream({ ...key, taskId }, path, Readable.from([Buffer.from('x')]), mode);
  const escaped = ['\\x2E\\x2E/x', 'a\\x2F..\\x2F..\\x2Fx', '..\\x00/x'];
  for (const path of ['../x', 'a/../../x', join(outside, 'x'), ...escaped])
    await assert.rejects(place(key.taskId, path), { code: 'INVALID_ARGUMENT' }, path);
  for (const where of [outside, '..', '../../../outside', `${key.taskId}.1/../a`])
    await assert.rejects(place(where, 'x'), { code: 'INVALID_ARGUMENT' }, where);
  await place(key.taskId, 'caf\\xE9/program', 0o6755);
  await directories.recallWork(directory);
  assert.equal(fs.statSync(Buffer.from(`${work}/caf\xe9/program`, 'latin1')).mode & 0o7777, 0o755);
  assert.deepEqual(fs.readdirSync(directory).sort(), ['assignment.json', 'work']);
}

async function hostileOutputs(scene: Scene): Promise<void> {
  const { directories, workFiles, key, directory } = scene;
  runTask(
    scene,
    `printf 1 >plain; printf 2 >"$(printf '\\300\\256\\377')"; printf 3 >'\\x2E\\x2E'; ln plain hard
    mkfifo fifo; ln -s "$0/secret" link; ln -s "$0" directory; ln -s ../../../outside up; ln -s loop loop
    ln -s "$0/secret" ${progressFile}; ln -s "$PWD/plain" absolute; ln -s ../work/plain relative
    mkdir -p deep/${'d/'.repeat(700)}`,
  );
  assert.equal(await directories.progressOf(directory), null);
  const found = await workFiles.collect(key, ['*', 'directory/secret', 'up/secret']);
  const read = [];
  for (const file of found.filter(({ problem }) => problem === undefined))
    read.push(`${file.path} ${await text(workFiles.stream(key, [file], false).body)}`);
  const odd = ['\\x5Cx2E\\x5Cx2E 3', '\\xC0\\xAE\\xFF 2'];
  assert.deepEqual(read, [...odd, 'absolute 1', 'hard 1', 'plain 1', 'relative 1']);
  const failed = { command: ['./fifo'], files: ['link'], exitCode: 127, neverRan: true };
  const assignment = { ...key, spec: { command: ['x'], setup: 'x' }, leaseMs: 1 };
  assert.match((await workFiles.explainStartFailure(assignment, failed)) ?? '', /does not exist/);
  assert.doesNotMatch(String(await workFiles.missing(key, ['directory/s*t.'], [])), /secret/);
}

async function hostileSources(scene: Scene): Promise<void> {
  const { directories, workFiles, key } = scene;
  runTask(scene, 'printf 1 >plain; mkfifo fifo; ln -s "$0/secret" link; ln -s "$0" directory');
  assert.equal(await readSource(scene, 'plain'), '1');
  const sources = ['assignment.json', '../assignment.json', '\\x2E\\x2E/assignment.json'];
  sources.push(join(scene.outside, 'secret'), `./${scene.outside}/secret`, 'link', 'fifo');
  // Test a symlinked directory only as root. Otherwise the daemon is the same process and has the
  // same privileges, so it would gain nothing.
  if (isRoot) sources.push('directory/secret');
  for (const source of sources) {
    await assert.rejects(readSource(scene, source), Error, source);
    const files = [{ path: 'x', source, sizeBytes: 1, mode: 0o644 }];
    await assert.rejects(text(workFiles.stream(key, files, true).body), Error, source);
  }

  await assert.rejects(directories.openLog(scene.outside, 'stdout', false), {
    code: 'INVALID_ARGUMENT',
  });
}

/**
 * Attacks with hard links to another user's file, which a kernel without `fs.protected_hardlinks`
 * allows.
 */
async function foreignFiles(scene: Scene): Promise<void> {
  const { directories, workFiles, key, directory, work, outside } = scene;
  runTask(scene, 'printf 1 >setuid');
  fs.chmodSync(join(work, 'setuid'), 0o6755);
  for (const name of ['hard', progressFile]) fs.linkSync(join(outside, 'secret'), join(work, name));
  assert.equal(await directories.progressOf(directory), null);
  const found = await workFiles.collect(key, ['*']);
  assert.deepEqual(
    found.map(({ problem, mode }) => problem ?? mode),
    ['the file belongs to another user', 0o755],
  );
  await assert.rejects(readSource(scene, 'hard'), { code: 'CONFLICT' });
  await directories.recallWork(directory);
  assert.equal(fs.statSync(join(work, 'setuid')).mode & 0o6000, 0);
}

/** A process of the task survives, and keeps replacing a file and a directory with symbolic links. */
async function symlinkRace(scene: Scene): Promise<void> {
  const { workFiles, key, work } = scene;
  runTask(scene, 'mkdir d; printf 1 | tee f >d/secret; ln -s "$0" dl; ln -s "$0/secret" fl');
  // Swap directories only as root, because only chroot protects against that. Without root, a task
  // has the node's uid and can read the files anyway.
  const names = JSON.stringify(isRoot ? ['f', 'fl', 'd', 'dl'] : ['f', 'fl']);
  const swap = `const { renameSync: move } = require('node:fs'); console.log();
    for (;;) for (const name of ${names}) try { move(name, 'x'); move('x', name); } catch {}`;
  const attacker = spawn(process.execPath, ['-e', swap], { cwd: work });
  try {
    await once(attacker.stdout, 'data');
    for (let round = 0; round < 40; round++) {
      // The search may fail, but it must not report the size of a file outside.
      const found = await workFiles.collect(key, ['x']).catch(() => []);
      assert.ok(found.every(({ sizeBytes }) => sizeBytes <= 1));
      for (const source of ['x', 'x/secret'])
        assert.equal(await readSource(scene, source).catch(() => '1'), '1');
    }
    for (let round = 0; round < 40; round++) {
      const input = Readable.from([Buffer.from('1')]);
      if (isRoot)
        await workFiles.placeStream(key, `x/${round}`, input, 0o644).catch(() => undefined);
    }
  } finally {
    attacker.kill('SIGKILL');
    await once(attacker, 'exit');
  }
}
