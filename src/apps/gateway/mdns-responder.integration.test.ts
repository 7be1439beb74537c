/** Tests the mDNS responder with real multicast sockets on loopback. */

import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { MdnsResponder } from './mdns-responder.ts';
import { mdnsQuery, mdnsResponse, readMdns } from './model/mdns.ts';

const host = '127.0.2.21';

/** Sends a legacy unicast query. Returns the names in the response, or undefined on timeout. */
async function query(name: string): Promise<string | undefined> {
  const socket = createSocket('udp4');
  try {
    socket.bind(0, host);
    await once(socket, 'listening');
    socket.setMulticastInterface(host);
    socket.send(mdnsQuery(name), 5353, '224.0.0.251');
    const response = once(socket, 'message', { signal: AbortSignal.timeout(300) });
    const [bytes] = await response;
    return readMdns(bytes)
      ?.answers.map((each) => each.name)
      .join();
  } catch {
    return undefined;
  } finally {
    socket.close();
  }
}

/** Starts a fake host that claims a name over mDNS. */
async function startPrinter(name: string) {
  const socket = createSocket({ type: 'udp4', reuseAddr: true });
  socket.bind(5353, '224.0.0.251');
  await once(socket, 'listening');
  socket.addMembership('224.0.0.251', host);
  socket.setMulticastInterface(host);
  // Use a gateway's response, but overwrite the marker that identifies gateways.
  const response = Buffer.from(mdnsResponse(name, host));
  response.write('canon!', response.indexOf('muster'));
  socket.on('message', (bytes) => {
    const isQueried = readMdns(bytes)?.questions.some((each) => each.name === name);
    if (isQueried === true) socket.send(response, 5353, '224.0.0.251');
  });
  return socket;
}

test('responds for service names unless another host owns the name', async (context) => {
  const services = new Set(['web', 'printer']);
  const responder = new MdnsResponder({
    clock: createSystemClock(),
    bind: host,
    random: () => 0,
    isPublished: (name) => services.has(name),
  });
  const printer = await startPrinter('printer.local');
  await responder.start();
  context.after(() => {
    responder.stop();
    printer.close();
  });
  responder.probe([...services]);
  assert.equal(await until('web.local resolves', () => query('web.local')), 'web.local');
  assert.equal(await query('other.local'), undefined);
  assert.equal(await query('printer.local'), undefined);
});

test('a name stays with the cluster that published it first', async (context) => {
  const start = async (bind: string) => {
    const responder = new MdnsResponder({
      clock: createSystemClock(),
      bind,
      random: () => 0,
      isPublished: (name) => name === 'twin',
      isPeer: () => false,
    });
    context.after(() => responder.stop());
    await responder.start();
    responder.probe(['twin']);
    return responder;
  };
  const first = await start(host);
  await until('twin.local resolves', () => query('twin.local'));
  const second = await start('127.0.2.22');
  await until('the second cluster has noticed the conflict', () => second.isTaken('twin'));
  assert.equal(first.isTaken('twin'), false);
});

test('a fallback responder gives the gateways time to respond first', async (context) => {
  const clock = new ManualClock();
  const responder = new MdnsResponder({
    clock,
    bind: host,
    random: () => 0,
    isPublished: (name) => name === 'late',
    isFallback: () => true,
  });
  context.after(() => responder.stop());
  await responder.start();
  responder.probe(['late']);
  clock.advance(5000);
  assert.equal(await query('late.local'), undefined);
  const timer = setInterval(() => clock.advance(100), 10);
  context.after(() => clearInterval(timer));
  await until('late.local resolves', () => query('late.local'));
});
