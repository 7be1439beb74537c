/** Tests for collecting an attempt's outcome and uploading its outputs. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import type { ExitedAttempt } from '../attempt-hook.ts';
import { readReport } from '../attempt-report.ts';
import { TransferTimer } from '../transfer-timer.ts';
import { outputsHook } from './outputs.ts';

const progress: string[] = [];

/**
 * Collects the outcome of an attempt, by default a successful one. The casts allow partial stubs.
 */
async function collect(
  stubs: { directories: object; files?: object },
  abort: AbortSignal,
  spec: object = {},
  ended: object = {},
) {
  const defaults = { nodeName: () => 'nas', clock: createSystemClock() };
  // One stub serves as both the directories and their files.
  const workFiles = { stream: () => ({ sizeBytes: 1 }), ...stubs.directories };
  const deps = { ...defaults, ...stubs, workFiles } as unknown as Parameters<
    typeof outputsHook
  >[0] &
    Parameters<typeof readReport>[0];
  const attempt = {
    assignment: { taskId: 'a', attempt: 1, spec: { command: ['x'], outputs: ['out'], ...spec } },
    directory: '/directory',
    exit: {
      exitCode: 0,
      startedAt: 0,
      endedAt: 1,
      isolationLevel: 'none' as const,
      usage: {},
      ...ended,
    },
    timer: new TransferTimer(deps.clock),
    abort,
    reportProgress: (message: string) => progress.push(message),
  } as unknown as ExitedAttempt;
  const report = await outputsHook(deps).exited?.(attempt, await readReport(deps, attempt));
  assert.ok(report);
  return report;
}

function summaryOf(stderr: string) {
  const tailOf = (text: string) => ({ size_bytes: text.length, tail_base64: btoa(text) });
  return {
    stdout: tailOf(''),
    stderr: tailOf(stderr),
    written: { files: [], count: 0 },
    hasRoom: true,
  };
}

test('an output that cannot be stored is reported, and the others are still stored', async () => {
  const file = { source: 'work/file', sizeBytes: 1, mode: 0o644 };
  const deps = {
    directories: {
      summarize: async () => summaryOf(''),
      collectTree: async () => [
        { ...file, path: 'a\\b', problem: 'its name has a backslash' },
        { ...file, path: 'ok' },
      ],
      missing: async () => [],
    },
    files: { storeFile: async () => 'hash' },
  };
  const { outcome } = await collect(deps, new AbortController().signal);
  assert.deepEqual(
    outcome.outputs?.map(({ path }) => path),
    ['ok'],
  );
  assert.match(
    outcome.reason ?? '',
    /not be stored: a\\b \(its name has a backslash\); its files are retained on/,
  );
  assert.equal(outcome.lacks_outputs, true);
});

test('a failure caused by missing network access suggests --network', async () => {
  const reasonFor = async (stderr: string, spec: object = {}, isolationLevel = 'sandbox') => {
    const directories = {
      summarize: async () => summaryOf(stderr),
      collectTree: async () => [],
      missing: async () => [],
      explainStartFailure: async () => undefined,
    };
    const exit = { exitCode: 6, isolationLevel };
    const { signal } = new AbortController();
    return (await collect({ directories }, signal, spec, exit)).outcome.reason;
  };
  const curl = 'curl: (6) Could not resolve host: example.org';
  assert.match((await reasonFor(curl)) ?? '', /^hint: .* add --network/);
  assert.match((await reasonFor('Temporary failure in name resolution')) ?? '', /--network/);
  assert.equal(await reasonFor(curl, { network: true }), undefined);
  assert.equal(await reasonFor(curl, { ports: {} }), undefined);
  assert.equal(await reasonFor(curl, {}, 'limits'), undefined);
  assert.equal(await reasonFor('no such option'), undefined);
});

test("an output upload is retried while the controller's disk is full", async () => {
  const full = new MusterError('STORAGE_FULL', 'the disk is full');
  const responses = [Promise.reject(full), Promise.resolve('hash')];
  const deps = {
    clock: {
      now: () => 0,
      after(_ms: number, act: () => void) {
        setImmediate(act);
        return () => {};
      },
    },
    log: { warn() {} },
    directories: {
      summarize: async () => summaryOf(''),
      collectTree: async () => [{ path: 'out', source: 'work/out', sizeBytes: 1, mode: 0o644 }],
      missing: async () => [],
    },
    files: { storeFile: () => responses.shift() },
  };
  const { outcome } = await collect(deps, new AbortController().signal);
  assert.deepEqual([outcome.outputs?.length, outcome.reason], [1, undefined]);
  assert.deepEqual(progress, ['waiting for space to store the outputs: the disk is full']);
});

test('an upload that is being retried does not block daemon shutdown', async () => {
  const events = new EventTarget();
  const waits = once(events, 'waits');
  const deps = {
    clock: createSystemClock(),
    log: { warn: () => events.dispatchEvent(new Event('waits')) },
    directories: {
      summarize: async () => summaryOf(''),
      collectTree: async () => [{ path: 'out', source: 'work/out', sizeBytes: 1, mode: 0o644 }],
    },
    files: { storeFile: () => Promise.reject(new MusterError('UNAVAILABLE', 'it is away')) },
  };
  const stopping = new AbortController();
  const collected = collect(deps, stopping.signal);
  await waits;
  stopping.abort();
  assert.match((await collected).outcome.reason ?? '', /could not be stored: it is away/);
});

test('outputs that are too many to list are packed into one archive', async () => {
  const file = { source: 'work/file', sizeBytes: 1, mode: 0o644 };
  const collected = (count: number, name: string, sizeBytes = 1) =>
    collect(
      {
        directories: {
          summarize: async () => summaryOf(''),
          collectTree: async () =>
            Array.from({ length: count }, (_, index) => ({ ...file, path: `${name}${index}` })),
          missing: async () => [],
          stream: () => ({ sizeBytes, body: Readable.from([Buffer.from('x')]) }),
        },
        files: { storeFile: async () => 'hash' },
      },
      new AbortController().signal,
    );
  assert.equal((await collected(1001, 'frame-')).outcome.outputs?.length, 1001);
  const huge = await collected(taskLimits.outputsListedMax + 1, '', taskLimits.blobBytesMax + 1);
  assert.match(huge.outcome.reason ?? '', /the combined output files are too large/);
  const long = '☃'.repeat(340);
  for (const [count, name] of [
    [taskLimits.outputsListedMax + 1, ''],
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
