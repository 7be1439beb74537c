/**
 * Seeds that the test suite always runs. Each seed in the first row detects some of the bugs in
 * `mutations.ts`. The others are regression seeds that once failed.
 */
export const seeds: readonly number[] = [
  ...[1, 2, 6, 8, 9, 10, 21, 23, 24, 27, 31, 57, 92, 129, 156, 164, 274, 306, 745, 1456, 3180],
  ...[5, 11, 12, 16, 18, 22, 69, 95, 133, 135, 142, 143, 190, 251, 342, 356, 361, 382, 598, 678],
  ...[799, 1038, 500_056, 501_587, 1_000_037, 3_000_945, 5_001_011, 2_087_230_122, 695_728_536_788],
  ...[698_360_281_372, 698_360_494_794],
];
