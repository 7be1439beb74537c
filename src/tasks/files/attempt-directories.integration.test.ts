import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFile,
  chmod,
  chown,
  link,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { createSmallDisk, whyNoSmallDisks } from '../../../tests/support/small-disk.ts';
import { until } from '../../../tests/support/until.ts';
import { readDiskSpace } from '../../cluster/inventory/probes/live-metrics.ts';
import { limits } from '../../lib/limits.ts';
import { createSystemClock, nextTurn } from '../../lib/system/clock.ts';
import { progressFile } from '../model/spec.ts';
import { FileAttemptDirectories, type FileAttemptDirectoriesDeps } from './attempt-directories.ts';
import { collectFiles } from './collect-files.ts';

let root = '';
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'muster-attempts-'));
});
afterEach(async () => {
  await rm(root, { recursive: true, force: true });
});

const clock = createSystemClock();
const keepsOutput = { output: true, work: false };

async function started(
  bounds: Partial<FileAttemptDirectoriesDeps> = {},
): Promise<FileAttemptDirectories> {
  const directories = new FileAttemptDirectories({ root, clock, ...bounds });
  await directories.start();
  return directories;
}

const assignment = (taskId: string, attempt = 1) => ({
  taskId,
  attempt,
  spec: { command: ['true'] },
  leaseMs: 30_000,
});

test('an archive of files with holes takes no more than they do, and one that nobody would take is not begun', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const produced = async (path: string, sizeBytes: number) => {
    const absolutePath = join(directory, 'work', path);
    await writeFile(absolutePath, 'x');
    await truncate(absolutePath, sizeBytes);
    return { path, absolutePath, sizeBytes, mode: 0o644 };
  };
  const files = [await produced('a', 40 << 20), await produced('b', 40 << 20)];
  const packed = await directories.pack(directory, files);
  const archive = join(directory, 'outputs.tar');
  const { size, blocks } = await stat(archive);
  assert.equal(size, packed.sizeBytes);
  assert.ok(blocks * 512 < 1 << 20, `${blocks}`);
  const listed = spawnSync('tar', ['--list', '--verbose', '--file', archive], { encoding: 'utf8' });
  assert.match(listed.stdout, / 41943040 .* a\n.* 41943040 .* b\n/);
  const huge = [...files, await produced('c', limits.blobBytesMax)];
  await assert.rejects(directories.pack(directory, huge), { code: 'PAYLOAD_TOO_LARGE' });
  assert.equal((await stat(archive)).size, size);
});

test('an attempt that was not retired is found again by the next daemon', async () => {
  const first = await started();
  const directory = await first.create(assignment('a'));
  await first.create(assignment('b', 3));
  await first.retire({ taskId: 'b', attempt: 3 }, keepsOutput);
  const found = await (await started()).unfinished();
  const pauses = { totalMs: 0, ranMs: null };
  assert.deepEqual(found, [{ assignment: assignment('a'), directory, pauses }]);
});

test('the progress of a task is its last whole line, whatever it puts there', async () => {
  const directories = new FileAttemptDirectories({ root, clock });
  await mkdir(join(root, 'a', 'work'), { recursive: true });
  const path = join(root, 'a', 'work', progressFile);
  const progress = () => directories.progressOf(join(root, 'a'));
  assert.equal(await progress(), null);
  await writeFile(path, `${'x'.repeat(9000)}\n1% one\n20% \u001b[31mtwo\n\n30% thr`);
  const said = (await progress()) ?? '';
  assert.ok(said.startsWith('20% ') && said.endsWith('two') && !said.includes('\u001b'), said);
  await rm(path);
  await symlink('/etc/passwd', path);
  assert.equal(await progress(), null);
  await rm(path);
  spawnSync('mkfifo', [path]);
  assert.equal(await progress(), null);
});

test('how long an attempt was paused is known to the next daemon', async () => {
  const first = await started();
  const pauses = { totalMs: 5000, ranMs: 60_000 };
  await first.savePauses(await first.create(assignment('a')), pauses);
  const [found] = await (await started()).unfinished();
  assert.deepEqual(found?.pauses, pauses);
});

