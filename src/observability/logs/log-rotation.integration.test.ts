/** Tests log rotation with real files. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, open, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createPinoLog, isStandardOutput, LogRotation } from './pino-log.ts';

async function makeDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-log-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

test('rotation bounds the size and number of log files without losing lines between them', async (t) => {
  const directory = await makeDirectory(t);
  const path = join(directory, 'muster.log');
  await writeFile(path, '', { mode: 0o600 });
  const log = createPinoLog(
    'info',
    path,
    new LogRotation(path, { bytesMax: 1000, rotatedFilesMax: 2 }),
  );
  for (let number = 0; number < 100; number++) log.info('a line', { number });
  const names = (await readdir(directory)).sort();
  assert.deepEqual(names, ['muster.log', 'muster.log.1', 'muster.log.2']);
  const files = ['muster.log.2', 'muster.log.1', 'muster.log'].map((name) => join(directory, name));
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')));
  const numbers = [...texts.join('').matchAll(/"number":(\d+)/g)].map(([, digits]) =>
    Number(digits),
  );
  assert.ok(numbers.length > 20);
  assert.deepEqual(
    numbers,
    Array.from({ length: numbers.length }, (_, at) => 100 - numbers.length + at),
  );
  for (const file of files) {
    const { size, mode } = await stat(file);
    assert.ok(size < 1100, `${file}: ${size}`);
    assert.equal(mode & 0o777, 0o600);
  }
});

test('the size of an existing log file counts towards the limit', async (t) => {
  const path = join(await makeDirectory(t), 'muster.log');
  await writeFile(path, 'x'.repeat(999));
  new LogRotation(path, { bytesMax: 1000, rotatedFilesMax: 2 }).recordWrite(1);
  assert.equal((await stat(path)).size, 0);
  assert.equal((await stat(`${path}.1`)).size, 999);
});

test('a log file is truncated even if it cannot be copied', async (t) => {
  const path = join(await makeDirectory(t), 'muster.log');
  await writeFile(path, 'x'.repeat(2000));
  // A non-empty directory at the target path makes the copy fail.
  await mkdir(join(`${path}.1`, 'inside'), { recursive: true });
  new LogRotation(path, { bytesMax: 1000, rotatedFilesMax: 1 }).recordWrite(1);
  assert.equal((await stat(path)).size, 0);
});

test('a process can detect whether a file is its standard output', async (t) => {
  const path = join(await makeDirectory(t), 'muster.log');
  const file = await open(path, 'a');
  const script =
    `import { isStandardOutput } from ${JSON.stringify(import.meta.resolve('./pino-log.ts'))};` +
    `process.exitCode = isStandardOutput(${JSON.stringify(path)}) ? 7 : 8;`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['ignore', file.fd, 'inherit'],
  });
  assert.deepEqual(await once(child, 'exit'), [7, null]);
  await file.close();
  assert.equal(isStandardOutput(path), false);
  assert.equal(isStandardOutput(`${path}.missing`), false);
});
