/** Splits test stages into jobs, runs one job and collects its outcomes. */
import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needsExecutable } from './builds.js';
import { addReport } from './coverage.js';
import { run } from './run.js';
import { systemPath } from './system-packages.js';
import { readTotals } from './totals.js';

const minutesMaxDefault = 20;
/** Matches the imports that mark a test file as randomised. */
const randomInputs =
  /^(?:import|\}) .*\/support\/(?:properties|soak)\.ts';$|^describeForControllers\(/m;
/** One seed for the whole run, so that rerunning a failed file reproduces the failure. */
const soakSeed = String(randomInt(2 ** 31));

/**
 * One process of a test run: a static check or a test runner. Any two jobs may run concurrently.
 *
 * @typedef {object} Job
 * @property {import('./stages.js').Stage} stage
 * @property {readonly string[]} files test files, relative to the root; empty for a check
 *
 * The result of a test file or a check.
 *
 * @typedef {object} Outcome
 * @property {string} stage
 * @property {string} name the file relative to the root, or the name of the check or job
 * @property {readonly string[]} files files to rerun after a failure; empty for a check
 * @property {number} passed number of tests; a check counts as one
 * @property {number} failed
 * @property {readonly string[]} skips skipped tests, with reasons
 * @property {string} failure one-line summary of the first failure; empty if there is none
 * @property {number} seconds
 * @property {string} [notRun] the reason why the file did not run
 *
 * @typedef {object} JobContext
 * @property {string} root
 * @property {string} runtime path of the Bun executable
 * @property {Promise<string | undefined>} [program] the Muster executable, for stages that start it
 * @property {Promise<void>} [site] resolves when the build of the documentation site has ended
 * @property {boolean} [isShort] selects the short run of the stages that have one
 * @property {string | undefined} [testName] only the tests whose name contains this text run
 * @property {NodeJS.ProcessEnv} [portableEnv] additional environment variables for portable stages
 * @property {import('./coverage.js').Coverage | undefined} [coverage] receives the coverage of each job
 */

/**
 * Returns the test files of a stage, relative to the root.
 *
 * @param {import('./stages.js').Stage} stage
 * @param {string} root
 */
export function filesOf(stage, root) {
  const inDirectories = (/** @type {readonly string[]} */ directories) =>
    directories.flatMap((directory) => testFiles(root, directory));
  const random = inDirectories(stage.soak ?? []).filter((file) =>
    randomInputs.test(readText(join(root, file))),
  );
  return [...new Set([...inDirectories(stage.tests ?? []), ...random])].filter(
    (file) => stage.filter?.(file) ?? true,
  );
}

/**
 * Splits a stage into jobs. A stage that matches no test files gets one empty job, which fails.
 *
 * @param {import('./stages.js').Stage} stage
 * @param {string} root
 * @returns {readonly Job[]}
 */
export function jobsOf(stage, root) {
  if (stage.command !== undefined) return [{ stage, files: [] }];
  const files = filesOf(stage, root);
  const length = Math.max(1, Math.ceil(files.length / (stage.filesPerJob ?? 1)));
  // Distribute round-robin: adjacent files tend to be slow together, and their job would finish
  // last.
  return Array.from({ length }, (_, job) => ({
    stage,
    files: files.filter((_file, index) => index % length === job),
  }));
}

/**
 * Runs a job to completion. Never rejects.
 *
 * @param {Job} job
 * @param {JobContext} context
 * @returns {Promise<{ outcomes: readonly Outcome[], output: string }>} results and all output
 */
export async function runJob(job, context) {
  const { stage } = job;
  if (stage.readsSite) await context.site;
  const program = needsExecutable(stage, job.files, context.root)
    ? await context.program
    : undefined;
  const options = runOptions(stage, context, program);
  const startedAt = Date.now();
  const seconds = () => (Date.now() - startedAt) / 1000;
  if (stage.command !== undefined) {
    let combinedOutput = '';
    for (const [command = '', ...args] of [stage.command, ...(stage.moreCommands ?? [])]) {
      const { exitCode, output } = await run(command, args, options);
      combinedOutput += output;
      if (exitCode === 0) continue;
      const failure = `${command} exited with status ${exitCode}`;
      return { outcomes: [checkOutcome(stage, failure, seconds())], output: combinedOutput };
    }
    return { outcomes: [checkOutcome(stage, '', seconds())], output: combinedOutput };
  }
  if (job.files.length === 0) {
    return { outcomes: [checkOutcome(stage, 'this stage matches no test files', 0)], output: '' };
  }
  const { files, runnerError, output } = await runTests(job, context, options);
  const outcomes = files.map(({ file, ...totals }) => ({
    ...(stage.isPortable ? withSkipsFailed(totals) : totals),
    stage: stage.name,
    name: file,
    files: [file],
  }));
  if (runnerError === '') return { outcomes, output };
  const [name = '', ...others] = job.files;
  if (others.length > 0) {
    // The error cannot be attributed to a single file.
    const all = `${name} and ${others.length} more`;
    const outcome = { ...checkOutcome(stage, runnerError, seconds()), name: all, files: job.files };
    return { outcomes: [...outcomes, outcome], output };
  }
  const [
    only = { ...checkOutcome(stage, runnerError, seconds()), name, files: [name], failed: 0 },
  ] = outcomes;
  const failure = only.failure || runnerError;
  return { outcomes: [{ ...only, failed: only.failed + 1, failure }], output };
}