test('a folder whose creation was cut short counts as never started and goes', async () => {
  await started();
  await mkdir(join(root, 'active', 'half.1', 'work'), { recursive: true });
  assert.deepEqual(await (await started()).unfinished(), []);
  assert.deepEqual(await readdir(join(root, 'active')), []);
});

test('history keeps the newest and the output of a retired attempt is still found', async () => {
  const directories = await started({ endedMax: 2 });
  for (const id of ['a', 'b', 'c']) {
    await directories.create(assignment(id));
    await directories.retire({ taskId: id, attempt: 1 }, keepsOutput);
  }
  assert.equal(await directories.locate({ taskId: 'a', attempt: 1 }), undefined);
  assert.equal(await directories.locate({ taskId: 'c', attempt: 1 }), join(root, 'ended', 'c.1'));
});

test('a task that ends again and again takes no history from others', async () => {
  const directories = await started({ endedMax: 3 });
  const retire = async (id: string, attempt: number) => {
    await directories.create({ ...assignment(id), attempt });
    await directories.retire({ taskId: id, attempt }, keepsOutput);
  };
  await retire('neighbour', 1);
  for (let attempt = 1; attempt <= 9; attempt++) await retire('bad', attempt);
  const kept = (await readdir(join(root, 'ended'))).sort();
  assert.deepEqual(kept, ['bad.8', 'bad.9', 'neighbour.1']);
});

test('history is bounded by bytes, too, across daemons, and the newest stays whatever its size', async () => {
  const bounds = { endedBytesMax: 10 };
  const retire = async (directories: FileAttemptDirectories, id: string, bytes: number) => {
    await writeFile(join(await directories.create(assignment(id)), 'stdout'), Buffer.alloc(bytes));
    await directories.retire({ taskId: id, attempt: 1 }, keepsOutput);
  };
  const kept = async () => (await readdir(join(root, 'ended'))).sort();
  const first = await started(bounds);
  for (const id of ['a', 'b', 'c']) await retire(first, id, 5);
  assert.deepEqual(await kept(), ['b.1', 'c.1']);
  await retire(await started(bounds), 'd', 11);
  assert.deepEqual(await kept(), ['d.1']);
});

test('ended attempts have a tenth of a small disk at most, and all of it goes when the disk is low', {
  skip: whyNoSmallDisks,
}, async (t) => {
  const disk = createSmallDisk(100);
  t.after(() => disk.remove());
  const directories = await started({ root: disk.directory });
  const kept = async () => (await readdir(join(disk.directory, 'ended'))).sort();
  for (const id of ['a', 'b', 'c', 'd']) {
    const directory = await directories.create(assignment(id));
    await writeFile(join(directory, 'stdout'), Buffer.alloc(4 << 20));
    await directories.retire({ taskId: id, attempt: 1 }, keepsOutput);
  }
  assert.deepEqual(await kept(), ['c.1', 'd.1']);
  while ((await readdir(join(disk.directory, 'trash'))).length > 0) await nextTurn();
  disk.fill(14 << 20);
  await directories.create(assignment('e'));
  assert.deepEqual(await kept(), ['d.1'], 'no more than it takes');
  disk.clear();
  disk.fill();
  await directories.create(assignment('f'));
  assert.deepEqual(await kept(), []);
});

test('what an attempt has filled the disk with is gone once it has retired', {
  skip: whyNoSmallDisks,
}, async (t) => {
  const disk = createSmallDisk(48);
  t.after(() => disk.remove());
  const directories = await started({ root: disk.directory });
  for (const work of [false, true]) {
    const directory = await directories.create(assignment('a'));
    await writeFile(join(directory, 'work', 'x'), Buffer.alloc(44 << 20));
    await directories.retire({ taskId: 'a', attempt: 1 }, { output: false, work });
    assert.ok(
      (await readDiskSpace(disk.directory)).freeBytes > 40 << 20,
      `keeps its files: ${work}`,
    );
  }
});

