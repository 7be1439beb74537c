import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { followFile } from './follow-file.ts';
import { beginOfOutput, forgetOldest } from './oldest-output.ts';

test('lines that come one right after the other are all followed, also when nothing comes after', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-follow-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const never = new Promise<void>(() => {});
  for (let round = 0; round < 40; round += 1) {
    const path = join(directory, String(round));
    writeFileSync(path, '');
    const script = 'echo a >>"$0"; echo b >>"$0"; echo c >>"$0"';
    spawn('sh', ['-c', script, path], { stdio: 'ignore' });
    const stream = followFile(path, 0, never, createSystemClock());
    let seen = '';
    stream.on('data', (bytes: Buffer) => {
      seen += bytes.toString();
    });
    await until(`all lines of round ${round}`, async () => seen === 'a\nb\nc\n');
    stream.destroy();
  }
});

test('what a sandbox says of a command that it cannot start is not shown while that can still be known', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-follow-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'stderr');
  writeFileSync(join(directory, 'stdout'), 'x');
  const seen = async (first: string, settle: () => void) => {
    writeFileSync(path, first);
    const { promise, resolve } = Promise.withResolvers<void>();
    const stream = followFile(path, 0, promise, createSystemClock());
    const text = stream.reduce((all, bytes) => all + String(bytes), '');
    // Until what was asked for later has come, this was read, too.
    await once(followFile(join(directory, 'stdout'), 0, promise, createSystemClock()), 'data');
    settle();
    resolve();
    return await text;
  };
  assert.equal(await seen('bwrap: execvp ./x', () => writeFileSync(path, '')), '');
  // A command that runs may print the same.
  assert.equal(await seen('bwrap: 1\n', () => {}), 'bwrap: 1\n');
  assert.equal(await seen('bwrap: 1\n', () => appendFileSync(path, '2\n')), 'bwrap: 1\n2\n');
});

test('of an output that is too long the oldest lines are lost, and whoever reads on notices nothing', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-follow-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const lines = Array.from({ length: 300_000 }, (_, index) => `line ${index}\n`);
  writeFileSync(join(directory, 'stdout'), lines.slice(0, 200_000).join(''));
  writeFileSync(join(directory, 'stderr'), '');
  const bound = 1 << 20;
  const before = statSync(join(directory, 'stdout'));
  const begin = () => beginOfOutput(directory, 'stdout');
  assert.equal(begin(), 0);
  if (!(await forgetOldest(directory, bound))) return t.skip('this file system keeps all');
  const after = statSync(join(directory, 'stdout'));
  assert.equal(after.size, before.size);
  assert.ok(after.blocks * 512 < bound, `${after.blocks} blocks`);
  appendFileSync(join(directory, 'stdout'), lines.slice(200_000).join(''));
  const read = async (offset: number) => {
    let text = '';
    const ended = Promise.resolve();
    const file = followFile(join(directory, 'stdout'), offset, ended, createSystemClock(), begin);
    for await (const bytes of file) text += String(bytes);
    return text;
  };
  const whole = lines.join('');
  const left = await read(0);
  // From the beginning of a line to the end, and at the same place as before.
  assert.match(left, /^line \d+\n/);
  assert.ok(left.length >= bound / 2 && whole.endsWith(`\n${left}`));
  assert.equal(begin(), whole.length - left.length);
  assert.equal(await read(before.size), lines.slice(200_000).join(''));
});
