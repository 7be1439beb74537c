/**
 * Integration tests for attempt directories: retention, output collection, inputs and log reading.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFile,
  chmod,
  chown,
  mkdir,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { progressFile } from '../../domain/tasks/mount-points.ts';
import { createSystemClock, nextTurn } from '../../lib/system/clock.ts';
import { FileAttemptDirectories } from './attempt-directories.ts';
import { collectFiles } from './confined/collect-files.ts';
import { logReader } from './follow-file.ts';
import { assignment, keepsOutput, useAttemptDirectories } from './testing/attempt-directories.ts';

const { root, clock, started, filesOf } = useAttemptDirectories();
const a = assignment('a');

test('an archive of outputs has its announced size, whatever the number of files', async () => {
  const directories = await started();
  const directory = await directories.create(a);
  const names = Array.from({ length: 300 }, (_, at) => `f${1000 + at}`);
  for (const name of names) await writeFile(join(directory, 'work', name), name);
  const files = filesOf(directories);
  const { sizeBytes, body } = files.stream(a, await files.collect(a, ['*']), true);
  const input = Buffer.concat(await body.toArray());
  assert.equal(input.length, sizeBytes);
  assert.equal(
    String(spawnSync('tar', ['--extract', '--to-stdout'], { input }).stdout),
    names.join(''),
  );
});

test('the next daemon finds attempts that were not retired', async () => {
  const first = await started();
  const directory = await first.create(assignment('a'));
  await first.create(assignment('b', 3));
  await first.retire({ taskId: 'b', attempt: 3 }, keepsOutput);
  const found = await (await started()).unfinished();
  const pauses = { totalMs: 0, ranMs: null };
  assert.deepEqual(found, [{ assignment: assignment('a'), directory, pauses, isInSetup: false }]);
});

test('a bundled attempt is known to be unstarted until its launch or a reboot', async () => {
  const first = await started();
  const create = (id: string) => first.create({ ...assignment(id), bundle: 'launched.1' });
  await first.endWait(await create('launched'));
  await writeFile(join(await create('rebooted'), 'waiting'), 'an earlier boot id');
  const waiting = await create('waiting');
  const found = await (await started()).unfinished();
  assert.equal(found.length, 3);
  assert.deepEqual(
    found.filter(({ isUnstarted }) => isUnstarted).map(({ directory }) => directory),
    [waiting],
  );
});

test('progress is the last complete line of the progress file, and hostile content is harmless', async () => {
  const directories = new FileAttemptDirectories({ root, clock });
  await mkdir(join(root, 'active', 'a.1', 'work'), { recursive: true });
  const path = join(root, 'active', 'a.1', 'work', progressFile);
  const progress = () => directories.progressOf(join(root, 'active', 'a.1'));
  assert.equal(await progress(), null);
  await writeFile(path, `${'x'.repeat(9000)}\n1% one\n20% \u001b[31mtwo\n\n30% thr`);
  const line = (await progress()) ?? '';
  assert.ok(line.startsWith('20% ') && line.endsWith('two') && !line.includes('\u001b'), line);
  await rm(path);
  await symlink('/etc/passwd', path);
  assert.equal(await progress(), null);
  await rm(path);
  spawnSync('mkfifo', [path]);
  assert.equal(await progress(), null);
});

test("an attempt's paused time survives a daemon restart", async () => {
  const first = await started();
  const pauses = { totalMs: 5000, ranMs: 60_000 };
  await first.savePauses(await first.create(assignment('a')), pauses);
  const [found] = await (await started()).unfinished();
  assert.deepEqual(found?.pauses, pauses);
});

test('a partly created directory counts as never started and is deleted', async () => {
  await started();
  await mkdir(join(root, 'active', 'half.1', 'work'), { recursive: true });
  assert.deepEqual(await (await started()).unfinished(), []);
  assert.deepEqual(await readdir(join(root, 'active')), []);
});

test('the newest retired attempts are retained and can be located', async () => {
  const directories = await started({ endedMax: 2 });
  for (const id of ['a', 'b', 'c']) {
    await directories.create(assignment(id));
    await directories.retire({ taskId: id, attempt: 1 }, keepsOutput);
  }
  assert.equal(await directories.locate({ taskId: 'a', attempt: 1 }), undefined);
  assert.equal(await directories.locate({ taskId: 'c', attempt: 1 }), join(root, 'ended', 'c.1'));
});

test('undeclared files have their own quota, which holds across restarts', async () => {
  const retire = async (
    id: string,
    charged: { undeclaredBytes?: number; isOnlyCopy?: boolean },
  ) => {
    const directories = await started();
    await directories.create(assignment(id));
    await directories.retire(assignment(id), { output: false, work: true, ...charged });
    return (await readdir(join(root, 'ended'), { recursive: true }))
      .filter((path) => path.endsWith('/work'))
      .sort();
  };
  await retire('declared', { isOnlyCopy: true });
  assert.deepEqual(await retire('huge', { undeclaredBytes: 2 ** 50 }), [
    'declared.1/work',
    'huge.1/work',
  ]);
  assert.deepEqual(await retire('small', { undeclaredBytes: 1 }), [
    'declared.1/work',
    'small.1/work',
  ]);
});

test('a crash-looping task does not evict the logs of other tasks', async () => {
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

test('the byte limit on logs holds across restarts, and the newest is always retained', async () => {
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

test('a failure to create a directory is reported as a node error', async () => {
  const directories = await started();
  await rm(join(root, 'active'), { recursive: true });
  await writeFile(join(root, 'active'), 'not a directory');
  await assert.rejects(directories.create(assignment('a')), { code: 'UNAVAILABLE' });
  await directories.reclaimSpace();
  assert.equal(directories.isWritable, false);
  await rm(join(root, 'active'));
  await mkdir(join(root, 'active'));
  await directories.reclaimSpace();
  assert.equal(directories.isWritable, true);
});

test('retiring an attempt keeps its logs and deletes the other files', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'work', 'scratch'), 'large');
  await writeFile(join(directory, 'stdout'), 'output');
  await directories.retire({ taskId: 'a', attempt: 1 }, keepsOutput);
  const kept = await readdir(join(root, 'ended', 'a.1'));
  assert.deepEqual(kept.sort(), ['assignment.json', 'stdout']);
  // The trash is private, because the uid that owns `work` is reused.
  assert.equal((await stat(join(root, 'trash'))).mode & 0o777, 0o700);
  while ((await readdir(join(root, 'trash'))).length > 0) await nextTurn();
});

test('a task id with path traversal is rejected', async () => {
  const directories = await started();
  await assert.rejects(directories.create(assignment('../../etc')), /task id/);
});

test('the tail of a log has its last bytes and its total size', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  assert.deepEqual(await directories.tail(directory, 'stdout'), { size_bytes: 0, tail_base64: '' });
  const text = `${'x'.repeat(taskLimits.outputTailBytesMax)}end`;
  await writeFile(join(directory, 'stdout'), text);
  const tail = await directories.tail(directory, 'stdout');
  assert.equal(tail.size_bytes, text.length);
  assert.equal(
    Buffer.from(tail.tail_base64, 'base64').toString(),
    text.slice(-taskLimits.outputTailBytesMax),
  );
});

test('only regular files inside the working directory are collected', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'out', 'deep'), { recursive: true });
  await writeFile(join(work, 'out', 'one'), '1');
  await writeFile(join(work, 'out', 'deep', 'two'), '22');
  await symlink('/etc/hostname', join(work, 'out', 'file-link'));
  await symlink('/etc', join(work, 'out', 'dir-link'));
  const paths = async (...globs: string[]) =>
    (await workFiles.collect(a, globs)).map(({ path }) => path);
  assert.deepEqual(await paths('out/o*'), ['out/one']);
  assert.deepEqual(await paths('out/**'), ['out/deep/two', 'out/one']);
  assert.deepEqual(await paths('out/dir-link/*', 'out/dir-link/passwd'), []);
  assert.deepEqual(await paths('out/file-link'), []);
  assert.deepEqual(await paths('../assignment.json', '/etc/passwd', './../**'), []);
});

test('non-UTF-8 output names are escaped, and an overlong path is reported', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  const long = Array.from({ length: 6 }, () => 'x'.repeat(200)).join('/');
  await mkdir(join(work, 'd', long), { recursive: true });
  const names = ['good', 'a\\b', `d/${long}/y`];
  for (const name of names) await writeFile(join(work, name), '1');
  // Latin-1 names, as older programs write them.
  await writeFile(Buffer.from(`${work}/caf\xe9`, 'latin1'), '1');
  await mkdir(Buffer.from(`${work}/d\xe9`, 'latin1'));
  await writeFile(Buffer.from(`${work}/d\xe9/\xff`, 'latin1'), '22');
  const collected = await workFiles.collect(a, ['*']);
  assert.deepEqual(
    collected.map(({ path, sizeBytes, problem }) => [path.slice(0, 10), problem ?? sizeBytes]),
    [
      ['a\\x5Cb', 1],
      ['caf\\xE9', 1],
      ['d/xxxxxxxx', 'the path is too long'],
      ['d\\xE9/\\xFF', 2],
      ['good', 1],
    ],
  );
});

test('symlinks to files and directories inside the working directory are followed', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  for (const name of ['blobs', 'model', 'x86']) await mkdir(join(work, name));
  await writeFile(join(work, 'blobs', 'ab12'), 'weights');
  await writeFile(join(work, 'x86', 'app'), 'x');
  await symlink('blobs/ab12', join(work, 'best'));
  await symlink('../blobs/ab12', join(work, 'model', 'w.bin'));
  await symlink('x86', join(work, 'release'));
  const collected = await workFiles.collect(a, ['best', 'model', 'release/*']);
  assert.deepEqual(
    collected.map(({ path, sizeBytes }) => [path, sizeBytes]),
    [
      ['best', 7],
      ['model/w.bin', 7],
      ['release/app', 1],
    ],
  );
});

test('absolute symlinks under /work resolve as in the sandbox and cannot escape', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'runs', '100'), { recursive: true });
  await writeFile(join(work, 'runs', '100', 'w.pt'), 'weights');
  const links = {
    best: '/work/runs/100/w.pt',
    latest: '/work/runs/./100/',
    other: '/work/latest/../100/w.pt',
    out: '/work/../../assignment.json',
    else: '/workspace/runs',
    round: '/work/round',
    gone: '/work/gone/w.pt',
  };
  for (const [name, target] of Object.entries(links)) await symlink(target, join(work, name));
  const collected = await workFiles.collect(a, ['best', 'latest', 'other', 'out', 'else', 'round']);
  assert.deepEqual(
    collected.map(({ path, sizeBytes }) => [path, sizeBytes]),
    ['best', 'latest/w.pt', 'other'].map((path) => [path, 7]),
  );
  const [missing = ''] = await workFiles.missing(a, ['latest/*.txt'], []);
  assert.match(missing, /; found latest\/w\.pt/);
  assert.match((await workFiles.missing(a, ['gone'], []))[0] ?? '', /symlink is dangling/);
});

test('a command that fails to start is diagnosed with a suggested fix', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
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
  const diagnose = (program: string, exitCode: number, neverRan = true) =>
    workFiles.explainStartFailure(
      { ...a, spec: { ...a.spec, setup: 'x' } },
      {
        command: [program],
        files: ['windows'],
        exitCode,
        neverRan,
      },
    );
  const diagnoseAlone = (program: string, exitCode = 127) =>
    workFiles.explainStartFailure(
      { ...a, spec: { ...a.spec, setup: 'x' } },
      {
        command: [program],
        files: [],
        exitCode,
        neverRan: true,
      },
    );
  assert.match(
    (await diagnose('make', 127, false)) ?? '',
    /^windows has Windows \(CRLF\) line endings/,
  );
  assert.match(
    (await diagnose('./other', 2, false)) ?? '',
    /is built for (arm64|x64), .*; use --arch /,
  );
  assert.match((await diagnoseAlone('./own')) ?? '', /different C library/);
  assert.match((await diagnoseAlone('./own', 126)) ?? '', /chmod \+x/);
  assert.match(
    (await diagnoseAlone('./old')) ?? '',
    /interpreter \/usr\/bin\/python2\.7, which was not found/,
  );
  assert.match(
    (await diagnoseAlone('./job.sh')) ?? '',
    /\.\/job\.sh does not exist; upload it with --input/,
  );
  assert.match((await diagnoseAlone('ls -la')) ?? '', /sh -c/);
  assert.match((await diagnoseAlone('cargo')) ?? '', /command not found: cargo/);
  assert.equal(await diagnose('./own', 2, false), undefined);
  assert.equal(await diagnose('make', 1, false), undefined);
});

test('a missing output reports similar names and reveals nothing outside the directory', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'results', 'deep'), { recursive: true });
  await writeFile(join(work, 'results', 'one.csv'), '1');
  await symlink('/etc', join(work, 'etc'));
  const missing = async (...globs: string[]) => {
    const found = await workFiles.collect(a, globs);
    return workFiles.missing(
      a,
      globs,
      found.map(({ path }) => path),
    );
  };
  assert.deepEqual(await missing('results/*', 'results/deep'), []);
  const no = 'no output file matches';
  assert.deepEqual(await missing('resluts/*'), [`${no} resluts/*; found results`]);
  assert.deepEqual(await missing('results/*.txt'), [
    `${no} results/*.txt; found results/deep, results/one.csv`,
  ]);
  for (const glob of ['etc/passwd', 'etc'])
    assert.match((await missing(glob))[0] ?? '', /symlink is dangling or points outside/);
  // Comparing thousands of globs with thousands of files would block the daemon.
  assert.equal((await missing(...Array.from({ length: 100 }, (_, at) => `no${at}`))).length, 10);
});

test('by-products are retained for a day, across restarts', async () => {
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
  const wrong = {
    ...slow,
    wallNow: () => slow.wallNow() + 10 * taskLimits.workDirectoryRetentionMs,
  };
  await new FileAttemptDirectories({ root, clock: wrong }).start();
  assert.equal(
    timers.shift()?.ms,
    taskLimits.clockGracePeriodMs,
    'expiry waits for the clock to settle',
  );
  await new FileAttemptDirectories({ root, clock: slow }).start();
  const [end] = timers;
  assert.ok(
    end &&
      end.ms > taskLimits.workDirectoryRetentionMs - 3_600_000 &&
      end.ms <= taskLimits.workDirectoryRetentionMs,
  );
  end.act();
  await until('the file is deleted', () =>
    stat(kept).then(
      () => false,
      () => true,
    ),
  );
});

test('a directory matches all files under it, including hidden ones, despite symlink cycles', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const work = join(directory, 'work');
  await mkdir(join(work, 'out', 'deep'), { recursive: true });
  await writeFile(join(work, 'out', '.one'), '1');
  await writeFile(join(work, 'out', 'deep', 'two'), '22');
  for (let i = 0; i < 5; i++) await symlink('.', join(work, 'out', `circle-${i}`));
  const all = ['out/.one', 'out/deep/two'];
  for (const glob of ['out', 'out/', './out', 'o*']) {
    const collected = await workFiles.collect(a, [glob]);
    assert.deepEqual(
      collected.map(({ path }) => path),
      all,
      glob,
    );
  }
  const [two] = await workFiles.collect(a, ['**/two']);
  assert.equal(two?.path, 'out/deep/two');
});

