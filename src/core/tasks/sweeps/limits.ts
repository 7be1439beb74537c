/** Limits of the table of a sweep. */

export const sweepLimits = {
  /** An item with more values has them all in one column. */
  parametersMax: 16,
  /** Further parameters and figures get no column. */
  columnsMax: 200,
  valueLengthMax: 200,
  /** A response has fewer rows than were requested if it would have more cells. */
  cellsPerResponseMax: 2_000_000,
  /** The rows that the controller keeps in memory between requests. */
  cachedRowsMax: 200_000,
  conditionsMax: 16,
} as const;
