import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { test } from 'node:test';
import { until } from '../../tests/support/until.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { MdnsResponder } from './mdns-responder.ts';
import { mdnsAnswer, mdnsQuery, readMdns } from './model/mdns.ts';

const host = '127.0.2.21';

/** Asks as a program with plain DNS does, and hears who answers. */
async function ask(name: string): Promise<string | undefined> {
  const socket = createSocket('udp4');
  try {
    socket.bind(0, host);
    await once(socket, 'listening');
    socket.setMulticastInterface(host);
    socket.send(mdnsQuery(name), 5353, '224.0.0.251');
    const answer = once(socket, 'message', { signal: AbortSignal.timeout(300) });
    const [bytes] = await answer;
    return readMdns(bytes)
      ?.answers.map((each) => each.name)
      .join();
  } catch {
    return undefined;
  } finally {
    socket.close();
  }
}

/** A machine that says to everybody that a name is its own. */
async function startPrinter(name: string) {
  const socket = createSocket({ type: 'udp4', reuseAddr: true });
  socket.bind(5353, '224.0.0.251');
  await once(socket, 'listening');
  socket.addMembership('224.0.0.251', host);
  socket.setMulticastInterface(host);
  // As a gateway would, but for the word by which those know each other.
  const answer = Buffer.from(mdnsAnswer(name, host));
  answer.write('canon!', answer.indexOf('muster'));
  socket.on('message', (bytes) => {
    const isAsked = readMdns(bytes)?.questions.some((each) => each.name === name);
    if (isAsked === true) socket.send(answer, 5353, '224.0.0.251');
  });
  return socket;
}

test('the names of services lead here, but for those that a machine has', async (context) => {
  const services = new Set(['web', 'printer']);
  const responder = new MdnsResponder({
    clock: createSystemClock(),
    bind: host,
    random: () => 0,
    isService: (name) => services.has(name),
  });
  const printer = await startPrinter('printer.local');
  await responder.start();
  context.after(() => {
    responder.stop();
    printer.close();
  });
  responder.probe([...services]);
  assert.equal(await until('web is answered', () => ask('web.local')), 'web.local');
  assert.equal(await ask('other.local'), undefined);
  assert.equal(await ask('printer.local'), undefined);
});