test('a node that can make no folder says so as its own fault', async (t) => {
  const directories = await started();
  await rm(join(root, 'active'), { recursive: true });
  await writeFile(join(root, 'active'), 'no folder');
  await assert.rejects(directories.create(assignment('a')), { code: 'UNAVAILABLE' });
  await directories.makeRoom();
  assert.equal(directories.isWritable, false);
  await rm(join(root, 'active'));
  await mkdir(join(root, 'active'));
  await directories.makeRoom();
  assert.equal(directories.isWritable, true);
  if (whyNoSmallDisks) return;
  const disk = createSmallDisk(10);
  t.after(() => disk.remove());
  const onDisk = await started({ root: disk.directory });
  assert.ok((await readDiskSpace(disk.directory)).freeBytes > 0);
  disk.makeReadOnly();
  await assert.rejects(onDisk.create(assignment('a')), { code: 'STORAGE_FULL' });
  // So it is given no tasks.
  assert.equal((await readDiskSpace(disk.directory)).freeBytes, 0);
});

test('of a retired attempt only its output stays, and the rest is deleted soon', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'work', 'scratch'), 'large');
  await writeFile(join(directory, 'stdout'), 'output');
  await directories.retire({ taskId: 'a', attempt: 1 }, keepsOutput);
  const kept = await readdir(join(root, 'ended', 'a.1'));
  assert.deepEqual(kept.sort(), ['assignment.json', 'stdout']);
  // The uid of the attempt, which owns `work`, is used again.
  assert.equal((await stat(join(root, 'trash'))).mode & 0o777, 0o700);
  while ((await readdir(join(root, 'trash'))).length > 0) await nextTurn();
});

test('a task id that could lead out of the folder is refused', async () => {
  const directories = await started();
  await assert.rejects(directories.create(assignment('../../etc')), /task id/);
});

test('the tail of an output stream is its last bytes and its whole size', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  assert.deepEqual(await directories.tail(directory, 'stdout'), { size_bytes: 0, tail_base64: '' });
  const text = `${'x'.repeat(limits.outputTailBytesMax)}end`;
  await writeFile(join(directory, 'stdout'), text);
  const tail = await directories.tail(directory, 'stdout');
  assert.equal(tail.size_bytes, text.length);
  assert.equal(
    Buffer.from(tail.tail_base64, 'base64').toString(),
    text.slice(-limits.outputTailBytesMax),
  );
});

test('outputs are regular files inside the work folder, and nothing outside that a link leads to', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'out', 'deep'), { recursive: true });
  await writeFile(join(work, 'out', 'one'), '1');
  await writeFile(join(work, 'out', 'deep', 'two'), '22');
  await symlink('/etc/hostname', join(work, 'out', 'file-link'));
  await symlink('/etc', join(work, 'out', 'folder-link'));
  const paths = async (...globs: string[]) =>
    (await directories.collect(directory, globs)).map(({ path }) => path);
  assert.deepEqual(await paths('out/o*'), ['out/one']);
  assert.deepEqual(await paths('out/**'), ['out/deep/two', 'out/one']);
  assert.deepEqual(await paths('out/folder-link/*', 'out/folder-link/passwd'), []);
  assert.deepEqual(await paths('out/file-link'), []);
  assert.deepEqual(await paths('../assignment.json', '/etc/passwd', '../../**'), []);
});

test('outputs have their names as bytes, and one that is too long comes with the reason', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  const long = Array.from({ length: 6 }, () => 'x'.repeat(200)).join('/');
  await mkdir(join(work, 'd', long), { recursive: true });
  const names = ['good', 'a\\b', `d/${long}/y`];
  for (const name of names) await writeFile(join(work, name), '1');
  // In Latin-1, as older programs write it.
  await writeFile(Buffer.from(`${work}/caf\xe9`, 'latin1'), '1');
  await mkdir(Buffer.from(`${work}/d\xe9`, 'latin1'));
  await writeFile(Buffer.from(`${work}/d\xe9/\xff`, 'latin1'), '22');
  const collected = await directories.collect(directory, ['*']);
  assert.deepEqual(
    collected.map(({ path, sizeBytes, problem }) => [path.slice(0, 10), problem ?? sizeBytes]),
    [
      ['a\\x5Cb', 1],
      ['caf\\xE9', 1],
      ['d/xxxxxxxx', 'its path is too long'],
      ['d\\xE9/\\xFF', 2],
      ['good', 1],
    ],
  );
});

