/** Limits that the API of job arrays shares with its clients. */

/** The number of results in one page. */
export const resultsMax = 100;
