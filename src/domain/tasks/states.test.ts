/** Tests of the task and attempt transition tables. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  attemptTransitions,
  canTransition,
  isTerminal,
  type TaskState,
  taskTransitions,
} from './states.ts';

/** The cast is safe because the table's keys are exactly the task states. */
const states = Object.keys(taskTransitions) as TaskState[];

test('terminal states have no transitions, and all other states can be cancelled', () => {
  for (const state of states) {
    const next = states.filter((to) => canTransition(state, to));
    assert.equal(next.length === 0, isTerminal(state), state);
    if (!isTerminal(state)) assert.ok(next.includes('cancelled'), state);
  }
});

test('every state is reachable from queued and can reach a terminal state', () => {
  const reach = (from: TaskState): Set<TaskState> => {
    const seen = new Set([from]);
    for (const state of seen) for (const to of states) if (canTransition(state, to)) seen.add(to);
    return seen;
  };
  assert.equal(reach('queued').size, states.length);
  for (const state of states) assert.ok([...reach(state)].some(isTerminal), state);
});

test('attempts that have ended never change', () => {
  for (const [state, next] of Object.entries(attemptTransitions)) {
    const isOver = state !== 'assigned' && state !== 'running';
    assert.equal(Object.keys(next).length === 0, isOver, state);
  }
  assert.ok(isTerminal('rejected') && isTerminal('lost'));
});

test('no state has a transition to itself', () => {
  for (const state of states) assert.equal(canTransition(state, state), false);
});