test('folders that a task has closed are deleted, also by a daemon that is not root', async (t) => {
  const program = `
    import { existsSync, mkdirSync, chmodSync, writeFileSync, readdirSync } from 'node:fs';
    import { FileAttemptDirectories } from ${JSON.stringify(join(import.meta.dirname, 'attempt-directories.ts'))};
    import { createSystemClock } from ${JSON.stringify(join(import.meta.dirname, '../../lib/system/clock.ts'))};
    const root = ${JSON.stringify(join(root, 'own'))};
    const folders = new FileAttemptDirectories({ root, clock: createSystemClock() });
    await folders.start();
    const folder = await folders.create({ taskId: 'a', attempt: 1, spec: { command: ['x'] }, leaseMs: 1 });
    const inner = folder + '/work/module';
    mkdirSync(inner);
    writeFileSync(inner + '/file', '');
    for (const path of [inner, folder + '/work']) chmodSync(path, 0o555);
    await folders.retire({ taskId: 'a', attempt: 1 }, { output: true, work: false });
    while (existsSync(root + '/ended/a.1/work') || readdirSync(root + '/trash').length > 0) await Bun.sleep(20);`;
  await chmod(root, 0o777);
  const ids = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};
  const daemon = spawnSync(process.execPath, ['-e', program], {
    ...ids,
    cwd: '/',
    env: { PATH: process.env['PATH'] ?? '', HOME: '/tmp' },
    encoding: 'utf8',
    timeout: 30_000,
  });
  if (daemon.error && 'code' in daemon.error && daemon.error.code === 'EACCES') {
    return t.skip('other users cannot run this Bun');
  }
  assert.deepEqual([daemon.status, daemon.stderr], [0, '']);
});

test('a link to a file or a folder of the task stands for what it leads to', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  for (const name of ['blobs', 'model', 'x86']) await mkdir(join(work, name));
  await writeFile(join(work, 'blobs', 'ab12'), 'weights');
  await writeFile(join(work, 'x86', 'app'), 'x');
  await symlink('blobs/ab12', join(work, 'best'));
  await symlink('../blobs/ab12', join(work, 'model', 'w.bin'));
  await symlink('x86', join(work, 'release'));
  const collected = await directories.collect(directory, ['best', 'model', 'release/*']);
  assert.deepEqual(
    collected.map(({ path, sizeBytes }) => [path, sizeBytes]),
    [
      ['best', 7],
      ['model/w.bin', 7],
      ['release/app', 1],
    ],
  );
});

test('a link with the whole path that a task sees in its sandbox leads there, and nowhere else', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'runs', '100'), { recursive: true });
  await writeFile(join(work, 'runs', '100', 'w.pt'), 'weights');
  const links = {
    best: '/work/runs/100/w.pt',
    latest: '/work/runs/./100/',
    other: '/work/latest/../100/w.pt',
    out: '/work/../../assignment.json',
    else: '/workshop/runs',
    round: '/work/round',
    gone: '/work/gone/w.pt',
  };
  for (const [name, target] of Object.entries(links)) await symlink(target, join(work, name));
  const collected = await directories.collect(directory, [
    'best',
    'latest',
    'other',
    'out',
    'else',
    'round',
  ]);
  assert.deepEqual(
    collected.map(({ path, sizeBytes }) => [path, sizeBytes]),
    ['best', 'latest/w.pt', 'other'].map((path) => [path, 7]),
  );
  const [missing = ''] = await directories.missing(directory, ['latest/*.txt'], []);
  assert.match(missing, /but there is latest\/w\.pt/);
  assert.match((await directories.missing(directory, ['gone'], []))[0] ?? '', /a link to nothing/);
});

