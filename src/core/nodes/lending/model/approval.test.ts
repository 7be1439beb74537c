/** Tests the comparison of lending rules with those that root has approved. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LendingRules, unrestrictedLending } from '../../../../domain/nodes/lending-rules.ts';
import { assertApproved, changedProjects, corrections } from './approval.ts';

type Rules = Partial<LendingRules>;
const cases: readonly (readonly [stricter: Rules, looser: Rules])[] = [
  [
    { is_on: false, off_until: null },
    { is_on: false, off_until: 2000 },
  ],
  [
    { is_on: false, off_until: 2000 },
    { is_on: false, off_until: 1000 },
  ],
  [{ is_on: false, off_until: 2000 }, {}],
  [{ hours: 'sun 23:00-01:00' }, { hours: 'sun, mon 00:00-01:00' }],
  [{ hours: 'mon-fri' }, {}],
  [{ cpus: 1 }, { cpus: 2 }],
  [{ memory_bytes: 1 << 30 }, {}],
  [{ mains_only: true }, {}],
  [{ battery_min: 50 }, { battery_min: 40 }],
  [{ temperature_max: 60 }, {}],
  [{ idle_ms: 60_000 }, {}],
  [{ when_closed: 'return' }, { when_closed: 'pause' }],
  [{ directories: ['/a'] }, { directories: ['/a', '/b'] }],
];
const full = (rules: Rules) => ({ ...unrestrictedLending, ...rules });

test('each rule can be stricter than the approved one, but not looser', () => {
  for (const [stricter, looser] of cases) {
    assertApproved(full(stricter), full(stricter), 0);
    assertApproved(full(stricter), full(looser), 0);
    assert.throws(() => assertApproved(full(looser), full(stricter), 0), {
      suggestion: /sudo muster/,
    });
    assert.deepEqual(corrections(full(looser), full(stricter), 0), stricter);
  }
});

test('an approved pause no longer applies after its end', () => {
  assertApproved(unrestrictedLending, full({ is_on: false, off_until: 2000 }), 2000);
});

test('--no-locks needs root’s approval, and later versions keep it only for its paths', () => {
  const change = { project: 'shop', digest: 'a', paths: { '/srv/a': 'write' } } as const;
  const unlocked = changedProjects({}, { ...change, noLocks: true });
  const { project_paths: projects } = changedProjects(unlocked, {
    ...change,
    paths: { '/srv/b': 'write' },
  });
  assert.deepEqual(projects?.['shop']?.no_locks_paths, ['/srv/a']);
  const approved = full(changedProjects({}, change));
  assert.throws(() => assertApproved(full(unlocked), approved, 0), { details: /project_paths/ });
});

test('paths give a project no privileges, and only root can extend them', () => {
  const change = { project: 'shop', digest: 'a', paths: { '/srv/a': 'read' } } as const;
  const approved = { ...unrestrictedLending, ...changedProjects({}, change) };
  assert.equal(approved.confirmed_projects, undefined);
  assertApproved(approved, approved, 0);
  for (const more of [
    { project: 'blog' },
    { digest: 'b' },
    { paths: { '/srv/a': 'write' } },
  ] as const) {
    const rules = { ...approved, ...changedProjects(approved, { ...change, ...more }) };
    assert.throws(() => assertApproved(rules, approved, 0), { details: /project_paths/ });
  }
});
