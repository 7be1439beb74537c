/** Tests `LanSockets` with real UDP sockets on loopback addresses. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import type { Endpoint } from '../../../lib/ports/network.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { ManualClock } from '../enrolment/testing.ts';
import { LanSockets } from './lan-sockets.ts';

const port = 47_230;
const hosts = ['127.0.2.11', '127.0.2.12'] as const;

interface Received {
  readonly from: Endpoint;
  readonly isMulticast: boolean;
  readonly text: string;
}

/** A `LanSockets` instance bound to one loopback address. */
class Node {
  readonly lan: LanSockets;
  readonly #waiting: ((received: Received) => void)[] = [];

  constructor(bind: string) {
    this.lan = new LanSockets({ clock: createSystemClock(), bind, names: [], port });
  }

  async start(): Promise<void> {
    await this.lan.start({
      changed() {},
      received: (from, isMulticast, bytes) => {
        for (const notify of this.#waiting.splice(0)) {
          notify({ from, isMulticast, text: Buffer.from(bytes).toString() });
        }
      },
    });
  }

  next(): Promise<Received> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }
}

describe('two nodes on loopback addresses of one machine', () => {
  const a = new Node(hosts[0]);
  const b = new Node(hosts[1]);

  before(async () => {
    await a.start();
    await b.start();
  });
  after(async () => {
    await a.lan.stop();
    await b.lan.stop();
    await b.lan.stop();
  });

  test('both nodes receive a multicast announcement', async () => {
    const incoming = Promise.all([a.next(), b.next()]);
    a.lan.announce(Buffer.from('hello'));
    const expected = { from: { host: hosts[0], port: port + 1 }, isMulticast: true, text: 'hello' };
    assert.deepEqual(await incoming, [expected, expected]);
  });

  test('a unicast datagram is delivered to its destination', async () => {
    const incoming = b.next();
    a.lan.send({ host: hosts[1], port: port + 1 }, Buffer.from('psst'));
    const { from, isMulticast, text } = await incoming;
    assert.deepEqual([from.host, isMulticast, text], [hosts[0], false, 'psst']);
  });

  test('a second node on the same address uses another port and receives responses there', async () => {
    const c = new Node(hosts[0]);
    await c.start();
    const incoming = b.next();
    c.lan.send({ host: hosts[1], port: port + 1 }, Buffer.from('me too'));
    const { from } = await incoming;
    assert.notEqual(from.port, port + 1);
    const response = c.next();
    b.lan.send(from, Buffer.from('yes'));
    assert.equal((await response).text, 'yes');
    await c.lan.stop();
  });

  test('every unused interface has a skip reason', () => {
    const used = a.lan.interfaces.filter(({ skipped }) => skipped === null);
    assert.deepEqual(
      used.map(({ addresses, problem }) => [addresses, problem]),
      [[[hosts[0]], null]],
    );
  });

  test('datagrams to invalid destinations are counted as unsent', () => {
    const { unsent } = a.lan;
    const invalid = [
      { host: 'fd00::1', port: 1 },
      { host: hosts[1], port: 0 },
      { host: hosts[1], port: 65_536 },
      { host: 'nowhere', port: 1 },
      { host: '', port: 1 },
      { host: '%lo', port: 1 },
    ];
    for (const to of invalid) a.lan.send(to, Buffer.from('x'));
    assert.equal(a.lan.unsent, unsent + invalid.length);
  });

  test('starting with a non-local bind address skips all interfaces and does not throw', async () => {
    const lan = new LanSockets({
      clock: createSystemClock(),
      bind: '198.51.100.1',
      names: [],
      port,
    });
    await lan.start({ changed() {}, received() {} });
    assert.ok(lan.interfaces.every(({ skipped }) => skipped !== null));
    await lan.stop();
  });
});

test('listing the interfaces is retried after a failure', async () => {
  const clock = new ManualClock();
  let isOutOfFiles = true;
  const lan = new LanSockets({
    clock,
    bind: '127.0.2.13',
    port,
    get names() {
      if (isOutOfFiles) throw new Error('EMFILE: too many open files');
      return [];
    },
  });
  await lan.start({ changed() {}, received() {} });
  clock.advance(3000);
  await until('the next poll is scheduled', () => clock.timerCount === 1);
  assert.deepEqual(lan.interfaces, []);
  isOutOfFiles = false;
  clock.advance(3000);
  await until('the interfaces are listed', () => lan.interfaces.length > 0);
  await lan.stop();
});