test('why a command did not begin is said in words that help', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const elf = (machine: number) => {
    const head = Buffer.alloc(64);
    head.write('\x7fELF\x02\x01', 'latin1');
    head.writeUInt16LE(machine, 18);
    return head;
  };
  const [own, other] = process.arch === 'arm64' ? [183, 62] : [62, 183];
  const files = {
    windows: '#!/bin/sh\r\n',
    old: '#!/usr/bin/python2.7 -u\n',
    own: elf(own),
    other: elf(other),
  };
  for (const [name, content] of Object.entries(files))
    await writeFile(join(directory, 'work', name), content);
  const why = (program: string, exitCode: number, neverRan = true) =>
    directories.whyNotStarted(directory, {
      command: [program],
      files: ['windows'],
      exitCode,
      neverRan,
    });
  const alone = (program: string, exitCode = 127) =>
    directories.whyNotStarted(directory, {
      command: [program],
      files: [],
      exitCode,
      neverRan: true,
    });
  assert.match((await why('make', 127, false)) ?? '', /^windows has the line ends of Windows/);
  assert.match((await why('./other', 2, false)) ?? '', /is made for (arm64|x64), .*: --arch /);
  assert.match((await alone('./own')) ?? '', /another C library/);
  assert.match((await alone('./own', 126)) ?? '', /chmod \+x/);
  assert.match((await alone('./old')) ?? '', /run by \/usr\/bin\/python2\.7, which is not there/);
  assert.match((await alone('./job.sh')) ?? '', /there is no \.\/job\.sh; --input/);
  assert.match((await alone('ls -la')) ?? '', /sh -c/);
  assert.match((await alone('cargo')) ?? '', /no program cargo/);
  assert.equal(await why('./own', 2, false), undefined);
  assert.equal(await why('make', 1, false), undefined);
});

test('of what was asked for and is not there, the near miss is told, and nothing from outside', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'results', 'deep'), { recursive: true });
  await writeFile(join(work, 'results', 'one.csv'), '1');
  await symlink('/etc', join(work, 'etc'));
  const missing = async (...globs: string[]) => {
    const found = await directories.collect(directory, globs);
    return directories.missing(
      directory,
      globs,
      found.map(({ path }) => path),
    );
  };
  assert.deepEqual(await missing('results/*', 'results/deep'), []);
  const no = 'no output file matches';
  assert.deepEqual(await missing('resluts/*'), [`${no} resluts/*, but there is results`]);
  assert.deepEqual(await missing('results/*.txt'), [
    `${no} results/*.txt, but there is results/deep, results/one.csv`,
  ]);
  for (const glob of ['etc/passwd', 'etc'])
    assert.match((await missing(glob))[0] ?? '', /a link to/);
  // To compare thousands of them with thousands of files would hold up the whole node.
  assert.equal((await missing(...Array.from({ length: 100 }, (_, at) => `no${at}`))).length, 10);
});

test('the files of an attempt that were not stored stay for a day, also over a restart', async () => {
  const timers: { ms: number; act: () => void }[] = [];
  const later = (ms: number, act: () => void) => {
    timers.push({ ms, act });
    return () => {};
  };
  const slow = { ...createSystemClock(), after: later };
  const directories = new FileAttemptDirectories({ root, clock: slow });
  await directories.start();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'work', 'result'), 'precious');
  await directories.retire({ taskId: 'a', attempt: 1 }, { output: false, work: true });
  const kept = join(root, 'ended', 'a.1', 'work', 'result');
  assert.equal(await readFile(kept, 'utf8'), 'precious');
  timers.length = 0;
  const wrong = { ...slow, wallNow: () => slow.wallNow() + 10 * limits.keptWorkMs };
  await new FileAttemptDirectories({ root, clock: wrong }).start();
  assert.equal(timers.shift()?.ms, limits.clockSettlesMs, 'the clock may be set by then');
  await new FileAttemptDirectories({ root, clock: slow }).start();
  const [end] = timers;
  assert.ok(end && end.ms > limits.keptWorkMs - 3_600_000 && end.ms <= limits.keptWorkMs);
  end.act();
  await until('it is gone', () =>
    stat(kept).then(
      () => false,
      () => true,
    ),
  );
});

