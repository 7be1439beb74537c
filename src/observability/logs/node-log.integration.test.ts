/** Tests reading, following and rate-limiting the daemon's log. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { LogLinesQuery, LogLineView } from '../../lib/log-line.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { observabilityLimits } from '../limits.ts';
import { createRateLimitedLog, createTappedLog, LocalLog } from './node-log.ts';
import { createPinoLog, LogRotation } from './pino-log.ts';

const clock = createSystemClock();
const query: LogLinesQuery = { level: 'debug', sinceMs: null, lines: 1000, follow: false };
const never = new AbortController().signal;

async function logIn(t: TestContext, bytesMax: number | null) {
  const directory = await mkdtemp(join(tmpdir(), 'own-log-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'muster.log');
  await writeFile(path, '');
  const rotation = new LogRotation(path, { bytesMax: bytesMax ?? 1e9, rotatedFilesMax: 3 });
  const log = createTappedLog(createPinoLog('info', path, rotation), clock, 5);
  return { path, log, own: (file: string | null) => new LocalLog({ tap: log, path: file, clock }) };
}

async function all(lines: AsyncIterable<LogLineView>): Promise<readonly LogLineView[]> {
  return await Array.fromAsync(lines);
}

test('the newest lines are read across chunks and rotated files', async (t) => {
  const { path, log, own: localLog } = await logIn(t, 200_000);
  const filler = 'x'.repeat(300);
  for (let number = 0; number < 1200; number++) log.info('a line', { number, filler });
  const lines = await all(localLog(path).read(query, never));
  assert.equal(lines.length, 1000);
  assert.deepEqual(
    lines.map(({ fields }) => fields['number']),
    Array.from({ length: 1000 }, (_, at) => 200 + at),
  );
  const few = await all(localLog(path).read({ ...query, lines: 3 }, never));
  assert.deepEqual(
    few.map(({ fields }) => fields['number']),
    [1197, 1198, 1199],
  );
});

test('lines are filtered by level and age, secrets are redacted, and unstructured lines are kept', async (t) => {
  const { path, log, own: localLog } = await logIn(t, null);
  const old = { level: 'warn', time: '2020-01-01T00:00:00.000Z', msg: 'long ago' };
  await writeFile(path, `${JSON.stringify(old)}\nTypeError: it broke\n    at somewhere\n`);
  log.info('to be read', { password: 't0p', name: 'x' });
  log.warn('to be seen');
  const texts = async (overrides: Partial<LogLinesQuery>) =>
    (await all(localLog(path).read({ ...query, ...overrides }, never))).map(
      ({ message }) => message,
    );
  assert.deepEqual(await texts({}), [
    'long ago',
    'TypeError: it broke',
    '    at somewhere',
    'to be read',
    'to be seen',
  ]);
  assert.deepEqual(await texts({ level: 'warn', sinceMs: 60_000 }), ['to be seen']);
  const [line] = await all(localLog(path).read({ ...query, sinceMs: 60_000 }, never));
  assert.deepEqual(line?.fields, { password: '[Redacted]', name: 'x' });
});

test('a line longer than one read chunk is returned whole', async (t) => {
  const { path, log, own: localLog } = await logIn(t, null);
  log.info('short');
  log.info('long', { filler: 'y'.repeat(200_000) });
  log.info('last');
  const lines = await all(localLog(path).read(query, never));
  assert.deepEqual(
    lines.map(({ message }) => message),
    ['short', 'long', 'last'],
  );
});

test('following returns each line once, with history from a file or from memory', async (t) => {
  const { path, log, own: localLog } = await logIn(t, null);
  for (const file of [path, null]) {
    for (const name of ['one', 'two']) log.info(name, { file });
    const stop = new AbortController();
    const seen: string[] = [];
    let isFirst = true;
    const following = localLog(file).read({ ...query, lines: 2, follow: true }, stop.signal);
    for await (const { message } of following) {
      seen.push(message);
      if (isFirst) log.warn('three');
      if (isFirst) log.debug('four');
      isFirst = false;
      if (seen.length === 4) stop.abort();
    }
    assert.deepEqual(seen, ['one', 'two', 'three', 'four']);
  }
});

test('a repeated message is rate-limited on its own and reports the number suppressed', () => {
  const manual = new ManualClock();
  const lines: unknown[] = [];
  const add = (message: string, fields: unknown) => void lines.push([message, fields]);
  const log = createRateLimitedLog({ debug: add, info: add, warn: add, error: add }, manual);
  const flood = () => {
    for (let port = 0; port < 10_000; port++) log.warn('a link was refused', { port });
  };
  flood();
  assert.equal(lines.length, observabilityLimits.logRepeatsMax);
  log.info('the node is up', { node: 'a' });
  manual.advance(6000);
  flood();
  assert.deepEqual(lines.slice(observabilityLimits.logRepeatsMax), [
    ['the node is up', { node: 'a' }],
    ['a link was refused', { port: 0, suppressed: 10_000 - observabilityLimits.logRepeatsMax }],
  ]);
  manual.advance(24 * 3600 * 1000);
  lines.length = 0;
  flood();
  assert.equal(lines.length, observabilityLimits.logRepeatsMax);
});
