/** Formats the final report of a test run. */

/** @typedef {import('./jobs.js').Outcome} Outcome */

const slowestMax = 10;

/**
 * Builds the final report and decides whether the run passed.
 *
 * @param {readonly Outcome[]} outcomes the last outcome of every file and check
 * @param {readonly Outcome[]} flaky first outcomes of the files that failed, then passed in isolation
 * @param {{ strict: boolean, flakyFiles: Readonly<Record<string, string>> }} options with `strict`, skipped
 *   tests count as failures; `flakyFiles` has the reason for each file that may be flaky
 * @returns {{ text: string, isGreen: boolean }} the last line is `N passed, N failed, N skipped`,
 *   followed by the number of files that did not run, if any
 */
export function report(outcomes, flaky, { strict, flakyFiles }) {
  const skips = outcomes.flatMap((outcome) =>
    outcome.skips.map((skip) => `${outcome.name}: ${skip}`),
  );
  const unrun = outcomes.flatMap(({ name, notRun }) => (notRun ? `${name}: ${notRun}` : []));
  const listed = flaky.filter(({ name }) => name in flakyFiles);
  const unlisted = flaky.filter(({ name }) => !(name in flakyFiles));
  const passed = sum(outcomes.map((outcome) => outcome.passed));
  const failed =
    sum(outcomes.map((outcome) => outcome.failed)) + unlisted.length + (strict ? skips.length : 0);
  const slowest = outcomes
    .filter(({ files }) => files.length === 1)
    .sort((one, other) => other.seconds - one.seconds)
    .slice(0, slowestMax);
  const paragraphs = [
    list(
      'slowest files',
      slowest.map(({ name, seconds }) => `${seconds.toFixed(1).padStart(6)} s  ${name}`),
    ),
    list(`skipped${strict ? ' (CI=true: counts as failed)' : ''}`, skips),
    list(
      'flaky for a known reason',
      listed.map((outcome) => `${describeFailure(outcome)} (${flakyFiles[outcome.name]})`),
    ),
    list('flaky (passed when rerun in isolation; counts as failed)', unlisted.map(describeFailure)),
    list('files that did not run', unrun),
    list('failed', outcomes.filter((outcome) => outcome.failed > 0).map(describeFailure)),
    `${passed} passed, ${failed} failed, ${strict ? 0 : skips.length} skipped` +
      (unrun.length > 0 ? `; files that did not run: ${unrun.length}` : ''),
  ];
  return { text: paragraphs.filter(Boolean).join('\n\n'), isGreen: failed + unrun.length === 0 };
}

/** @param {Outcome} outcome */
function describeFailure({ name, failure }) {
  return `${name}: ${failure}`;
}

/**
 * @param {string} title
 * @param {readonly string[]} lines
 */
function list(title, lines) {
  return lines.length === 0 ? '' : [`${title}:`, ...lines.map((line) => `  ${line}`)].join('\n');
}

/** @param {readonly number[]} numbers */
function sum(numbers) {
  return numbers.reduce((total, number) => total + number, 0);
}
