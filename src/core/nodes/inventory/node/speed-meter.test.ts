/** Tests which speed a node reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ManualClock } from '../../../../cluster/membership/enrolment/testing.ts';
import { SpeedMeter } from './speed-meter.ts';

function meterWith(setting: string | null, results: number[], quotaPerCpu = () => Infinity) {
  const clock = new ManualClock();
  const reported: (number | undefined)[] = [];
  const meter: SpeedMeter = new SpeedMeter({
    clock,
    setting,
    quotaPerCpu,
    measureSpeed: async () => results.shift() ?? assert.fail('unexpected measurement'),
    onChange: () => reported.push(meter.report?.value),
  });
  meter.start();
  async function advanceHours(hours: number): Promise<void> {
    for (let hour = 0; hour < hours; hour++) {
      clock.advance(3_600_000);
      await setImmediate();
    }
  }
  return { meter, reported, advanceHours };
}

test('a node starts without waiting for its benchmark, and then reports its best result', async () => {
  const { meter, reported, advanceHours } = meterWith(null, [0.5, 0.3, 0.9, 0.91]);
  assert.equal(meter.report, undefined);
  await advanceHours(4);
  assert.deepEqual(reported, [0.5, 0.9]);
  meter.stop();
  await advanceHours(2);
});

test('the setting replaces the benchmark', async () => {
  const { meter, advanceHours } = meterWith('0.125', []);
  await advanceHours(2);
  assert.deepEqual(meter.report, { value: 0.125, is_measured: false });
});

test('the speed follows the CPU quota of the node', async () => {
  let quotaPerCpu = 0.25;
  const { meter, advanceHours } = meterWith(null, [2], () => quotaPerCpu);
  await advanceHours(1);
  assert.equal(meter.report?.value, 0.5);
  quotaPerCpu = 4;
  assert.equal(meter.report?.value, 2);
});
