import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { ManualClock } from '../enrolment/testing/cluster.ts';
import { LanSockets } from './lan-sockets.ts';

const port = 47_230;
const hosts = ['127.0.2.11', '127.0.2.12'] as const;

interface Received {
  readonly from: Endpoint;
  readonly isMulticast: boolean;
  readonly text: string;
}

/** Multicast on the loopback, for one address of it. */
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
        for (const tell of this.#waiting.splice(0)) {
          tell({ from, isMulticast, text: Buffer.from(bytes).toString() });
        }
      },
    });
  }

  next(): Promise<Received> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }
}

describe('two nodes of one machine, on addresses of the loopback', () => {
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

  test('what one announces both hear', async () => {
    const heard = Promise.all([a.next(), b.next()]);
    a.lan.announce(Buffer.from('hello'));
    const expected = { from: { host: hosts[0], port: port + 1 }, isMulticast: true, text: 'hello' };
    assert.deepEqual(await heard, [expected, expected]);
  });

  test('what one sends to the other, that one hears alone', async () => {
    const heard = b.next();
    a.lan.send({ host: hosts[1], port: port + 1 }, Buffer.from('psst'));
    const { from, isMulticast, text } = await heard;
    assert.deepEqual([from.host, isMulticast, text], [hosts[0], false, 'psst']);
  });

  test('a third node on the same address gets another port, from which it is answered', async () => {
    const c = new Node(hosts[0]);
    await c.start();
    const heard = b.next();
    c.lan.send({ host: hosts[1], port: port + 1 }, Buffer.from('me too'));
    const { from } = await heard;
    assert.notEqual(from.port, port + 1);
    const answered = c.next();
    b.lan.send(from, Buffer.from('yes'));
    assert.equal((await answered).text, 'yes');
    await c.lan.stop();
  });

  test('the interfaces that are left out have a reason', () => {
    const used = a.lan.interfaces.filter(({ skipped }) => skipped === null);
    assert.deepEqual(
      used.map(({ addresses, problem }) => [addresses, problem]),
      [[[hosts[0]], null]],
    );
  });

  test('what cannot be sent is counted, whatever the address', () => {
    const { unsent } = a.lan;
    const impossible = [
      { host: 'fd00::1', port: 1 },
      { host: hosts[1], port: 0 },
      { host: hosts[1], port: 65_536 },
      { host: 'nowhere', port: 1 },
      { host: '', port: 1 },
      { host: '%lo', port: 1 },
    ];
    for (const to of impossible) a.lan.send(to, Buffer.from('x'));
    assert.equal(a.lan.unsent, unsent + impossible.length);
  });

  test('an address that this machine has not is a problem, not a failure', async () => {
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

test('interfaces that cannot be listed for a while are looked for again', async () => {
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
  await until('the next look is planned', () => clock.timerCount === 1);
  assert.deepEqual(lan.interfaces, []);
  isOutOfFiles = false;
  clock.advance(3000);
  await until('they are found', () => lan.interfaces.length > 0);
  await lan.stop();
});
