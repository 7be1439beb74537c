/** Assertions on the CPU time of parsers. They compare two measurements, so a busy machine passes too. */
import assert from 'node:assert/strict';

const scale = 32;
/** The ratio is about 1 for a linear parser and approaches `scale` for a quadratic one. */
const ratioMax = 4;

function cpuMicroseconds(work: () => unknown, times: number): number {
  const before = process.cpuUsage();
  for (let count = 0; count < times; count++) work();
  const { user, system } = process.cpuUsage(before);
  return user + system;
}

/**
 * Asserts that `work` costs about as much as `times` runs of `reference`, or less. Garbage collection and
 * compilation only add time, so the comparison uses the minimum of several runs.
 */
export function assertNoCostlier(
  name: string,
  work: () => unknown,
  reference: () => unknown,
  times: number,
): void {
  let referenceCost = Number.POSITIVE_INFINITY;
  let cost = Number.POSITIVE_INFINITY;
  for (let run = 0; run < 10; run++) {
    referenceCost = Math.min(referenceCost, cpuMicroseconds(reference, times));
    cost = Math.min(cost, cpuMicroseconds(work, 1));
    // The constant covers the resolution of the measurement.
    if (run >= 2 && cost <= ratioMax * referenceCost + 200) return;
  }
  assert.fail(`${name}: ${cost} µs for one large input, ${referenceCost} µs for small inputs`);
}

/** Compares one large input with many small inputs of the same total size. */
export function assertLinear(
  name: string,
  bytes: number,
  prepare: (bytes: number) => () => unknown,
): void {
  assertNoCostlier(name, prepare(bytes), prepare(bytes / scale), scale);
}
