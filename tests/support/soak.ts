/** Seeds and iteration counts for randomised tests. */

/**
 * True in `npm run test:soak`, which runs randomised tests for minutes with a fresh seed. Normal
 * runs use committed seeds and only enough iterations to catch regressions, so they are
 * deterministic.
 */
export const isSoak = process.env['MUSTER_TEST_SOAK'] === 'yes';

/** The part of the committed seeds and inputs that runs. `npm test` shortens the simulations and fuzzers. */
export const committedFraction = process.env['MUSTER_TEST_SHORT'] === 'yes' ? 0.2 : 1;

/** Multiplier for iteration counts. */
export const iterationMultiplier = isSoak ? 100 : committedFraction;

/** A fresh seed in the soak run, or a seed to replay. */
const seedOverride = process.env['MUSTER_TEST_SEED'];

/** The seed for all random choices in tests. Tests report it when they fail. */
export const seed = Number(seedOverride ?? 1);

/**
 * Returns simulation seeds: the committed ones, or the given seed, or `soakCount` consecutive seeds
 * from it in the soak run.
 */
export function seedsOr(committed: readonly number[], soakCount: number): readonly number[] {
  if (seedOverride === undefined)
    return committed.slice(0, Math.ceil(committed.length * committedFraction));
  return Array.from({ length: isSoak ? soakCount : 1 }, (_, index) => seed + index);
}
