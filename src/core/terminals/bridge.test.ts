/** Tests for the controller's relay between a terminal client and a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { Channel, ChannelMessage } from '../../lib/ports/network.ts';
import { bridge } from './controller.ts';

/** One end of a channel, controlled by the test. */
class FakeChannel implements Channel {
  readonly sent: ChannelMessage[] = [];
  readonly closed: Promise<void>;
  readonly #close: () => void;
  #onMessage: (message: ChannelMessage) => Promise<void> = async () => {};

  constructor() {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    this.#close = resolve;
  }

  async send(message: ChannelMessage): Promise<void> {
    this.sent.push(message);
  }

  receive(onMessage: (message: ChannelMessage) => Promise<void>): void {
    this.#onMessage = onMessage;
  }

  close(): void {
    this.#close();
  }

  /** Simulates a message from the peer. */
  async inject(message: ChannelMessage): Promise<void> {
    await this.#onMessage(message);
  }
}

function bridged() {
  const clock = new ManualClock();
  const client = new FakeChannel();
  const node = new FakeChannel();
  return { clock, person: client, node, end: bridge(client, node, clock) };
}

test('bytes are relayed both ways, and invalid control messages are dropped', async () => {
  const { person: client, node, end } = bridged();
  const typed = Uint8Array.of(1);
  const shown = Uint8Array.of(2);
  await client.inject(typed);
  await client.inject('{"type":"resize","columns":80,"rows":24,"evil":1}');
  await client.inject('{"type":"exit","exit_code":0}');
  await client.inject('nonsense');
  await node.inject(shown);
  await node.inject('{"type":"resize","columns":80,"rows":24}');
  await node.inject('{"type":"exit","exit_code":3,"signal":null,"evil":1}');
  assert.deepEqual(node.sent, [typed, '{"type":"resize","columns":80,"rows":24}']);
  assert.deepEqual(client.sent, [shown, '{"type":"exit","exit_code":3,"signal":null}']);
  node.close();
  const { last } = await end;
  assert.deepEqual(last, { type: 'exit', exit_code: 3, signal: null });
  await client.closed;
});

test('a client disconnect closes the terminal on the node', async () => {
  const { person: client, node, end } = bridged();
  client.close();
  await node.closed;
  assert.equal((await end).last, null);
});

test('an idle terminal is closed with an error, and input resets the timeout', async () => {
  const { clock, person: client, end } = bridged();
  clock.advance(taskLimits.terminalIdleMs - 1);
  await client.inject(Uint8Array.of(13));
  clock.advance(taskLimits.terminalIdleMs - 1);
  assert.deepEqual(client.sent, []);
  clock.advance(1);
  const { last } = await end;
  assert.equal(last?.type === 'error' && last.error_code, 'TIMEOUT');
  assert.match(String(client.sent[0]), /idle for too long/);
});

test('an active terminal is closed at its maximum lifetime', async () => {
  const { clock, person: client, node, end } = bridged();
  for (let elapsedMs = 0; elapsedMs < taskLimits.terminalLifetimeMs; elapsedMs += 600_000) {
    await node.inject(Uint8Array.of(10));
    clock.advance(600_000);
  }
  await end;
  assert.match(String(client.sent.at(-1)), /maximum lifetime/);
});
