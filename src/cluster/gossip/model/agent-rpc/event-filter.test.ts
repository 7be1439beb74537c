import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventFilter } from './messages.ts';

test('a filter names kinds of events, and user events and queries by name', () => {
  const filter = EventFilter.parse('member-join, user:deploy,query');
  assert.ok(filter?.accepts('member-join'));
  assert.ok(!filter?.accepts('member-leave'));
  assert.ok(filter?.accepts('user', 'deploy'));
  assert.ok(!filter?.accepts('user', 'other'));
  assert.ok(filter?.accepts('query', 'anything'));
});

test('everything is wanted with * or nothing said', () => {
  for (const text of ['*', '', 'user:x,*']) {
    assert.ok(EventFilter.parse(text)?.accepts('member-failed'), text);
  }
});

test('a kind of event that there is not makes no filter', () => {
  for (const text of ['member', 'member-join:x', 'users', 'user:x,nonsense']) {
    assert.equal(EventFilter.parse(text), undefined, text);
  }
});
