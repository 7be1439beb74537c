/** Tests for finding the users of secrets and volumes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { type SpecUsersDeps, specUsers } from './spec-references.ts';

const spec = { command: ['env'], secrets: { DB: 'DB' }, volumes: { DB: '/db' } };
const about = { owner: 'key:a', createdAt: 1, spec };

/** The ids of the secret's users and of the volume's users. */
function usersOf(schedules: readonly string[], tasks: readonly Partial<TaskRecord>[]): string[][] {
  const deps = {
    services: { all: [] },
    arrays: { unfinished: () => [] },
    schedules: { all: schedules.map((id) => ({ ...about, id })) },
    tasks: { activeTasks: () => tasks.map((task) => ({ ...about, cancelReason: null, ...task })) },
    // `specUsers` reads no other members.
  } as unknown as SpecUsersDeps;
  const kinds = ['secrets', 'volumes'] as const;
  return kinds.map((kind) => [...specUsers(deps, kind, 'DB')].map(({ id }) => id));
}

test('a task that outlives its schedule still reserves its secrets and volumes', () => {
  const started = { id: 't', group: { kind: 'schedule', id: 's1', generation: 1 } } as const;
  assert.deepEqual(usersOf(['s1'], [started]), [['s1'], ['s1']]);
  assert.deepEqual(usersOf([], [started]), [['t'], ['t']]);
  assert.deepEqual(usersOf([], [{ ...started, cancelReason: 'enough' }]), [[], []]);
  assert.deepEqual(usersOf([], [{ id: 'u', group: null }]), [['u'], ['u']]);
});