/** @param {Omit<import('./totals.js').FileTotals, 'file'>} totals */
function withSkipsFailed(totals) {
  const { failed, failure, skips } = totals;
  if (skips.length === 0) return totals;
  const advice = `skipped "${skips[0]}"; move a test that needs this to a *.system.test.ts file`;
  return { ...totals, failed: failed + skips.length, skips: [], failure: failure || advice };
}

/**
 * @param {import('./stages.js').Stage} stage
 * @param {string} failure
 * @param {number} seconds
 * @returns {Outcome}
 */
function checkOutcome({ name }, failure, seconds) {
  const failed = Number(failure !== '');
  const counts = { passed: 1 - failed, failed, skips: [] };
  return { stage: name, name, files: [], ...counts, failure, seconds };
}

/**
 * @param {Job} job
 * @param {JobContext} context
 * @param {ReturnType<typeof runOptions>} options
 * @returns {Promise<{
 *   files: readonly import('./totals.js').FileTotals[], runnerError: string, output: string }>}
 *   `runnerError` describes errors other than test failures
 */
async function runTests({ stage, files }, { runtime, coverage, testName }, options) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-test-'));
  const report = join(directory, 'report.xml');
  const reasons = join(directory, 'skips');
  try {
    const args = [
      'test',
      ...(stage.sharesModules ? [] : ['--isolate']),
      ...(stage.testsAtOnce ? ['--concurrent', `--max-concurrency=${stage.testsAtOnce}`] : []),
      `--preload=${fileURLToPath(new URL('watch-tests.ts', import.meta.url))}`,
      // Time out at half the job's limit, so that a hanging test is reported by name.
      `--timeout=${(stage.minutesMax ?? minutesMaxDefault) * 30_000}`,
      '--reporter=junit',
      `--reporter-outfile=${report}`,
      ...(coverage ? ['--coverage-reporter=lcov', `--coverage-dir=${directory}`] : []),
      ...(testName === undefined
        ? []
        : [
            '--pass-with-no-tests',
            `--test-name-pattern=${testName.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')}`,
          ]),
      // Without "./", Bun treats the name as a filter pattern.
      ...files.map((file) => `./${file}`),
    ];
    options.env['MUSTER_TEST_SKIPS'] = reasons;
    if (stage.isSequence) options.env['MUSTER_TEST_SEQUENCE'] = 'yes';
    const result = await run(runtime, args, options);
    if (coverage) addReport(coverage, readText(join(directory, 'lcov.info')));
    const totals = readTotals(readText(report), readText(reasons));
    const missing = files.filter((file) => !totals.some((found) => found.file === file));
    const empty = totals.filter(
      ({ passed, failed, skips }) => passed + failed + skips.length === 0,
    );
    const leaks = result.leftovers.map((line) => `left running: ${line}`);
    const runnerErrors = [
      ...missing.map((file) => `${file} produced no result`),
      ...empty.map(({ file }) => `${file} contains no tests`),
      ...leaks,
    ];
    // A non-zero exit without a failed test means that the runner crashed or was stopped.
    const isUnexplained = runnerErrors.length === 0 && totals.every(({ failed }) => failed === 0);
    if (result.exitCode !== 0 && isUnexplained) {
      runnerErrors.push(`the test runner exited with status ${result.exitCode}`);
    }
    const output = `${result.output}${runnerErrors.map((runnerError) => `${runnerError}\n`).join('')}`;
    // The runner reports the tests that a name excludes as skipped.
    const selected = totals.map((file) => ({
      ...file,
      skips: file.skips.filter((skip) => skip.includes(testName ?? '')),
    }));
    return { files: selected, runnerError: runnerErrors.join('; '), output };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** @param {string} path */
function readText(path) {
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}

/**
 * @param {import('./stages.js').Stage} stage
 * @param {JobContext} context
 * @param {string | undefined} program
 */
function runOptions(stage, { root, runtime, portableEnv, isShort }, program) {
  const { minutesMax = minutesMaxDefault, soak } = stage;
  const directories = [dirname(runtime), join(root, 'node_modules', '.bin'), systemPath()];
  /** @type {NodeJS.ProcessEnv} */
  const env = {
    ...(soak ? { MUSTER_TEST_SOAK: 'yes', MUSTER_TEST_SEED: soakSeed } : {}),
    ...(isShort && stage.hasShortRun ? { MUSTER_TEST_SHORT: 'yes' } : {}),
    ...stage.env,
    ...process.env,
    ...(stage.isPortable ? portableEnv : {}),
    PATH: directories.join(delimiter),
    ...(program !== undefined ? { MUSTER_TEST_PROGRAM: program } : {}),
  };
  return { env, minutesMax, cwd: root };
}

/**
 * @param {string} root
 * @param {string} directory relative to the root; may also be a single test file
 * @returns {readonly string[]} all *.test.ts files below it, sorted, relative to the root
 */
function testFiles(root, directory) {
  if (!existsSync(join(root, directory))) return [];
  if (directory.endsWith('.test.ts')) return [directory];
  return readdirSync(join(root, directory), { withFileTypes: true })
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .flatMap((entry) => {
      const path = join(directory, entry.name);
      if (entry.isDirectory()) return testFiles(root, path);
      return entry.name.endsWith('.test.ts') ? [path] : [];
    });
}
