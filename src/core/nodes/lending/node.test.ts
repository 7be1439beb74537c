/** Tests how a node stores, evaluates and authorises changes to its lending rules. */
import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import type { SystemMetrics } from '../../../domain/nodes/inventory.ts';
import {
  type LendingRules,
  type LendingState,
  unrestrictedLending,
} from '../../../domain/nodes/lending-rules.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Lending, type LendingDeps, lendingIntervalMs } from './node.ts';

const owner = { isOwner: true, actor: 'local' };
const admin = { isOwner: false, actor: 'key:ci' };
const log = { debug() {}, info() {}, warn() {}, error() {} };
const stopping: Lending[] = [];
afterEach(() => {
  for (const lending of stopping.splice(0)) lending.stop();
});

/** Creates a `Lending` whose metrics and clock the test controls. */
function setUp(deps: Partial<LendingDeps> = {}) {
  const clock = new ManualClock();
  const written: Partial<LendingRules>[] = [];
  const reported: LendingState[] = [];
  const conditions: { metrics: SystemMetrics; idleMs?: number } = { metrics: {} };
  let isLent = false;
  const lending = new Lending({
    clock,
    log,
    zone: () => 0,
    file: {
      read: async () => written.at(-1) ?? {},
      write: async (rules) => void written.push(rules),
    },
    mode: { hasRoot: false, isLent: () => isLent, markLent: async () => void (isLent = true) },
    isController: () => false,
    sharedDirectories: { shareable: async (path) => path, inspect: () => assert.fail() },
    presence: { idleMs: async () => conditions.idleMs },
    machine: { milliCpus: 4000, memoryBytes: 2 ** 33 },
    defaults: unrestrictedLending,
    isPhone: false,
    measure: async () => conditions.metrics,
    changed: (state) => void reported.push(state),
    ...deps,
  });
  stopping.push(lending);
  return { lending, clock, kept: written, reported, around: conditions };
}

test('only overrides are stored, so that other rules follow the defaults', async () => {
  const { lending, kept: written } = setUp({ defaults: { ...unrestrictedLending, cpus: 2 } });
  await lending.start();
  assert.equal(lending.state.cpus, 2);
  await lending.change({ hours: '19:00-07:00' }, owner);
  await lending.change({ cpus: null }, owner);
  assert.deepEqual(written, [{ hours: '19:00-07:00' }, { hours: '19:00-07:00', cpus: null }]);
  assert.equal(lending.state.cpus, 4);
});

test('a change that cannot be written is not applied', async () => {
  const file = {
    read: async () => ({}),
    write: () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full')),
  };
  const { lending, reported } = setUp({ file });
  await lending.start();
  await assert.rejects(lending.change({ is_on: false }, owner), { code: 'STORAGE_FULL' });
  assert.equal(lending.state.is_open, true);
  assert.equal(reported.length, 1);
});

test('a machine with unreadable rules is not lent until the owner sets them again', async () => {
  const write = async () => undefined;
  const read = () => Promise.reject(new MusterError('INVALID_CONFIG', 'damaged'));
  for (const change of [{ is_on: true }, { cpus: 2 }]) {
    const { lending } = setUp({ file: { read, write } });
    await lending.start();
    assert.equal(lending.state.is_open, false);
    assert.match(lending.state.reasons.join(), /cannot be read/);
    assert.equal((await lending.change(change, owner)).is_open, true);
  }
});

test('rules are re-evaluated periodically, and state changes are reported', async () => {
  const closed = Promise.withResolvers<void>();
  const changed = ({ is_open: isOpen }: LendingState) => isOpen || closed.resolve();
  const { lending, clock, around: conditions } = setUp({ changed });
  await lending.start();
  conditions.metrics = { mains: true, battery: 90 };
  await lending.change({ mains_only: true }, owner);
  assert.equal(lending.state.is_open, true);
  conditions.metrics = { mains: false, battery: 90 };
  clock.advance(lendingIntervalMs);
  await closed.promise;
  assert.match(lending.state.reasons.join(), /on battery/);
});

test('a controller can change the rules only until the machine is lent', async () => {
  const { lending } = setUp();
  await lending.start();
  assert.equal((await lending.change({ is_on: false }, admin)).is_open, false);
  assert.equal((await lending.change({ lent: true }, owner)).is_lent, true);
  for (const change of [{ is_on: true }, { cpus: 4 }, { share: { path: '/home' } }])
    await assert.rejects(lending.change(change, admin), { code: 'PERMISSION_DENIED' });
  assert.equal((await lending.change({ is_on: true }, owner)).is_open, true);
});

test('a node that cannot suspend its machine rejects the rule', async () => {
  const { lending, kept: written } = setUp({ sleepObstacle: 'its platform is windows' });
  await lending.start();
  await assert.rejects(lending.change({ sleep_after_ms: 60_000 }, owner), /cannot suspend/);
  assert.deepEqual(written, []);
  await lending.change({ sleep_after_ms: null }, owner);
});
