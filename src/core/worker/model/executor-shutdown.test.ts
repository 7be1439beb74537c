/** Tests of how the executor stops its attempts before the machine shuts down. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { TestWorker } from '../testing.ts';

function running(specs: Record<string, Partial<TaskSpec>>) {
  const worker = new TestWorker();
  for (const [name, spec] of Object.entries(specs)) {
    worker.handle({
      type: 'adopted',
      restarts: 0,
      assignment: {
        taskId: name,
        attempt: 1,
        leaseMs: 30_000,
        spec: { command: ['true'], name, lifetime: 'service', ...spec },
      },
    });
    worker.start(name);
  }
  const stopNext = (isOrdered = true) => {
    worker.done();
    worker.handle({ type: 'stop_all', isOrdered });
    return worker.done();
  };
  return { worker, stopNext };
}

test('a service is signalled after its dependants have exited, and gets its whole grace period', () => {
  const { worker, stopNext } = running({
    db: { grace_ms: 40_000 },
    web: { stop_before: ['db'] },
    job: { lifetime: 'task', links: { web: 80 } },
  });
  assert.deepEqual(stopNext(), ['SIGTERM job/1']);
  assert.deepEqual(stopNext(), []);
  worker.exit('job');
  assert.deepEqual(stopNext(), ['SIGTERM web/1']);
  worker.advance(1000);
  worker.exit('web');
  assert.deepEqual(stopNext(), ['SIGTERM db/1']);
  worker.advance(39_999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL db/1']);
});

test('neither a cycle nor a slow dependant keeps a service from being signalled', () => {
  const both = ['SIGTERM a/1', 'SIGTERM b/1'];
  assert.deepEqual(running({ a: { links: { b: 1 } }, b: { links: { a: 1 } } }).stopNext(), both);
  assert.deepEqual(running({ a: { links: { b: 1 } }, b: {} }).stopNext(false), both);
});

test('a task that exits with 0 is returned after its upload, and new work is rejected', () => {
  const { worker, stopNext } = running({ t: { lifetime: 'task' } });
  stopNext();
  worker.exit('t');
  assert.equal(worker.executor.awaited, 'attempts');
  worker.end('t');
  worker.assign('new');
  assert.deepEqual(worker.done(), [
    'returned t/1: the node is shutting down',
    'rejected new/1: the node is shutting down',
  ]);
  assert.equal(worker.executor.awaited, 'acknowledgements');
  worker.ack('t/1/result');
  assert.equal(worker.executor.awaited, null);
});

test('an upload to an unreachable controller does not delay the shutdown', () => {
  const { worker, stopNext } = running({ t: { lifetime: 'task' } });
  worker.handle({ type: 'disconnected' });
  stopNext();
  assert.equal(worker.executor.awaited, 'attempts');
  worker.exit('t');
  assert.equal(worker.executor.awaited, null);
});

test('a replica with a volume stays saved for the next boot, and does not restart before it', () => {
  const { worker, stopNext } = running({ db: { volumes: { '/data': 'data' } } });
  assert.deepEqual(stopNext(), ['SIGTERM db/1']);
  worker.end('db');
  assert.equal(worker.executor.awaited, null);
  worker.handle({ type: 'disconnected' });
  worker.advance(60_000);
  assert.deepEqual(worker.done(), []);
});
