import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { limits } from '../../lib/limits.ts';
import type { Channel, ChannelMessage } from '../../lib/ports/network.ts';
import { bridge } from './controller.ts';

/** One end of a channel, played by the test. */
class Played implements Channel {
  readonly sent: ChannelMessage[] = [];
  readonly closed: Promise<void>;
  readonly #close: () => void;
  #take: (message: ChannelMessage) => Promise<void> = async () => {};

  constructor() {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    this.#close = resolve;
  }

  async send(message: ChannelMessage): Promise<void> {
    this.sent.push(message);
  }

  receive(take: (message: ChannelMessage) => Promise<void>): void {
    this.#take = take;
  }

  close(): void {
    this.#close();
  }

  /** The other side says this. */
  async says(message: ChannelMessage): Promise<void> {
    await this.#take(message);
  }
}

function bridged() {
  const clock = new ManualClock();
  const person = new Played();
  const node = new Played();
  return { clock, person, node, end: bridge(person, node, clock) };
}

test('bytes go both ways; of what is said beside them only what belongs to a terminal', async () => {
  const { person, node, end } = bridged();
  const typed = Uint8Array.of(1);
  const shown = Uint8Array.of(2);
  await person.says(typed);
  await person.says('{"type":"resize","columns":80,"rows":24,"evil":1}');
  await person.says('{"type":"exit","exit_code":0}');
  await person.says('nonsense');
  await node.says(shown);
  await node.says('{"type":"resize","columns":80,"rows":24}');
  await node.says('{"type":"exit","exit_code":3,"signal":null,"evil":1}');
  assert.deepEqual(node.sent, [typed, '{"type":"resize","columns":80,"rows":24}']);
  assert.deepEqual(person.sent, [shown, '{"type":"exit","exit_code":3,"signal":null}']);
  node.close();
  const { last } = await end;
  assert.deepEqual(last, { type: 'exit', exit_code: 3, signal: null });
  await person.closed;
});

test('a person who is gone ends the terminal on the node', async () => {
  const { person, node, end } = bridged();
  person.close();
  await node.closed;
  assert.equal((await end).last, null);
});

test('a terminal in which nothing happens is closed, and says so; a key keeps it open', async () => {
  const { clock, person, end } = bridged();
  clock.advance(limits.terminalIdleMs - 1);
  await person.says(Uint8Array.of(13));
  clock.advance(limits.terminalIdleMs - 1);
  assert.deepEqual(person.sent, []);
  clock.advance(1);
  const { last } = await end;
  assert.equal(last?.type === 'error' && last.error_code, 'TIMEOUT');
  assert.match(String(person.sent[0]), /nothing happened/);
});

test('no terminal is open for longer than its life', async () => {
  const { clock, person, node, end } = bridged();
  for (let elapsedMs = 0; elapsedMs < limits.terminalLifeMs; elapsedMs += 600_000) {
    await node.says(Uint8Array.of(10));
    clock.advance(600_000);
  }
  await end;
  assert.match(String(person.sent.at(-1)), /the time is over/);
});
