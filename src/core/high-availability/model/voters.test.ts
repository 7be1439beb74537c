/** Tests of the choice of voters and of the point up to which the journal is trimmed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  isCausedByUnhealthyJoiner,
  keepsMajority,
  nextVoterChange,
  type Participant,
  trimPoint,
} from './voters.ts';

const healthy = { isController: true, isHealthy: true, isEtcdReady: true, hasLostData: false };
const voter = (id: string, more: Partial<Participant> = {}): Participant => ({
  ...healthy,
  id,
  role: 'voter',
  hasMemberData: true,
  ...more,
});
const standby = (id: string, more: Partial<Participant> = {}) =>
  voter(id, { role: 'standby', hasMemberData: false, ...more });

test('a second controller stays a standby, and a third makes both vote', () => {
  assert.equal(nextVoterChange([voter('a'), standby('b')], 'a'), null);
  const three = [voter('a'), standby('b'), standby('c')];
  assert.deepEqual(nextVoterChange(three, 'a'), { action: 'add', id: 'b' });
  const joining = [voter('a'), voter('b', { role: 'learner' }), standby('c')];
  assert.deepEqual(nextVoterChange(joining, 'a'), { action: 'promote', id: 'b' });
});

test('the voters shrink to one when the third controller fails before it votes', () => {
  const participants = [voter('a'), voter('b'), standby('c', { isHealthy: false })];
  assert.deepEqual(nextVoterChange(participants, 'b'), { action: 'remove', id: 'a' });
});

test('a voter that is down keeps its vote, but one that has lost its data is removed', () => {
  const withThird = (more: Partial<Participant>) => [voter('a'), voter('b'), voter('c', more)];
  assert.equal(nextVoterChange(withThird({ isHealthy: false }), 'a'), null);
  assert.deepEqual(nextVoterChange(withThird({ hasLostData: true }), 'a'), {
    action: 'remove',
    id: 'c',
  });
});

test('while a voter is down, only that voter can be removed', () => {
  const participants = [voter('a'), voter('b'), voter('c', { isHealthy: false }), standby('d')];
  assert.equal(keepsMajority(participants, 'b'), false);
  assert.equal(keepsMajority(participants, 'c'), true);
});

test('a voter whose daemon responds but whose etcd has not started counts as down', () => {
  const participants = [voter('a'), voter('b', { isEtcdReady: false }), voter('c')];
  assert.equal(keepsMajority(participants, 'c'), false);
  assert.equal(keepsMajority(participants, 'b'), true);
  assert.equal(nextVoterChange([...participants, voter('d')], 'a')?.id, 'b');
});

test('only a removal that undoes a join waits for the joining controller to recover', () => {
  const isTentative = (...others: readonly Participant[]) => {
    const participants = [voter('a'), voter('b'), ...others];
    const change = nextVoterChange(participants, 'a');
    assert.equal(change?.action, 'remove');
    return isCausedByUnhealthyJoiner(change, participants);
  };
  assert.equal(isTentative(voter('c', { role: 'learner', isHealthy: false })), true);
  assert.equal(isTentative(standby('c', { isHealthy: false })), true);
  assert.equal(isTentative(voter('c', { hasLostData: true, isHealthy: false })), false);
  assert.equal(isTentative(), false);
});

test('a successor votes during a transfer, although the number of voters is then even', () => {
  assert.deepEqual(nextVoterChange([voter('a'), standby('b')], 'a', 'b'), {
    action: 'add',
    id: 'b',
  });
  assert.equal(nextVoterChange([voter('a'), voter('b')], 'a', 'b'), null);
});

test('the journal is never trimmed beyond what a majority of the voters has applied', () => {
  const absent = { seq: 7, isVoter: true, isPresent: false };
  const current = { seq: 50_000, isVoter: true, isPresent: true };
  assert.equal(trimPoint(50_000, [current, absent, absent, { ...current, isVoter: false }]), 7);
  assert.equal(trimPoint(50_000, [current, current, absent]), 49_000);
  assert.equal(trimPoint(50_000, [current, current, { ...current, seq: 45_000 }]), 45_000);
});
