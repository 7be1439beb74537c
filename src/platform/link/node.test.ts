/** Tests the reconnection, heartbeat and renewal logic of the link client. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { registration } from '../../core/scheduler/testing/cluster.ts';
import { linkProtocol } from '../../daemon/link-messages.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LineHandlers } from '../../lib/ports/network.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { encodeLine, LinkEnvelope } from './model/line-codec.ts';
import { type LinkMessage } from './model/messages.ts';
import { LinkClient } from './node.ts';

/** A manual clock that lets promises settle after each timer. */
class AsyncManualClock implements Clock {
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
    await new Promise((resolve) => setImmediate(resolve));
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

/** Returns a link client connected to a fake controller. */
function setup() {
  const clock = new AsyncManualClock();
  const controller = {
    answers: true,
    ackResult: { registered: true } as object,
    dials: [] as string[],
    hosts: ['10.0.0.1'],
    /** The controller that accepts connections. The hosts of others are named after their ids. */
    leaderId: 'c',
    otherIds: [] as string[],
    /** How long a dial takes to succeed or fail, by controller. */
    dialMs: new Map<string | null, number>(),
    closings: 0,
    registrations: 0,
    /** The client's handlers for each connection, oldest first. */
    connections: [] as LineHandlers[],
    /** The types of the messages that the client has passed on. */
    delivered: [] as string[],
  };
  /** Callbacks that throw on their next call only. */
  const failOnce = new Set<'targets' | 'register'>();
  const maybeFail = (what: 'targets' | 'register') => {
    if (failOnce.delete(what)) throw new Error(`${what} failed`);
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
    protocol: linkProtocol,
    dial: async ({ host, nodeId }, handlers) => {
      controller.dials.push(host);
      const accepts = controller.answers && nodeId === controller.leaderId;
      const dialMs = controller.dialMs.get(nodeId);
      if (dialMs) await new Promise<void>((resolve) => clock.after(dialMs, resolve));
      if (!accepts) throw new Error('connection refused');
      controller.connections.push(handlers);
      return {
        peerNodeId: nodeId,
        address: host,
        backlogBytes: 0,
        write: (line) => {
          if (controller.answers && nodeId === controller.leaderId)
            queueMicrotask(() => ack(line, handlers));
        },
        close: () => {
          controller.closings += 1;
        },
      };
    },
    targets: () => {
      maybeFail('targets');
      return [
        ...controller.hosts.map((host) => ({ nodeId: 'c', host, port: 7947 })),
        ...controller.otherIds.map((id) => ({ nodeId: id, host: id, port: 7947 })),
      ];
    },
    hasSeveralControllers: () => controller.otherIds.length > 0,
    envelope: new LinkEnvelope({ senderId: 'n', boot: 'b' }),
    clock,
    random: createSystemRandom(),
    log: { debug() {}, info() {}, warn() {}, error() {} },
    heartbeatMs: 5000,
    handlers: {
      register: () => {
        maybeFail('register');
        return registration();
      },
      heartbeat: () => ({
        system_metrics: {},
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      }),
      message: ({ message_type: type }) => void controller.delivered.push(type),
      lease: () => {},
      connected: () => {
        controller.registrations += 1;
      },
      disconnected: (problem) => lost.push(problem?.message),
    },
  });
  return { clock, controller, client, lost, slips: failOnce };
}

test('the link stays open while heartbeats are acknowledged', async () => {
  const { clock, controller, client, lost } = setup();
  client.start();
  await clock.advance(600_000);
  assert.deepEqual([controller.dials.length, lost, client.isConnected], [1, [], true]);
  client.stop();
});

