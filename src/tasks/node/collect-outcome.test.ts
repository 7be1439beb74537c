import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { collectOutcome } from './collect-outcome.ts';

/** Of an attempt that has ended well. All that is handed in is only what is used. */
function collect(parts: object, stopping: AbortSignal, spec: object = {}, ended: object = {}) {
  type Arguments = Parameters<typeof collectOutcome>;
  const wanted = { command: ['x'], outputs: ['out'], ...spec };
  const assignment = { taskId: 'a', attempt: 1, spec: wanted };
  const exit = { exitCode: 0, startedAt: 0, endedAt: 1, isolationLevel: 0, usage: {}, ...ended };
  return collectOutcome(
    { nodeName: () => 'nas', ...parts } as unknown as Arguments[0],
    assignment as unknown as Arguments[1],
    '/folder',
    exit as unknown as Arguments[3],
    stopping,
  );
}

test('an output that cannot be stored is named, and keeps no other from being stored', async () => {
  const file = { absolutePath: '/file', sizeBytes: 1, mode: 0o644 };
  const parts = {
    directories: {
      tail: async () => ({ size_bytes: 0, tail_base64: '' }),
      collect: async () => [
        { ...file, path: 'a\\b', problem: 'its name has a backslash' },
        { ...file, path: 'ok' },
      ],
      missing: async () => [],
    },
    files: { storeFile: async () => 'hash' },
  };
  const { outcome } = await collect(parts, new AbortController().signal);
  assert.deepEqual(
    outcome.outputs?.map(({ path }) => path),
    ['ok'],
  );
  assert.match(
    outcome.reason ?? '',
    /not be stored: a\\b \(its name has a backslash\); its files stay on/,
  );
  assert.equal(outcome.lacks_outputs, true);
});

test('who has failed for want of a network is told how to have one', async () => {
  const told = async (stderr: string, spec: object = {}, isolationLevel = 2) => {
    const directories = {
      tail: async () => ({
        size_bytes: stderr.length,
        tail_base64: Buffer.from(stderr).toString('base64'),
      }),
      collect: async () => [],
      missing: async () => [],
      whyNotStarted: async () => undefined,
    };
    const exit = { exitCode: 6, isolationLevel };
    const { signal } = new AbortController();
    return (await collect({ directories }, signal, spec, exit)).outcome.reason;
  };
  const curl = 'curl: (6) Could not resolve host: example.org';
  assert.match((await told(curl)) ?? '', /--network gives it one/);
  assert.match((await told('Temporary failure in name resolution')) ?? '', /--network/);
  assert.equal(await told(curl, { network: true }), undefined);
  assert.equal(await told(curl, { ports: {} }), undefined);
  assert.equal(await told(curl, {}, 1), undefined);
  assert.equal(await told('no such option'), undefined);
});

test('an output waits for space at the controller', async () => {
  const full = new MusterError('STORAGE_FULL', 'the disk is full');
  const answers = [Promise.reject(full), Promise.resolve('hash')];
  const parts = {
    clock: {
      now: () => 0,
      after(_ms: number, act: () => void) {
        setImmediate(act);
        return () => {};
      },
    },
    log: { warn() {} },
    directories: {
      tail: async () => ({ size_bytes: 0, tail_base64: '' }),
      collect: async () => [{ path: 'out', absolutePath: '/out', sizeBytes: 1, mode: 0o644 }],
      missing: async () => [],
    },
    files: { storeFile: () => answers.shift() },
  };
  const { outcome } = await collect(parts, new AbortController().signal);
  assert.deepEqual([outcome.outputs?.length, outcome.reason], [1, undefined]);
});

test('an output that waits for the controller does not hold the daemon when it stops', async () => {
  const away = new EventTarget();
  const waits = once(away, 'waits');
  const parts = {
    clock: createSystemClock(),
    log: { warn: () => away.dispatchEvent(new Event('waits')) },
    directories: {
      tail: async () => ({ size_bytes: 0, tail_base64: '' }),
      collect: async () => [{ path: 'out', absolutePath: '/out', sizeBytes: 1, mode: 0o644 }],
    },
    files: { storeFile: () => Promise.reject(new MusterError('UNAVAILABLE', 'it is away')) },
  };
  const stopping = new AbortController();
  const collected = collect(parts, stopping.signal);
  await waits;
  stopping.abort();
  assert.match((await collected).outcome.reason ?? '', /could not be stored: it is away/);
});

test('more files than a result can list are stored as one, and that is said', async () => {
  const file = { absolutePath: '/file', sizeBytes: 1, mode: 0o644 };
  const stored: string[] = [];
  const collected = (count: number, name: string) =>
    collect(
      {
        directories: {
          tail: async () => ({ size_bytes: 0, tail_base64: '' }),
          collect: async () =>
            Array.from({ length: count }, (_, index) => ({ ...file, path: `${name}${index}` })),
          missing: async () => [],
          pack: async () => ({ ...file, path: 'outputs.tar' }),
        },
        files: { storeFile: async (path: string) => `hash of ${stored.push(path)}` },
      },
      new AbortController().signal,
    );
  assert.equal((await collected(1001, 'frame-')).outcome.outputs?.length, 1001);
  const long = '☃'.repeat(340);
  for (const [count, name] of [
    [limits.outputsListedMax + 1, ''],
    [900, long],
  ] as const) {
    const { outcome } = await collected(count, name);
    assert.deepEqual(
      outcome.outputs?.map(({ path, packed_files: packed }) => [path, packed]),
      [['outputs.tar', count]],
    );
    assert.equal(outcome.reason, undefined);
  }
});
