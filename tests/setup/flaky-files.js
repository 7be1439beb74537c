/**
 * The test files that may fail once if they then pass in isolation, each with the reason. Any other flaky
 * file fails the run. Add a file only if the cause lies outside this repository.
 *
 * @type {Readonly<Record<string, string>>}
 */
export const flakyFiles = {};