test('the client drops a link with unacknowledged heartbeats and dials the current address', async () => {
  const { clock, controller, client, lost } = setup();
  client.start();
  await clock.advance(6000);
  controller.answers = false;
  await clock.advance(14_000);
  assert.equal(client.isConnected, true);
  await clock.advance(20_000);
  assert.deepEqual(lost, ['the controller stopped acknowledging heartbeats']);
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
  test(`the link opens on a retry after the ${what} callback throws`, async () => {
    const { clock, controller, client, slips: failOnce } = setup();
    failOnce.add(what);
    client.start();
    await clock.advance(1000);
    await clock.advance(1000);
    assert.deepEqual([client.isConnected, controller.registrations], [true, 1]);
    client.stop();
  });
}

test('retryNow does nothing while the link is open or the client is stopped', async () => {
  const { clock, controller, client } = setup();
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

test('a client that is stopped while dialling does not dial again', async () => {
  const { clock, controller, client } = setup();
  controller.answers = false;
  client.start();
  client.stop();
  await new Promise((resolve) => setImmediate(resolve));
  await clock.advance(600_000);
  assert.equal(controller.dials.length, 1);
});

test('renewal never leaves the node without a link, and keeps the old link if it fails', async () => {
  const { clock, controller, client, lost } = setup();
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

test('a certificate change during a dial causes a second dial', async () => {
  const { clock, controller, client } = setup();
  client.start();
  client.renew();
  await new Promise((resolve) => setImmediate(resolve));
  await clock.advance(5000);
  assert.deepEqual([controller.dials.length, controller.closings], [2, 1]);
  client.stop();
});

test('a node stays connected to a later controller that accepts it', async () => {
  const { clock, controller, client } = setup();
  controller.ackResult = { registered: true, link_version: 999 };
  client.start();
  await clock.advance(100);
  assert.deepEqual([client.isConnected, controller.registrations], [true, 1]);
  client.stop();
});

/** Returns a client that is connected to the first of three controllers. */
async function connectedToOneOfThree() {
  const parts = setup();
  parts.controller.otherIds = ['d', 'e'];
  parts.client.start();
  await parts.clock.advance(1);
  parts.controller.dials = [];
  return parts;
}

test('findLeader keeps the link if no other controller accepts', async () => {
  const { clock, controller, client, lost } = await connectedToOneOfThree();
  client.findLeader();
  await clock.advance(60_000);
  assert.deepEqual([controller.dials, lost, controller.closings], [['d', 'e'], [], 0]);
  client.stop();
});

test('findLeader replaces the link once, even if it is called twice', async () => {
  const { clock, controller, client, lost } = await connectedToOneOfThree();
  controller.leaderId = 'e';
  client.findLeader();
  client.findLeader();
  await clock.advance(1);
  assert.deepEqual(
    [controller.registrations, lost],
    [2, ['the controller is no longer the leader']],
  );
  assert.equal(controller.closings, 2, 'the old link and the connection of the abandoned dial');
  client.stop();
  controller.dials = [];
  client.findLeader();
  assert.deepEqual(controller.dials, []);
});

test('an unacknowledged heartbeat makes the client find the new leader', async () => {
  const { clock, controller, client } = await connectedToOneOfThree();
  controller.leaderId = 'd';
  await clock.advance(7000);
  assert.equal(controller.registrations, 2);
  client.stop();
});

for (const [situation, silentIds] of [
  ['the former leader', ['c']],
  ['every controller', ['c', 'd', 'e']],
] as const) {
  test(`a new leader is found within 2 s while a dial to ${situation} hangs`, async () => {
    const { clock, controller, client } = await connectedToOneOfThree();
    controller.leaderId = '';
    for (const id of silentIds) controller.dialMs.set(id, 10_000);
    client.disconnect();
    await clock.advance(3000);
    controller.leaderId = 'd';
    controller.dialMs.delete('d');
    await clock.advance(2000);
    assert.equal(controller.registrations, 2);
    controller.dials = [];
    await clock.advance(60_000);
    assert.deepEqual(controller.dials, []);
    client.stop();
  });
}

test('a slow dial to the leader succeeds, and the repeated dials are closed', async () => {
  const { clock, controller, client } = await connectedToOneOfThree();
  controller.dialMs.set('c', 9000);
  client.disconnect();
  await clock.advance(60_000);
  assert.equal(client.isConnected, true);
  assert.equal(controller.connections.length - controller.closings, 1);
  client.stop();
});

test('a stopped client does not repeat a hanging dial', async () => {
  const { clock, controller, client } = await connectedToOneOfThree();
  controller.dialMs.set('d', 10_000);
  client.findLeader();
  client.stop();
  await clock.advance(60_000);
  assert.deepEqual(controller.dials, ['d', 'e']);
});

test('the search for a new leader is repeated before the next heartbeat', async () => {
  const { clock, controller, client } = await connectedToOneOfThree();
  controller.leaderId = '';
  await clock.advance(7000);
  controller.leaderId = 'd';
  await clock.advance(2000);
  assert.equal(controller.registrations, 2);
  client.stop();
});

test('in a large cluster, a node dials once per period, whatever prompts it', async () => {
  const { clock, controller, client } = setup();
  controller.ackResult = { ...controller.ackResult, reconnect_spread_ms: 1e9 };
  client.start();
  await clock.advance(1000);
  controller.answers = false;
  client.disconnect();
  for (let second = 0; second < 60; second++) {
    client.retryNow();
    client.findLeader();
    await clock.advance(1000);
  }
  assert.equal(controller.dials.length, 1 + 3, 'the period is limited to 20 s');
  controller.answers = true;
  await clock.advance(20_000);
  assert.equal(client.isConnected, true);
  client.stop();
});

test('a change of trust on a replaced link cannot undo a newer one', async () => {
  const { clock, controller, client } = setup();
  client.start();
  await clock.advance(1000);
  client.renew();
  await clock.advance(1000);
  const line = encodeLine({
    sender_id: 'c',
    target_id: 'n',
    message_id: 'm',
    timestamp: '',
    message_type: 'restricted_nodes_changed',
    data: {
      removed_nodes: { added: [], deleted: [] },
      untrusted_nodes: { added: [], deleted: ['a'] },
    },
  }).trimEnd();
  assert.equal(controller.connections.length, 2);
  for (const connection of controller.connections) connection.lines([line]);
  assert.deepEqual(controller.delivered, ['restricted_nodes_changed']);
  client.stop();
});
