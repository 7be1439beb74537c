/** Tests requests and responses over the control link. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { message } from '../../core/scheduler/testing/cluster.ts';
import { linkProtocol } from '../../daemon/link-messages.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import { MusterError } from '../../lib/errors.ts';
import { handle, type LinkHandlers, PendingLinkRequests } from './api.ts';
import type { OutgoingMessage } from './model/messages.ts';

const lendingRequest = { change: { is_on: false }, actor: 'key:ci', source: '10.0.0.1' };
const state = {
  is_open: false,
  reasons: ['not now'],
  next_change_at: null,
  cpus: 4,
  memory_bytes: 1,
  rules: unrestrictedLending,
};

/** Returns the requesting end of a link and the messages that it has sent. */
function requester() {
  const clock = new ManualClock();
  const sent: OutgoingMessage[] = [];
  const questions = new PendingLinkRequests(linkProtocol, (ms, run) => clock.after(ms, run), 'b');
  const ask = () =>
    questions.request('a', 'lending_request', lendingRequest, (outgoing) => {
      sent.push(outgoing);
    });
  return { clock, sent, questions, ask };
}

/** Returns the peer's response to a request. */
async function responseTo(
  handlers: LinkHandlers<string>,
  outgoing: OutgoingMessage | undefined,
): Promise<OutgoingMessage> {
  assert.ok(outgoing);
  const { promise, resolve } = Promise.withResolvers<OutgoingMessage>();
  assert.ok(handle(linkProtocol, handlers, message(outgoing), 'c', resolve));
  return await promise;
}

test('a request resolves with the result of the handler, and responses from other peers are ignored', async () => {
  const { sent, questions, ask } = requester();
  const pending = ask();
  const response = message(await responseTo({ lending_request: async () => state }, sent[0]));
  assert.equal(questions.acceptResponse('b', response), false);
  assert.equal(questions.acceptResponse('a', response), true);
  assert.deepEqual(await pending, state);
  assert.equal(questions.acceptResponse('a', response), false);
});

test('an error thrown by the handler rejects the request with the same code and suggestion', async () => {
  const { sent, questions, ask } = requester();
  const pending = ask();
  const handlers: LinkHandlers<string> = {
    lending_request: async () => {
      throw new MusterError('PERMISSION_DENIED', 'no', { suggestion: 'ask its owner' });
    },
  };
  questions.acceptResponse('a', message(await responseTo(handlers, sent[0])));
  await assert.rejects(pending, { code: 'PERMISSION_DENIED', suggestion: 'ask its owner' });
});

test('a disconnect, timeout, unknown request type or invalid response rejects with UNAVAILABLE', async () => {
  const disconnected = requester();
  const closed = disconnected.ask();
  disconnected.questions.closed('a');
  await assert.rejects(closed, { code: 'UNAVAILABLE' });

  for (const data of [
    { code: 'UNKNOWN_TYPE', message: 'the message was rejected' },
    { result: 7 },
  ]) {
    const { sent, questions, ask } = requester();
    const pending = ask();
    const about = { original_message_id: sent[0]?.message_id };
    const kind = 'code' in data ? 'error' : 'ack';
    // The message has only the fields that are read.
    questions.acceptResponse(
      'a',
      message({ message_type: kind, data: { ...about, ...data } } as OutgoingMessage),
    );
    await assert.rejects(pending, { code: 'UNAVAILABLE' });
  }

  const silent = requester();
  const pending = silent.ask();
  silent.clock.advance(10_000);
  await assert.rejects(pending, { code: 'UNAVAILABLE' });
});

test('a message without a handler is reported as unhandled', () => {
  const outgoing = { message_type: 'lending', data: state } as const;
  assert.equal(
    handle(linkProtocol, {}, message(outgoing), 'c', () => assert.fail()),
    false,
  );
});

test('invalid list entries in a response are dropped and reported, and the others are kept', async () => {
  const line = {
    number: 1,
    at: 1,
    service: 'web',
    method: 'GET',
    path: '/',
    address: '10.0.0.1',
    status: 200,
    bytes: 1,
    ms: 1,
  };
  const region = {
    handle: '0'.repeat(16),
    owner: null,
    label: '',
    size_bytes: 1,
    lease: 'time',
    is_persistent: false,
    replicas: 1,
    replicas_in_sync: 1,
    is_backup: false,
    seconds: 1,
  };
  const reports: unknown[] = [];
  const questions = new PendingLinkRequests(
    linkProtocol,
    () => () => {},
    'b',
    (dropped) => reports.push(dropped),
  );
  const respond = (kind: 'access_log_request' | 'region_list_request', result: unknown) =>
    questions.request('a', kind, { lines: 10 }, ({ message_id: id = '' }) => {
      const data = { original_message_id: id, result };
      questions.acceptResponse('a', message({ message_type: 'ack', data }));
    });
  const log = { connections: 1, services: {}, lines: [line, line] };
  const lines = [line, { ...line, method: 'A'.repeat(33) }, line];
  assert.deepEqual(
    await respond('access_log_request', { ...log, services: { web: 1 }, lines }),
    log,
  );
  const memory = { lent_bytes: 1, used_bytes: 1, regions: [region] };
  const regions = [{ ...region, owner: 'a'.repeat(257) }, region];
  assert.deepEqual(await respond('region_list_request', { ...memory, regions }), memory);
  assert.deepEqual(reports, [
    { node: 'a', request: 'access_log_request', count: 2, first: '/services/web' },
    { node: 'a', request: 'region_list_request', count: 1, first: '/regions/0/owner' },
  ]);
  const invalid = respond('access_log_request', { ...log, connections: -1 });
  await assert.rejects(invalid, { code: 'UNAVAILABLE' });
});
