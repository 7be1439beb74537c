/**
 * Seeds that the test suite always runs. Any change to the simulation changes the run of a seed, so a
 * bug that a seed has found needs its own regression test.
 */
export const seeds: readonly number[] = Array.from({ length: 40 }, (_, index) => index + 1);
