/** Tests when the state of the controllers or of a backup raises an alert. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readingsOf } from './readings.ts';

const quiet = {
  failures: 0,
  services: [],
  certificates: [],
  copy: null,
  backup: { state: 'pending', summary: '' },
  failover: null,
  controllers: { survives_failure: true, controllers: [] },
  isStarting: false,
} as const;

function isAtRisk(survives: boolean, problem: string | null): boolean {
  const controllers = [
    { name: 'one', problem: null },
    { name: 'two', problem },
  ];
  return readingsOf([], {
    ...quiet,
    controllers: { survives_failure: survives, controllers },
  }).some(({ rule, value }) => rule === 'failover_at_risk' && value === 1);
}

test('a controller with a problem raises an alert only if the cluster has no spare one', () => {
  assert.equal(isAtRisk(false, 'it is not responding'), true);
  assert.equal(isAtRisk(true, 'it is not responding'), false);
});

test('a healthy standby raises no alert', () => {
  assert.equal(isAtRisk(false, null), false);
});

test('a repository that is switched off raises an alert only once its backup is overdue', () => {
  const volumeBackups = ['unreachable', 'stale'].map((state) => ({
    name: state,
    state,
    summary: '',
  }));
  const readings = readingsOf([], { ...quiet, volumeBackups });
  assert.deepEqual(
    readings.flatMap(({ rule, value }) => (rule === 'volume_backup' ? value : [])),
    [0, 1],
  );
});
