/** Tests direct connections to the ports of tasks: tickets, expiry and revocation. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import type { Channel } from '../../lib/ports/network.ts';
import { serveConnection } from './node/port-forwarding.ts';
import type { TicketListener } from './ports.ts';
import { listenForTicket } from './ticket-listener.ts';

const host = '127.0.0.1';

/** Serves an echo port, and returns the offer that the client receives. */
async function offered() {
  const { credentials } = await (await testCertificates()).node();
  const closed = Promise.withResolvers<void>();
  const message = Promise.withResolvers<string>();
  const channel: Channel = {
    closed: closed.promise,
    close: closed.resolve,
    send: async (sent) => message.resolve(String(sent)),
    receive: () => {},
  };
  const timers: (() => void)[] = [];
  const after = (_: number, run: () => void) => {
    timers.push(run);
    return () => {};
  };
  const listen = () => listenForTicket(host, credentials, { now: () => 0, after });
  const echo = async () => new PassThrough();
  void serveConnection(async () => channel, echo, { host, listen });
  const { port, ticket }: TicketListener['offer'] = JSON.parse(await message.promise);
  const dial = (text: string) => {
    const socket = connect({ host, port, rejectUnauthorized: false });
    socket.on('error', () => {}).write(text);
    return socket;
  };
  /** Returns the bytes that arrive before the connection closes. */
  const responseTo = (text: string) => {
    let received = '';
    const socket = dial(text).on('data', (bytes: Buffer) => void (received += bytes.toString()));
    return new Promise<string>((resolve) => void socket.on('close', () => resolve(received)));
  };
  return { ticket, channel, timers, dial, responseTo };
}

test('a ticket admits one client, until the controller closes the channel', async () => {
  const { ticket, channel, dial, responseTo } = await offered();
  assert.equal(await responseTo(`${'0'.repeat(ticket.length)}hello`), '');
  const client = dial(`${ticket}hello`);
  assert.equal(String(await once(client, 'data')), 'hello');
  assert.equal(await responseTo(`${ticket}again`), '');
  const ended = new Promise((resolve) => void client.on('close', resolve));
  channel.close();
  await ended;
});

test('an expired ticket admits no client', async () => {
  const { ticket, channel, timers, responseTo } = await offered();
  for (const expire of timers) expire();
  assert.equal(await responseTo(`${ticket}hello`), '');
  channel.close();
});
