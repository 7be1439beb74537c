import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { ManualClock } from '../enrolment/testing/cluster.ts';
import type { SystemMetrics } from '../inventory/model/schemas.ts';
import { freelyLent, type LendingRules, type LendingState } from './model/rules.ts';
import { Lending, type LendingDeps, lookMs } from './node.ts';

const owner = { isOwner: true, actor: 'local' };
const admin = { isOwner: false, actor: 'key:ci' };
const log = { debug() {}, info() {}, warn() {}, error() {} };
const stopping: Lending[] = [];
afterEach(() => {
  for (const lending of stopping.splice(0)) lending.stop();
});

/** Rules on a machine whose measurements and clock a test sets. */
function setUp(deps: Partial<LendingDeps> = {}) {
  const clock = new ManualClock();
  const kept: Partial<LendingRules>[] = [];
  const told: LendingState[] = [];
  const around: { metrics: SystemMetrics; idleMs?: number } = { metrics: {} };
  const lending = new Lending({
    clock,
    log,
    zone: () => 0,
    file: {
      read: async () => kept.at(-1) ?? {},
      write: async (rules) => void kept.push(rules),
    },
    folders: { shareable: async (path) => path },
    presence: { idleMs: async () => around.idleMs },
    machine: { milliCpus: 4000, memoryBytes: 2 ** 33 },
    defaults: freelyLent,
    isPhone: false,
    measure: async () => around.metrics,
    changed: (state) => void told.push(state),
    ...deps,
  });
  stopping.push(lending);
  return { lending, clock, kept, told, around };
}

test('only what the owner has said is kept, so that the rest follows the settings', async () => {
  const { lending, kept } = setUp({ defaults: { ...freelyLent, cpus: 2 } });
  await lending.start();
  assert.equal(lending.state.cpus, 2);
  await lending.change({ hours: '19:00-07:00' }, owner);
  await lending.change({ cpus: null }, owner);
  assert.deepEqual(kept, [{ hours: '19:00-07:00' }, { hours: '19:00-07:00', cpus: null }]);
  assert.equal(lending.state.cpus, 4);
});

test('what cannot be written does not hold', async () => {
  const file = {
    read: async () => ({}),
    write: () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full')),
  };
  const { lending, told } = setUp({ file });
  await lending.start();
  await assert.rejects(lending.change({ is_on: false }, owner), { code: 'STORAGE_FULL' });
  assert.equal(lending.state.is_open, true);
  assert.equal(told.length, 1);
});

test('a machine whose rules cannot be read is not lent until its owner says anew how', async () => {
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

test('while there are rules they are looked at every few seconds, and told when something changes', async () => {
  const closed = Promise.withResolvers<void>();
  const changed = ({ is_open: isOpen }: LendingState) => isOpen || closed.resolve();
  const { lending, clock, around } = setUp({ changed });
  await lending.start();
  around.metrics = { mains: true, battery: 90 };
  await lending.change({ mains_only: true }, owner);
  assert.equal(lending.state.is_open, true);
  around.metrics = { mains: false, battery: 90 };
  clock.advance(lookMs);
  await closed.promise;
  assert.match(lending.state.reasons.join(), /runs on its battery/);
});

test('admins of the cluster change what the owner allows, and never that', async () => {
  const { lending } = setUp();
  await lending.start();
  await assert.rejects(lending.change({ is_on: false }, admin), { code: 'PERMISSION_DENIED' });
  await lending.change({ admins: true }, owner);
  assert.equal((await lending.change({ is_on: false }, admin)).is_open, false);
  await assert.rejects(lending.change({ admins: true }, admin), { code: 'PERMISSION_DENIED' });
});
