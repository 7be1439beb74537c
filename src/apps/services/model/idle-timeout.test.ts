/** Tests when services with an idle timeout sleep and wake. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { serviceRecord } from '../testing.ts';
import { decideSleep } from './idle-timeout.ts';

const service = serviceRecord({ gateway: { ...defaultGatewaySettings, idle_ms: 60_000 } });

test('a service sleeps after the timeout plus one reporting interval, and any use wakes it', () => {
  assert.deepEqual(decideSleep(service, null, true, 0), {
    isAsleep: false,
    usedAtMs: 0,
    checkAfterMs: 62_500,
  });
  assert.deepEqual(decideSleep(service, 30_000, true, 62_500), {
    isAsleep: false,
    usedAtMs: 30_000,
    checkAfterMs: 30_000,
  });
  const { isAsleep, usedAtMs } = decideSleep(service, 30_000, true, 92_500);
  assert.deepEqual([isAsleep, usedAtMs], [true, null]);
  const asleep = { ...service, isAsleep: true };
  assert.equal(decideSleep(asleep, null, false, 200_000).isAsleep, true);
  assert.equal(decideSleep(asleep, null, false, 0).isAsleep, true, 'after a failover');
  assert.equal(decideSleep(asleep, 300_000, false, 300_000).isAsleep, false);
});

test('the idle timeout does not count during a start or an update', () => {
  const { isAsleep, usedAtMs } = decideSleep(service, 0, false, 500_000);
  assert.equal(isAsleep, false);
  assert.equal(decideSleep(service, usedAtMs, true, 600_000).checkAfterMs, 62_500);
  assert.equal(
    decideSleep({ ...service, isProven: false }, 600_000, true, 900_000).isAsleep,
    false,
  );
});
