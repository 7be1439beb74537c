import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { freelyLent } from '../../cluster/lending/model/rules.ts';
import { MusterError } from '../../lib/errors.ts';
import { message } from '../../tasks/testing/cluster.ts';
import { handle, type LinkHandlers, Questions } from './api.ts';
import type { OutgoingMessage } from './model/messages.ts';

const asked = { change: { is_on: false }, actor: 'key:ci', source: '10.0.0.1' };
const state = {
  is_open: false,
  reasons: ['not now'],
  next_change_at: null,
  cpus: 4,
  memory_bytes: 1,
  rules: freelyLent,
};

/** One end, and the drafts that it has sent. */
function asking() {
  const clock = new ManualClock();
  const sent: OutgoingMessage[] = [];
  const questions = new Questions((ms, run) => clock.after(ms, run), 'b');
  const ask = () =>
    questions.ask('a', 'lending_request', asked, (draft) => {
      sent.push(draft);
    });
  return { clock, sent, questions, ask };
}

/** What the other end says to the draft. */
async function answerOf(
  handlers: LinkHandlers<string>,
  draft: OutgoingMessage | undefined,
): Promise<OutgoingMessage> {
  assert.ok(draft);
  const { promise, resolve } = Promise.withResolvers<OutgoingMessage>();
  assert.ok(handle(handlers, message(draft), 'c', resolve));
  return await promise;
}

test('what the handler of the other end gives is the answer, and another peer cannot give it', async () => {
  const { sent, questions, ask } = asking();
  const wanted = ask();
  const answer = message(await answerOf({ lending_request: async () => state }, sent[0]));
  assert.equal(questions.take('b', answer), false);
  assert.equal(questions.take('a', answer), true);
  assert.deepEqual(await wanted, state);
  assert.equal(questions.take('a', answer), false);
});

test('what the handler throws is the refusal, with its code and its words', async () => {
  const { sent, questions, ask } = asking();
  const wanted = ask();
  const handlers: LinkHandlers<string> = {
    lending_request: async () => {
      throw new MusterError('PERMISSION_DENIED', 'no', { suggestion: 'ask its owner' });
    },
  };
  questions.take('a', message(await answerOf(handlers, sent[0])));
  await assert.rejects(wanted, { code: 'PERMISSION_DENIED', suggestion: 'ask its owner' });
});

test('who is away, silent, too old to know the question, or says something else is unavailable', async () => {
  const away = asking();
  const closed = away.ask();
  away.questions.closed('a');
  await assert.rejects(closed, { code: 'UNAVAILABLE' });

  for (const data of [{ code: 'UNKNOWN_TYPE', message: 'the line was refused' }, { result: 7 }]) {
    const { sent, questions, ask } = asking();
    const wanted = ask();
    const about = { original_message_id: sent[0]?.message_id };
    const kind = 'code' in data ? 'error' : 'ack';
    // Only what is looked at.
    questions.take(
      'a',
      message({ message_type: kind, data: { ...about, ...data } } as OutgoingMessage),
    );
    await assert.rejects(wanted, { code: 'UNAVAILABLE' });
  }

  const silent = asking();
  const wanted = silent.ask();
  silent.clock.advance(10_000);
  await assert.rejects(wanted, { code: 'UNAVAILABLE' });
});

test('a message without a handler is for somebody else', () => {
  const draft = { message_type: 'lending', data: state } as const;
  assert.equal(
    handle({}, message(draft), 'c', () => assert.fail()),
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
    seconds: 1,
  };
  const reports: unknown[] = [];
  const questions = new Questions(
    () => () => {},
    'b',
    (dropped) => reports.push(dropped),
  );
  const respond = (kind: 'access_log_request' | 'region_list_request', result: unknown) =>
    questions.ask('a', kind, { lines: 10 }, ({ message_id: id = '' }) => {
      const data = { original_message_id: id, result };
      questions.take('a', message({ message_type: 'ack', data }));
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
