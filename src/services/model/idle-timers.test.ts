/** Tests when services with an idle timeout sleep and wake. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { admitted } from '../../tasks/testing/admitted.ts';
import { IdleTimers } from './idle-timers.ts';
import type { ServiceRecord } from './service.ts';

const service: ServiceRecord = {
  ...{
    id: 'id',
    name: 'llm',
    owner: 'local',
    createdAt: 0,
    replicas: 1,
    spec: admitted({ command: [] }),
  },
  ...{ generation: 1, lastGeneration: 1, earlier: [], failure: null },
  isStopped: false,
  isProven: true,
  gateway: { ...defaultGatewaySettings, idle_ms: 60_000 },
};

test('a service sleeps after the timeout plus one reporting interval, and any use wakes it', () => {
  const timers = new IdleTimers();
  assert.equal(timers.decide(service, true, 0).checkAfterMs, 62_500);
  timers.markUsed('id', 30_000);
  assert.deepEqual(timers.decide(service, true, 62_500), { isAsleep: false, checkAfterMs: 30_000 });
  assert.equal(timers.decide(service, true, 92_500).isAsleep, true);
  const asleep = { ...service, isAsleep: true };
  assert.equal(timers.decide(asleep, false, 200_000).isAsleep, true);
  assert.equal(new IdleTimers().decide(asleep, false, 0).isAsleep, true, 'after a failover');
  timers.markUsed('id', 300_000);
  assert.equal(timers.decide(asleep, false, 300_000).isAsleep, false);
});

test('the idle timeout does not count during a start or an update', () => {
  const timers = new IdleTimers();
  timers.markUsed('id', 0);
  assert.equal(timers.decide(service, false, 500_000).isAsleep, false);
  assert.equal(timers.decide(service, true, 600_000).checkAfterMs, 62_500);
  assert.equal(timers.decide({ ...service, isProven: false }, true, 900_000).isAsleep, false);
});