test('pathological globs match quickly, and braces are literal', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  for (const name of ['a'.repeat(200), 'x{1,2}'])
    await writeFile(join(directory, 'work', name), '');
  const hostile = ['*a'.repeat(30) + 'b', '{a,b}'.repeat(28), '**/*a'.repeat(30)];
  const collected = await workFiles.collect(a, [...hostile, 'x{1,2}']);
  assert.deepEqual(
    collected.map(({ path }) => path),
    ['x{1,2}'],
  );
});

test('an unreadable file does not stop a non-root daemon from collecting the others', async (t) => {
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
  const found = await collectFiles({ root: work, aliases: [] }, ['*']);
  assert.deepEqual(
    found.map(({ path, problem }) => [path, problem]),
    [
      ['closed', 'the file cannot be read'],
      ['open', undefined],
    ],
  );
});

test('retained files can be listed until they are deleted, and globs skip inputs', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const key = { taskId: 'a', attempt: 1 };
  const inputs = ['in/data', '[x]*'].map((path) => ({
    path,
    sha256: hash('sha256', path),
    size_bytes: path.length,
  }));
  const directory = await directories.create({
    ...assignment('a'),
    spec: { command: ['x'], inputs },
  });
  await directories.recallWork(directory);
  // A launch gives the directory to the user that writes the files.
  await chown(join(directory, 'work'), process.getuid?.() ?? 0, process.getgid?.() ?? 0);
  for (const name of ['in/data', 'in/result', '[x]*', 'x', '.hidden']) {
    await mkdir(join(directory, 'work', 'in'), { recursive: true });
    await writeFile(join(directory, 'work', name), name);
  }
  const found = async (path: string, isPattern: boolean) =>
    (await workFiles.retainedFiles(key, path, isPattern)).files.map((file) => file.path);
  const notRetained = { code: 'NOT_FOUND', message: /has no retained files/ };
  await assert.rejects(
    found('*', true),
    notRetained,
    'a running attempt may still write its files',
  );
  await directories.retire(key, { output: false, work: true });
  assert.deepEqual(await found('*', true), ['in', 'in/result', 'x']);
  assert.deepEqual(await found('in', true), ['in', 'in/result']);
  assert.deepEqual(await found('in/data', true), ['in/data']);
  assert.deepEqual(await found('[x]*', false), ['[x]*']);
  assert.deepEqual(await found('.hidden', false), ['.hidden']);
  await assert.rejects(found('in', false), {
    code: 'NOT_FOUND',
    message: /did not produce this file/,
  });
  await directories.delete(key);
  await assert.rejects(found('*', true), notRetained);
  assert.deepEqual(await readdir(join(root, 'ended')), []);
});

