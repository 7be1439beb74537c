/** Integration tests for following and truncating log files. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import {
  discardOldestOutput,
  firstRetainedOffset,
} from '../../execution/exec-driver/output/oldest-output.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileAttemptDirectories } from './attempt-directories.ts';
import { logReader } from './follow-file.ts';

function attemptOf(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'muster-follow-'));
  t.after(() => rmSync(root, { recursive: true }));
  const directory = join(root, 'active', 'task.1');
  mkdirSync(directory, { recursive: true });
  const clock = createSystemClock();
  const readLog = logReader(new FileAttemptDirectories({ root, clock }), clock);
  const follow = async (stream: 'stdout' | 'stderr', offsetBytes: number, ended: Promise<void>) =>
    (await readLog(directory, stream, { offsetBytes, ended })).body;
  return { directory, follow };
}

test('lines written in quick succession are all delivered without a further write', async (t) => {
  const { directory, follow } = attemptOf(t);
  const never = new Promise<void>(() => {});
  for (let round = 0; round < 40; round += 1) {
    const path = join(directory, 'stdout');
    writeFileSync(path, '');
    const script = 'echo a >>"$0"; echo b >>"$0"; echo c >>"$0"';
    spawn('sh', ['-c', script, path], { stdio: 'ignore' });
    const stream = await follow('stdout', 0, never);
    let seen = '';
    stream.on('data', (bytes: Buffer) => {
      seen += bytes.toString();
    });
    await until(`all lines of round ${round}`, async () => seen === 'a\nb\nc\n');
    stream.destroy();
  }
});

test('a sandbox start error is withheld until the attempt ends or more output arrives', async (t) => {
  const { directory, follow } = attemptOf(t);
  const path = join(directory, 'stderr');
  writeFileSync(join(directory, 'stdout'), 'x');
  const seen = async (first: string, settle: () => void) => {
    writeFileSync(path, first);
    const { promise, resolve } = Promise.withResolvers<void>();
    const stream = await follow('stderr', 0, promise);
    const text = stream.reduce((all, bytes) => all + String(bytes), '');
    // Once this later read has delivered data, the first stream has read its file too.
    await once(await follow('stdout', 0, promise), 'data');
    settle();
    resolve();
    return await text;
  };
  assert.equal(await seen('bwrap: execvp ./x', () => writeFileSync(path, '')), '');
  // A running command may print the same text.
  assert.equal(await seen('bwrap: 1\n', () => {}), 'bwrap: 1\n');
  assert.equal(await seen('bwrap: 1\n', () => appendFileSync(path, '2\n')), 'bwrap: 1\n2\n');
});

test('an oversized log loses its oldest lines without disturbing a reader at the end', async (t) => {
  const { directory, follow } = attemptOf(t);
  const lines = Array.from({ length: 300_000 }, (_, index) => `line ${index}\n`);
  writeFileSync(join(directory, 'stdout'), lines.slice(0, 200_000).join(''));
  writeFileSync(join(directory, 'stderr'), '');
  const bound = 1 << 20;
  const before = statSync(join(directory, 'stdout'));
  using attempt = Directory.open(directory);
  const begin = () => firstRetainedOffset(attempt, 'stdout');
  assert.equal(begin(), 0);
  const slow = await follow('stdout', 0, Promise.resolve());
  if (!(await discardOldestOutput(directory, bound)))
    return t.skip('this file system cannot punch holes');
  const after = statSync(join(directory, 'stdout'));
  assert.equal(after.size, before.size);
  assert.ok(after.blocks * 512 < bound, `${after.blocks} blocks`);
  appendFileSync(join(directory, 'stdout'), lines.slice(200_000).join(''));
  const read = async (offset: number) => {
    let text = '';
    const ended = Promise.resolve();
    const file = await follow('stdout', offset, ended);
    for await (const bytes of file) text += String(bytes);
    return text;
  };
  assert.ok(!Buffer.concat(await slow.toArray()).includes(0), 'a slow reader skips the hole');
  const whole = lines.join('');
  const left = await read(0);
  // The remainder starts at a line boundary, runs to the end and keeps its offsets.
  assert.match(left, /^line \d+\n/);
  assert.ok(left.length >= bound / 2 && whole.endsWith(`\n${left}`));
  assert.equal(begin(), whole.length - left.length);
  assert.equal(await read(before.size), lines.slice(200_000).join(''));
});
