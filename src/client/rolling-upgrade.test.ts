/** Tests the decision whether a controller may restart for its upgrade. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compareVersions, mayRestart } from './rolling-upgrade.ts';

type Role = 'leader' | 'voter' | 'standby' | 'down';

/** Whether the last of the controllers may restart. */
function mayRestartLast(engine: 'etcd' | 'postgres', ...roles: readonly Role[]): boolean {
  const controllers = roles.map((role, at) => ({
    id: String(at),
    name: String(at),
    leader: role === 'leader',
    voter: role !== 'standby',
    online: role !== 'down',
    lag: 0,
    version: '1.0.0',
    https: '',
    problem: role === 'down' ? 'it is not responding' : null,
  }));
  return mayRestart({ engine, controllers }, String(roles.length - 1));
}

test('a controller restarts only if the others keep a majority and two copies of files', () => {
  assert.ok(mayRestartLast('etcd', 'leader', 'voter', 'voter'));
  assert.ok(mayRestartLast('etcd', 'leader', 'standby'));
  assert.ok(mayRestartLast('postgres', 'leader', 'voter'));
  assert.ok(!mayRestartLast('etcd', 'voter', 'voter', 'leader'));
  assert.ok(!mayRestartLast('etcd', 'leader', 'down', 'voter'));
  assert.ok(!mayRestartLast('postgres', 'leader', 'down', 'voter'));
  // After a transfer to a standby, the previous leader is briefly one of two voters.
  assert.ok(!mayRestartLast('etcd', 'leader', 'voter'));
});

test('versions are ordered by release, and then by the time of their commit', () => {
  const ordered = [
    '0.9.0',
    '0.10.0-rc.1',
    '0.10.0+20270101000000.fffffffff',
    '0.10.0+20270102000000.000000000',
    '0.10.0',
    '0.10.1+20260101000000.000000000',
  ];
  assert.deepEqual(ordered.toReversed().toSorted(compareVersions), ordered);
});
