/** Tests of the per-caller quota on event streams. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventOperations, Events } from '../../../cluster/events/controller.ts';
import { eventLimits } from '../../../cluster/events/limits.ts';

const caller = (actor: string) =>
  ({
    principal: { kind: 'key', id: actor, actor, keyId: actor, role: 'viewer', user: null },
    source: '192.0.2.1',
  }) as const;

test('one caller cannot use up all event stream slots', async () => {
  const events = new EventOperations(new Events('abc'), () => true);
  const stopping = new AbortController();
  const follow = (actor: string) =>
    events.follow(
      caller(actor),
      {},
      { onAccepted: () => {}, emit: () => Promise.resolve() },
      stopping.signal,
    );
  const greedy = Array.from({ length: eventLimits.eventSubscribersMax }, () =>
    follow('key:greedy'),
  );
  const results = Promise.allSettled(greedy);
  const other = follow('key:other');
  stopping.abort();
  await other;
  const rejected = (await results).filter(({ status }) => status === 'rejected');
  assert.equal(rejected.length, eventLimits.eventSubscribersMax / 2);
  const again = new AbortController();
  again.abort();
  await events.follow(
    caller('key:greedy'),
    {},
    { onAccepted: () => {}, emit: () => Promise.resolve() },
    again.signal,
  );
});
