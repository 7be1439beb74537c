/**
 * Runs one job array on each of many random households, with the real dispatcher. The machines' reports are
 * off by about 30%, and the sizes of the items vary.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Household, type Machine } from '../../src/core/scheduler/testing/household.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { seed } from '../support/soak.ts';

const householdCount = 300;
/** The standard deviations of the logarithms of the items' sizes. */
const spreads = [0, 0.5, 1];

const between = (random: Random, low: number, high: number) => low + random.float() * (high - low);

/** Returns a log-normal factor with median 1, by the Box-Muller transform. */
function logNormal(random: Random, deviation: number): number {
  const radius = Math.sqrt(-2 * Math.log(1 - random.float()));
  return Math.exp(deviation * radius * Math.cos(2 * Math.PI * random.float()));
}

/** A desktop, and up to four laptops, NAS boxes, Raspberry Pis or other desktops. */
function machinesOf(random: Random): readonly Machine[] {
  const kinds = [
    { cpus: random.pick([2, 4]), slowness: between(random, 1.3, 3) },
    { cpus: random.pick([2, 4]), slowness: between(random, 3, 5) },
    { cpus: 4, slowness: between(random, 6, 12) },
    { cpus: random.pick([4, 8]), slowness: between(random, 1, 1.3) },
  ];
  const others = Array.from({ length: random.pick([1, 2, 3, 4]) }, () => random.pick(kinds));
  return [{ cpus: random.pick([4, 8, 16]), slowness: 1 }, ...others].map((machine, at) => ({
    ...machine,
    id: `m${at}`,
    speed: logNormal(random, 0.3) / machine.slowness,
  }));
}

function* households(): Generator<{ machines: readonly Machine[]; items: readonly number[] }> {
  const random = new Random(seed);
  for (let count = 0; count < householdCount; count++) {
    const machines = machinesOf(random);
    const spread = spreads[count % spreads.length] ?? 0;
    const length = Math.round(2 ** between(random, 0, 8));
    yield { machines, items: Array.from({ length }, () => 4 * logNormal(random, spread)) };
  }
}

/** The time of a first-come, first-served queue on slots of slowness 1. */
function secondsOn(slotCount: number, items: readonly number[]): number {
  const ends = Array.from({ length: slotCount }, () => 0);
  for (const item of items) {
    const earliest = Math.min(...ends);
    ends[ends.indexOf(earliest)] = earliest + item;
  }
  return Math.max(...ends);
}

const percent = (share: number) => `${(100 * share).toFixed(1)}%`;

test('a batch is rarely much slower than on the fastest machine alone', (t) => {
  const ratios: number[] = [];
  const efficiencies: number[] = [];
  for (const { machines, items } of households()) {
    const { seconds, failed } = new Household(machines).runBatch(items);
    assert.equal(failed, 0);
    ratios.push(seconds / secondsOn(machines[0]?.cpus ?? 1, items));
    const capacity = machines.reduce((sum, { cpus, slowness = 1 }) => sum + cpus / slowness, 0);
    if (items.length >= 10 * capacity)
      efficiencies.push(items.reduce((sum, item) => sum + item) / capacity / seconds);
  }
  const harmed = ratios.filter((ratio) => ratio > 1.25).length / ratios.length;
  const efficiency = efficiencies.sort((a, b) => a - b)[efficiencies.length >> 1] ?? 0;
  t.diagnostic(
    `${percent(harmed)} harmed; long batches use ${percent(efficiency)} of all machines`,
  );
  // The share varies by a few points from seed to seed.
  assert.ok(harmed <= 0.15, `seed ${seed}: ${percent(harmed)} took over 1.25 times as long`);
  assert.ok(efficiency >= 0.75, `seed ${seed}: the median long batch used ${percent(efficiency)}`);
});

test('equal machines are as fast as one queue for all their slots', (t) => {
  let delayed = 0;
  for (const { machines, items } of households()) {
    const equal = machines.map(({ id, cpus }) => ({ id, cpus }));
    const slotCount = equal.reduce((sum, { cpus }) => sum + cpus, 0);
    if (new Household(equal).runBatch(items).seconds > 1.05 * secondsOn(slotCount, items))
      delayed += 1;
  }
  t.diagnostic(`${delayed} of ${householdCount} batches were delayed`);
  assert.ok(delayed <= householdCount / 100, `seed ${seed}: ${delayed} batches were delayed`);
});

test('a machine without a working program costs at most its slots and four items', () => {
  const random = new Random(seed);
  for (const { machines, items } of households().take(householdCount / 3)) {
    const faulty = random.pick(machines);
    const program = random.pick(['missing', 'broken'] as const);
    const retries = random.pick([0, 1]);
    const household = new Household(
      machines.map((one) => (one === faulty ? { ...one, program } : one)),
    );
    const { failed } = household.runBatch(items, { max_retries: retries });
    const failedMax = program === 'broken' && retries === 0 ? faulty.cpus + 4 : 0;
    assert.ok(
      failed <= failedMax,
      `seed ${seed}: ${failed} items failed with a ${program} program`,
    );
  }
});

test('a machine that breaks at any moment costs at most its slots and seven items', () => {
  const random = new Random(seed);
  for (const { machines, items } of households().take(householdCount / 3)) {
    const faulty = random.pick(machines);
    const fault = { program: 'broken', breaksAfter: between(random, 0, 60) } as const;
    const household = new Household(
      machines.map((one) => (one === faulty ? { ...one, ...fault } : one)),
    );
    const { failed } = household.runBatch(items);
    assert.ok(failed <= faulty.cpus + 7, `seed ${seed}: ${failed} items failed`);
  }
});

test('machines with little memory or a slow link cost no item, and rarely much time', (t) => {
  const random = new Random(seed);
  let harmed = 0;
  for (const { machines, items: sizes } of households()) {
    const [best, ...others] = machines.map((machine, at) => ({
      ...machine,
      memoryMb: at === 0 ? 8192 : random.pick([512, 1024, 4096]),
      downloadSeconds: at === 0 ? 0 : random.pick([0, 0, 5, 60]),
    }));
    assert.ok(best);
    const typicalMb = random.pick([100, 400, 1500]);
    const spread = random.pick([0, 0.5]);
    const items = sizes.map((seconds) => ({
      seconds,
      mb: Math.min(6000, typicalMb * logNormal(random, spread)),
    }));
    const alone = new Household([best]).runBatch(items);
    const { failed, seconds } = new Household([best, ...others]).runBatch(items);
    assert.deepEqual([alone.failed, failed], [0, 0], `seed ${seed}`);
    if (seconds > 1.25 * alone.seconds + 3) harmed += 1;
  }
  t.diagnostic(`${percent(harmed / householdCount)} harmed`);
  assert.ok(harmed <= 0.15 * householdCount, `seed ${seed}: ${harmed} batches were harmed`);
});
