/** Tests that a controller can be stopped and started again in one process. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admitted } from '../../domain/testing.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LineConnection, LineHandlers, LineListener } from '../../lib/ports/network.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { LinkEnvelope } from '../../platform/link/model/line-codec.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { testControllerDeps } from '../testing/controller-deps.ts';
import { registration } from '../testing/worker.ts';
import { openController } from './controller.ts';

/** A real clock that records where each pending timer was set. */
function trackingClock() {
  const system = createSystemClock();
  const timers = new Set<Error>();
  const clock: Clock = {
    ...system,
    after(delayMs, run) {
      const origin = new Error(`a timer of ${delayMs} ms`);
      timers.add(origin);
      const cancel = system.after(delayMs, () => {
        timers.delete(origin);
        run();
      });
      return () => {
        timers.delete(origin);
        cancel();
      };
    },
  };
  return { clock, pendingTimers: () => [...timers].map(({ stack }) => stack) };
}

/** A link listener without sockets. Like the real one, it closes its connections when it stops. */
class FakeListener implements LineListener {
  readonly port = 0;
  accept: ((connection: LineConnection) => LineHandlers) | null = null;
  readonly #open = new Set<LineHandlers>();

  async start(accept: (connection: LineConnection) => LineHandlers): Promise<void> {
    assert.equal(this.accept, null, 'the previous controller is still listening');
    this.accept = accept;
  }

  async stop(): Promise<void> {
    this.accept = null;
    for (const handlers of this.#open) this.#close(handlers);
  }

  /** Opens a link and registers on it. Returns the types of the messages that the controller sent. */
  register(nodeId: string): string[] {
    assert.ok(this.accept);
    const received: string[] = [];
    const handlers: LineHandlers = this.accept({
      peerNodeId: nodeId,
      address: '127.0.0.1',
      backlogBytes: 0,
      write: (line) => void received.push(JSON.parse(line).message_type),
      close: () => this.#close(handlers),
    });
    this.#open.add(handlers);
    const envelope = new LinkEnvelope({ senderId: nodeId, boot: 'b0' });
    handlers.lines([
      envelope.wrap({ message_type: 'register', data: registration }, nodeId, 0).line,
    ]);
    return received;
  }

  #close(handlers: LineHandlers): void {
    if (this.#open.delete(handlers)) handlers.closed(null);
  }
}

test('a restarted controller keeps its tasks and leaks no timers or listeners', async (t) => {
  const store = createMemoryStore();
  await store.open();
  const { clock, pendingTimers } = trackingClock();
  const listener = new FakeListener();
  const { controllerDeps, membership, release } = await testControllerDeps(store, clock, {
    listener: () => listener,
  });
  t.after(async () => {
    await store.close();
    await release();
  });
  const processListeners = () =>
    process.eventNames().map((name) => [name, process.listenerCount(name)]);
  const before = processListeners();
  const taskIds: string[] = [];
  for (let run = 0; run < 3; run++) {
    const controller = await openController(store, controllerDeps);
    try {
      const { queue } = controller.modules.scheduler;
      assert.deepEqual(
        [...queue.dispatcher.activeTasks()].map(({ id }) => id).toSorted(),
        taskIds.toSorted(),
      );
      assert.deepEqual(listener.register(membership.node.id).slice(0, 3), [
        'ack',
        'cluster_info',
        'custom_certificates',
      ]);
      // The first link is now a replaced one, which is closed by a timer.
      listener.register(membership.node.id);
      const tasks = await queue.submit('local', [admitted({ command: ['true'] })]);
      taskIds.push(...tasks.map(({ id }) => id));
      assert.notDeepEqual(pendingTimers(), []);
    } finally {
      await controller.close();
    }
    assert.deepEqual(pendingTimers(), []);
    assert.equal(listener.accept, null);
    assert.deepEqual(processListeners(), before);
  }
});
