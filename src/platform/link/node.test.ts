import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LineHandlers } from '../../lib/ports/network.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { registration } from '../../tasks/testing/cluster.ts';
import { encodeLine, LinkEnvelope } from './model/line-codec.ts';
import { type LinkMessage, linkVersion } from './model/messages.ts';
import { LinkClient } from './node.ts';

/** Time that passes when the test says so. */
class HandClock implements Clock {
  #nowMs = 0;
  #timers: { readonly atMs: number; readonly callback: () => void }[] = [];

  now(): number {
    return this.#nowMs;
  }

  wallNow(): number {
    return this.#nowMs;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { atMs: this.#nowMs + delayMs, callback };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  async advance(ms: number): Promise<void> {
    const untilMs = this.#nowMs + ms;
    for (;;) {
      const next = this.#timers.toSorted((a, b) => a.atMs - b.atMs)[0];
      if (next === undefined || next.atMs > untilMs) break;
      this.#timers = this.#timers.filter((other) => other !== next);
      this.#nowMs = next.atMs;
      next.callback();
      await new Promise((resolve) => setImmediate(resolve));
    }
    this.#nowMs = untilMs;
  }
}

/** A worker's link to a controller that the test plays. */
function played() {
  const clock = new HandClock();
  const controller = {
    answers: true,
    ackResult: { registered: true, link_version: linkVersion } as object,
    dials: [] as string[],
    hosts: ['10.0.0.1'],
    closings: 0,
    registrations: 0,
  };
  /** What goes wrong once, and then no more. */
  const slips = new Set<'targets' | 'register'>();
  const slip = (what: 'targets' | 'register') => {
    if (slips.delete(what)) throw new Error(`${what} failed`);
  };
  const lost: (string | undefined)[] = [];
  const ack = (line: string, handlers: LineHandlers) => {
    // It is what the client has encoded.
    const { message_id: original_message_id } = JSON.parse(line) as LinkMessage;
    const envelope = { sender_id: 'c', target_id: 'n', message_id: 'm', timestamp: '' };
    const data = { original_message_id, result: controller.ackResult };
    handlers.lines([encodeLine({ ...envelope, message_type: 'ack', data }).trimEnd()]);
  };
  const client = new LinkClient({
    dial: async ({ host }, handlers) => {
      controller.dials.push(host);
      if (!controller.answers) throw new Error('nobody is there');
      return {
        peerNodeId: 'c',
        address: host,
        backlogBytes: 0,
        write: (line) => {
          if (controller.answers) queueMicrotask(() => ack(line, handlers));
        },
        close: () => {
          controller.closings += 1;
        },
      };
    },
    targets: () => {
      slip('targets');
      return controller.hosts.map((host) => ({ nodeId: 'c', host, port: 7947 }));
    },
    envelope: new LinkEnvelope({ senderId: 'n', boot: 'b' }),
    clock,
    random: createSystemRandom(),
    log: { debug() {}, info() {}, warn() {}, error() {} },
    heartbeatMs: 5000,
    handlers: {
      register: () => {
        slip('register');
        return registration();
      },
      heartbeat: () => ({
        system_metrics: {},
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      }),
      message: () => {},
      lease: () => {},
      connected: () => {
        controller.registrations += 1;
      },
      disconnected: (problem) => lost.push(problem?.message),
    },
  });
  return { clock, controller, client, lost, slips };
}

test('a link is kept while heartbeats are answered', async () => {
  const { clock, controller, client, lost } = played();
  client.start();
  await clock.advance(600_000);
  assert.deepEqual([controller.dials.length, lost, client.isConnected], [1, [], true]);
  client.stop();
});

test('a link whose heartbeats stay unanswered is given up, and dialled where the controller is now', async () => {
  const { clock, controller, client, lost } = played();
  client.start();
  await clock.advance(6000);
  controller.answers = false;
  await clock.advance(14_000);
  assert.equal(client.isConnected, true);
  await clock.advance(20_000);
  assert.deepEqual(lost, ['the controller does not answer on the link']);
  assert.equal(controller.closings, 1);
  controller.answers = true;
  controller.hosts = ['10.0.0.9', '10.0.0.1'];
  client.retryNow();
  await clock.advance(0);
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(controller.dials.at(-1), '10.0.0.9');
  assert.equal(client.isConnected, true);
  client.stop();
});

for (const what of ['targets', 'register'] as const) {
  test(`a link is opened also after a try whose ${what} failed`, async () => {
    const { clock, controller, client, slips } = played();
    slips.add(what);
    client.start();
    await clock.advance(1000);
    await clock.advance(1000);
    assert.deepEqual([client.isConnected, controller.registrations], [true, 1]);
    client.stop();
  });
}

test('hearing of the controller does not disturb a link that is open', async () => {
  const { clock, controller, client } = played();
  client.start();
  await clock.advance(1000);
  client.retryNow();
  await clock.advance(1000);
  assert.equal(controller.dials.length, 1);
  client.stop();
  client.retryNow();
  await clock.advance(1000);
  assert.equal(controller.dials.length, 1);
});

test('a link that is stopped while it is dialled dials no more', async () => {
  const { clock, controller, client } = played();
  controller.answers = false;
  client.start();
  client.stop();
  await new Promise((resolve) => setImmediate(resolve));
  await clock.advance(600_000);
  assert.equal(controller.dials.length, 1);
});

test('a link is renewed without a moment without one, and kept when that fails', async () => {
  const { clock, controller, client, lost } = played();
  client.start();
  await clock.advance(1000);
  client.renew();
  assert.equal(client.isConnected, true);
  await clock.advance(10_000);
  assert.deepEqual([controller.dials.length, controller.closings, lost], [2, 1, []]);
  controller.answers = false;
  client.renew();
  await new Promise((resolve) => setImmediate(resolve));
  controller.answers = true;
  await clock.advance(600_000);
  assert.deepEqual([controller.dials.length, controller.closings, lost], [3, 1, []]);
  client.stop();
});

test('a link that is opened while the certificate changes is opened once more, with the new one', async () => {
  const { clock, controller, client } = played();
  client.start();
  client.renew();
  await new Promise((resolve) => setImmediate(resolve));
  await clock.advance(5000);
  assert.deepEqual([controller.dials.length, controller.closings], [2, 1]);
  client.stop();
});

test('a node closes the link to a controller with another link version', async () => {
  const { clock, controller, client, lost } = played();
  controller.ackResult = { registered: true };
  client.start();
  await new Promise((resolve) => setImmediate(resolve));
  await clock.advance(100);
  assert.deepEqual(lost, ['incompatible link protocol versions']);
  assert.deepEqual(
    [client.isConnected, controller.registrations, controller.closings],
    [false, 0, 1],
  );
});