test('a folder stands for all files below it, also hidden ones, and links go round in no circles', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'out', 'deep'), { recursive: true });
  await writeFile(join(work, 'out', '.one'), '1');
  await writeFile(join(work, 'out', 'deep', 'two'), '22');
  for (let i = 0; i < 5; i++) await symlink('.', join(work, 'out', `circle-${i}`));
  const all = ['out/.one', 'out/deep/two'];
  for (const glob of ['out', 'out/', './out', 'o*']) {
    const collected = await directories.collect(directory, [glob]);
    assert.deepEqual(
      collected.map(({ path }) => path),
      all,
      glob,
    );
  }
  const [two] = await directories.collect(directory, ['**/two']);
  assert.equal(two?.path, 'out/deep/two');
});

test('a pattern that fits in very many ways is looked for in no time, and braces mean themselves', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  for (const name of ['a'.repeat(200), 'x{1,2}'])
    await writeFile(join(directory, 'work', name), '');
  const hostile = ['*a'.repeat(30) + 'b', '{a,b}'.repeat(28), '**/*a'.repeat(30)];
  const collected = await directories.collect(directory, [...hostile, 'x{1,2}']);
  assert.deepEqual(
    collected.map(({ path }) => path),
    ['x{1,2}'],
  );
});

test('outputs that twice were the end of a daemon are looked for no third time', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  for (let i = 0; i < 500; i++) await writeFile(join(directory, 'work', `${i}`), '');
  assert.equal((await directories.collect(directory, ['*'])).length, 500);
  // A daemon that ends while it looks, as if what it sees were the cause.
  const program = `
    import { statSync } from 'node:fs';
    import { FileAttemptDirectories } from ${JSON.stringify(join(import.meta.dirname, 'attempt-directories.ts'))};
    const [root, folder] = ${JSON.stringify([root, directory])};
    new FileAttemptDirectories({ root }).collect(folder, ['*']).then(() => process.exit(1));
    const begun = () => statSync(folder + '/collecting', { throwIfNoEntry: false })?.size ?? 0;
    while (begun() < Number(process.argv[1])) await new Promise(setImmediate);
    process.kill(process.pid, 'SIGKILL');`;
  for (const time of ['1', '2']) {
    const daemon = spawnSync(process.execPath, ['-e', program, time], { encoding: 'utf8' });
    assert.equal(daemon.signal, 'SIGKILL', daemon.stderr);
  }
  await assert.rejects(directories.collect(directory, ['*']), {
    message: /this node ended 2 times/,
  });
});

test("another user's file under a second name is no output", async (t) => {
  if (process.getuid?.() !== 0) return t.skip('only root can give files away');
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(root, 'secret'), '');
  await link(join(root, 'secret'), join(directory, 'work', 'mine'));
  await chown(join(directory, 'work'), 12_345, 12_345);
  const [file] = await directories.collect(directory, ['mine']);
  assert.equal(file?.problem, 'it belongs to another user');
});

test('a file that a daemon without the rights of root may not read keeps the others from nobody', async (t) => {
  const work = join(root, 'work');
  await mkdir(work);
  for (const name of ['open', 'closed']) await writeFile(join(work, name), name);
  await chmod(join(work, 'closed'), 0o200);
  if (process.geteuid?.() === 0) {
    for (const path of [root, work, join(work, 'open'), join(work, 'closed')])
      await chown(path, 65_534, 65_534);
    process.seteuid?.(65_534);
    t.after(() => process.seteuid?.(0));
  }
  const found = await collectFiles(work, ['*']);
  assert.deepEqual(
    found.map(({ path, problem }) => [path, problem]),
    [
      ['closed', 'it cannot be read'],
      ['open', undefined],
    ],
  );
});