test('an oversized directory is not listed, but exact names in it are found', async () => {
  const directory = await (await started()).create(assignment('a'));
  const work = join(directory, 'work');
  await writeFile(join(work, 'a'), '');
  await assert.rejects(collectFiles({ root: work, aliases: [] }, ['*'], 1), {
    code: 'PAYLOAD_TOO_LARGE',
  });
  assert.equal((await collectFiles({ root: work, aliases: [] }, ['a'], 1)).length, 1);
});

test('inputs are copied with their mode and never overwrite existing files', async () => {
  const directories = await started();
  const workFiles = filesOf(directories);
  const directory = await directories.create(assignment('a'));
  const content = () => Readable.from([Buffer.from('data')]);
  await workFiles.placeStream(a, 'in/data', content(), 0o600);
  await directories.recallWork(directory);
  assert.equal(await readFile(join(directory, 'work', 'in', 'data'), 'utf8'), 'data');
  await assert.rejects(workFiles.placeStream(a, 'in/data', content(), 0o600), {
    message: /exists/,
  });
  for (const path of ['../data', 'in/../../data'])
    await assert.rejects(
      workFiles.placeStream(a, path, content(), 0o600),
      /inside the working directory/,
    );
});

test('following a log yields every byte, even if the file is created later', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  const ended = Promise.withResolvers<void>();
  const stream = (
    await logReader(directories, clock)(directory, 'stdout', {
      offsetBytes: 2,
      ended: ended.promise,
    })
  ).body;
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

test('without following, the stream ends after the existing content', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'stderr'), 'oops');
  const chunks = await (
    await logReader(directories, clock)(directory, 'stderr', { offsetBytes: 1, ended: null })
  ).body.toArray();
  assert.equal(Buffer.concat(chunks).toString(), 'ops');
});

test('destroying a follower closes the file', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(directory, 'stdout'), 'x');
  const stream = (
    await logReader(directories, clock)(directory, 'stdout', {
      offsetBytes: 0,
      ended: new Promise(() => {}),
    })
  ).body;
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

test('a log is read in full even if its attempt is retired before the file is opened', async () => {
  const directories = await started();
  const directory = await directories.create(assignment('quick'));
  await writeFile(join(directory, 'stdout'), 'all of it');
  const stream = (
    await logReader(directories, clock)(directory, 'stdout', { offsetBytes: 0, ended: null })
  ).body;
  await directories.retire({ taskId: 'quick', attempt: 1 }, keepsOutput);
  assert.equal(String(Buffer.concat(await stream.toArray())), 'all of it');
  const late = (
    await logReader(directories, clock)(directory, 'stdout', { offsetBytes: 4, ended: null })
  ).body;
  assert.equal(String(Buffer.concat(await late.toArray())), 'of it');
});
