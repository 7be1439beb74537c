import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import type { Assignment } from '../model/executor.ts';
import { feedStdin } from './feed-stdin.ts';
import type { WorkerDeps } from './worker.ts';

// Only what is used.
const assignment = { taskId: 'a', attempt: 1 } as unknown as Assignment;

/** A worker whose controller answers with these, one after the other. Pauses take no time. */
function setUp(answers: readonly (() => Readable)[]) {
  const left = [...answers];
  const target = new PassThrough();
  const signals: string[] = [];
  const parts = {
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
        const answer = left.shift();
        assert.ok(answer, 'it was asked too often');
        return answer();
      },
    },
  } as unknown as WorkerDeps;
  return { parts, target, signals };
}

function away(): never {
  throw new MusterError('UNAVAILABLE', 'the controller is away');
}

/** A stream that breaks behind these pieces. */
const broken = (...pieces: readonly string[]) =>
  Readable.from(
    (async function* () {
      for (const piece of pieces) yield Buffer.from(piece);
      throw new Error('the connection was cut');
    })(),
  );
const whole = (...pieces: readonly string[]) =>
  Readable.from(pieces.map((piece) => Buffer.from(piece)));

test('a process gets every byte once, though the controller goes away before and in between', async () => {
  const { parts, target, signals } = setUp([
    away,
    () => broken('one ', 'tw'),
    away,
    () => broken('on'),
    () => whole('o', 'ne two ', 'three'),
  ]);
  const received = text(target);
  await feedStdin(parts, assignment, new AbortController().signal);
  assert.deepEqual([await received, signals], ['one two three', []]);
});

test('a refusal ends the process, which must not take the part for the whole', async () => {
  const { parts, target, signals } = setUp([
    () => broken('part'),
    () => {
      throw new MusterError('CONFLICT', 'the task is over');
    },
  ]);
  await assert.rejects(feedStdin(parts, assignment, new AbortController().signal), {
    code: 'CONFLICT',
  });
  assert.deepEqual([signals, target.writableEnded], [['SIGKILL'], false]);
});

test('a worker that stops leaves the input open, and the process alone', async () => {
  const stopping = new AbortController();
  const { parts, target, signals } = setUp([
    () => {
      stopping.abort();
      return broken('part');
    },
  ]);
  await feedStdin(parts, assignment, stopping.signal);
  assert.deepEqual([signals, target.writableEnded], [[], false]);
});

test('a process that closed its input is fed no more', async () => {
  const { parts, target } = setUp([
    () => {
      target.destroy();
      return whole('late');
    },
  ]);
  await feedStdin(parts, assignment, new AbortController().signal);
});