test('what was left of an attempt is found for as long as it is kept, without what was sent along', async () => {
  const directories = await started();
  const key = { taskId: 'a', attempt: 1 };
  const inputs = ['in/data', '[x]*'].map((path) => ({ path, sha256: '', size_bytes: 1 }));
  const directory = await directories.create({
    ...assignment('a'),
    spec: { command: ['x'], inputs },
  });
  for (const name of ['in/data', 'in/result', '[x]*', 'x', '.hidden']) {
    await mkdir(join(directory, 'work', 'in'), { recursive: true });
    await writeFile(join(directory, 'work', name), name);
  }
  const found = async (path: string, isPattern: boolean) =>
    (await directories.kept(key, path, isPattern)).map((file) => file.path);
  const notKept = { code: 'NOT_FOUND', message: /keeps no files/ };
  await assert.rejects(found('*', true), notKept, 'before its end it may still write there');
  await directories.retire(key, { output: false, work: true });
  assert.deepEqual(await found('*', true), ['in/result', 'x']);
  assert.deepEqual(await found('in', true), ['in/result']);
  assert.deepEqual(await found('in/data', true), ['in/data']);
  assert.deepEqual(await found('[x]*', false), ['[x]*']);
  assert.deepEqual(await found('.hidden', false), ['.hidden']);
  await assert.rejects(found('in', false), { code: 'NOT_FOUND', message: /no such file/ });
  await directories.delete(key);
  await assert.rejects(found('*', true), notKept);
  assert.deepEqual(await readdir(join(root, 'ended')), []);
});

test('a folder with too many files is not listed, but what is named in it is found', async () => {
  const directory = await (await started()).create(assignment('a'));
  const work = join(directory, 'work');
  await writeFile(join(work, 'a'), '');
  await assert.rejects(collectFiles(work, ['*'], 1), { code: 'PAYLOAD_TOO_LARGE' });
  assert.equal((await collectFiles(work, ['a'], 1)).length, 1);
});

test('inputs are copies with their mode and never replace what is there', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const source = join(root, 'source');
  await writeFile(source, 'data');
  await directories.placeInput(directory, 'in/data', source, 0o600);
  assert.equal(await readFile(join(directory, 'work', 'in', 'data'), 'utf8'), 'data');
  await assert.rejects(directories.placeInput(directory, 'in/data', source, 0o600), {
    code: 'EEXIST',
  });
  for (const path of ['../data', 'in/../../data'])
    await assert.rejects(
      directories.placeInput(directory, path, source, 0o600),
      /in the work folder/,
    );
});

test('following a file gives every byte, also of one that does not exist yet, and ends with it', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const ended = Promise.withResolvers<void>();
  const stream = directories.read(directory, 'stdout', 2, ended.promise);
  const seen: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => seen.push(chunk));
  const first = once(stream, 'data');
  await writeFile(join(directory, 'stdout'), '0123');
  await first;
  const second = once(stream, 'data');
  await appendFile(join(directory, 'stdout'), '45');
  await second;
  await appendFile(join(directory, 'stdout'), '67');
  ended.resolve();
  await once(stream, 'end');
  assert.equal(Buffer.concat(seen).toString(), '234567');
});

test('without following, what is there is read and the stream ends', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'stderr'), 'oops');
  const pieces = await directories.read(directory, 'stderr', 1, null).toArray();
  assert.equal(Buffer.concat(pieces).toString(), 'ops');
});

test('a follower that goes away lets go of the file', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'stdout'), 'x');
  const stream = directories.read(directory, 'stdout', 0, new Promise(() => {}));
  await once(stream, 'data');
  stream.destroy();
  const isOpen = async () => {
    const targets = (await readdir('/proc/self/fd')).map((fd) =>
      readlink(`/proc/self/fd/${fd}`).catch(() => ''),
    );
    return (await Promise.all(targets)).includes(join(directory, 'stdout'));
  };
  while (await isOpen()) await new Promise((resolve) => setImmediate(resolve));
});

test('output is read whole also when its attempt is retired before the file is open', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('quick'));
  await writeFile(join(directory, 'stdout'), 'all of it');
  const stream = directories.read(directory, 'stdout', 0, null);
  await directories.retire({ taskId: 'quick', attempt: 1 }, keepsOutput);
  assert.equal(String(Buffer.concat(await stream.toArray())), 'all of it');
  const late = directories.read(directory, 'stdout', 4, null);
  assert.equal(String(Buffer.concat(await late.toArray())), 'of it');
});
