/** Tests for feeding streamed stdin to a process. */
import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { feedStdin } from './stdin.ts';

// `feedStdin` reads only these fields.
const assignment = { taskId: 'a', attempt: 1 } as unknown as Assignment;

/**
 * Stub dependencies whose controller returns these responses in order. Retry delays take no time.
 */
function setUp(responses: readonly (() => Readable)[]) {
  const remaining = [...responses];
  const target = new PassThrough();
  const signals: string[] = [];
  const deps = {
    clock: {
      after: (_delayMs: number, wake: () => void) => {
        setImmediate(wake);
        return () => {};
      },
    },
    driver: {
      stdin: async () => target,
      signal: async (_key: unknown, signal: string) => void signals.push(signal),
    },
    files: {
      openStdin: async () => {
        const respond = remaining.shift();
        assert.ok(respond, 'too many requests');
        return respond();
      },
    },
  } as unknown as Parameters<typeof feedStdin>[0];
  return { parts: deps, target, signals };
}

function unavailable(): never {
  throw new MusterError('UNAVAILABLE', 'the controller is away');
}

/** A stream that fails after these chunks. */
const broken = (...chunks: readonly string[]) =>
  Readable.from(
    (async function* () {
      for (const chunk of chunks) yield Buffer.from(chunk);
      throw new Error('the connection was cut');
    })(),
  );
const complete = (...chunks: readonly string[]) =>
  Readable.from(chunks.map((chunk) => Buffer.from(chunk)));

test('a process receives every byte once despite repeated disconnects', async () => {
  const {
    parts: deps,
    target,
    signals,
  } = setUp([
    unavailable,
    () => broken('one ', 'tw'),
    unavailable,
    () => broken('on'),
    () => complete('o', 'ne two ', 'three'),
  ]);
  const received = text(target);
  await feedStdin(deps, assignment, new AbortController().signal);
  assert.deepEqual([await received, signals], ['one two three', []]);
});

test('a rejected request kills the process without closing its stdin', async () => {
  const {
    parts: deps,
    target,
    signals,
  } = setUp([
    () => broken('part'),
    () => {
      throw new MusterError('CONFLICT', 'the task is over');
    },
  ]);
  await assert.rejects(feedStdin(deps, assignment, new AbortController().signal), {
    code: 'CONFLICT',
  });
  assert.deepEqual([signals, target.writableEnded], [['SIGKILL'], false]);
});

test('a stopping worker neither closes stdin nor signals the process', async () => {
  const stopping = new AbortController();
  const {
    parts: deps,
    target,
    signals,
  } = setUp([
    () => {
      stopping.abort();
      return broken('part');
    },
  ]);
  await feedStdin(deps, assignment, stopping.signal);
  assert.deepEqual([signals, target.writableEnded], [[], false]);
});

test('feeding stops when the process closes its stdin', async () => {
  const { parts: deps, target } = setUp([
    () => {
      target.destroy();
      return complete('late');
    },
  ]);
  await feedStdin(deps, assignment, new AbortController().signal);
});
