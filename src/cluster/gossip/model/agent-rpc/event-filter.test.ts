/** Tests parsing and matching of agent RPC event filters. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventFilter } from './messages.ts';

test('a filter selects events by type, and user events and queries by name', () => {
  const filter = EventFilter.parse('member-join, user:deploy,query');
  assert.ok(filter?.accepts('member-join'));
  assert.ok(!filter?.accepts('member-leave'));
  assert.ok(filter?.accepts('user', 'deploy'));
  assert.ok(!filter?.accepts('user', 'other'));
  assert.ok(filter?.accepts('query', 'anything'));
});

test('* and the empty filter match all events', () => {
  for (const text of ['*', '', 'user:x,*']) {
    assert.ok(EventFilter.parse(text)?.accepts('member-failed'), text);
  }
});

test('a filter with an unknown event type is rejected', () => {
  for (const text of ['member', 'member-join:x', 'users', 'user:x,nonsense']) {
    assert.equal(EventFilter.parse(text), undefined, text);
  }
});
