import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { run } from './run.js';
import { systemPath } from './system-packages.js';
import { readTotals } from './totals.js';

const minutesMaxDefault = 20;
/** What imports one of these has random inputs. */
const randomInputs = /^(?:import|\}) .*\/support\/(?:properties|soak)\.ts';$/m;
/** One for all, so that a file that failed fails again. */
const soakSeed = String(randomInt(2 ** 31));

/**
 * One process of `npm test`: a check, or the runner of test files. Any two jobs may run at once.
 *
 * @typedef {object} Job
 * @property {import('./stages.js').Stage} stage
 * @property {readonly string[]} files of tests, from the root; none for a check
 *
 * What became of a test file, or of a check.
 *
 * @typedef {object} Outcome
 * @property {string} stage
 * @property {string} name the file from the root, or what else failed
 * @property {readonly string[]} files that are run again when it failed; none for a check
 * @property {number} passed tests; a check counts as one
 * @property {number} failed
 * @property {readonly string[]} skips what was skipped and why
 * @property {string} failure the first one in a line; empty when nothing failed
 * @property {number} seconds
 *
 * @typedef {object} JobContext
 * @property {string} root
 * @property {string} runtime the Bun to run on
 * @property {Promise<string | undefined>} [program] Muster as one file, for the stages that start it
 */

/**
 * The jobs of a stage. A stage that lost its tests has one job without a file, which fails.
 *
 * @param {import('./stages.js').Stage} stage
 * @param {string} root
 * @returns {readonly Job[]}
 */
export function jobsOf(stage, root) {
  if (stage.command !== undefined) return [{ stage, files: [] }];
  const inDirectories = (/** @type {readonly string[]} */ directories) =>
    directories.flatMap((directory) => testFiles(root, directory));
  const random = inDirectories(stage.soak ?? []).filter((file) =>
    randomInputs.test(readText(join(root, file))),
  );
  const files = [...inDirectories(stage.tests ?? []), ...random].filter(
    (file) => stage.filter?.(file) ?? true,
  );
  const length = Math.max(1, Math.ceil(files.length / (stage.filesPerJob ?? 1)));
  // Dealt out in turn: neighbours are slow together, and their job would be left alone at the end.
  return Array.from({ length }, (_, job) => ({
    stage,
    files: files.filter((_file, at) => at % length === job),
  }));
}

/**
 * Runs a job to its end; never rejects.
 *
 * @param {Job} job
 * @param {JobContext} context
 * @returns {Promise<{ outcomes: readonly Outcome[], output: string }>} with all that it printed
 */
export async function runJob(job, context) {
  const { stage } = job;
  const program = stage.startsMuster ? await context.program : undefined;
  const options = runOptions(stage, context, program);
  const startedAt = Date.now();
  const seconds = () => (Date.now() - startedAt) / 1000;
  if (stage.command !== undefined) {
    let said = '';
    for (const [command = '', ...args] of [stage.command, ...(stage.moreCommands ?? [])]) {
      const { exitCode, output } = await run(command, args, options);
      said += output;
      if (exitCode === 0) continue;
      const failure = `${command} ended with ${exitCode}`;
      return { outcomes: [checked(stage, failure, seconds())], output: said };
    }
    return { outcomes: [checked(stage, '', seconds())], output: said };
  }
  if (job.files.length === 0) {
    return { outcomes: [checked(stage, 'this stage has lost its tests', 0)], output: '' };
  }
  const { files, trouble, output } = await runTests(job, context.runtime, options);
  const outcomes = files.map(({ file, ...totals }) => ({
    ...totals,
    stage: stage.name,
    name: file,
    files: [file],
  }));
  if (trouble === '') return { outcomes, output };
  const [name = '', ...others] = job.files;
  if (others.length > 0) {
    // Whose fault it was is not known.
    const all = `${name} and ${others.length} more`;
    const outcome = { ...checked(stage, trouble, seconds()), name: all, files: job.files };
    return { outcomes: [...outcomes, outcome], output };
  }
  const [only = { ...checked(stage, trouble, seconds()), name, files: [name], failed: 0 }] =
    outcomes;
  const failure = only.failure || trouble;
  return { outcomes: [{ ...only, failed: only.failed + 1, failure }], output };
}

/**
 * @param {import('./stages.js').Stage} stage
 * @param {string} failure
 * @param {number} seconds
 * @returns {Outcome}
 */
function checked({ name }, failure, seconds) {
  const failed = Number(failure !== '');
  const counts = { passed: 1 - failed, failed, skips: [] };
  return { stage: name, name, files: [], ...counts, failure, seconds };
}

/**
 * @param {Job} job
 * @param {string} runtime
 * @param {ReturnType<typeof runOptions>} options
 * @returns {Promise<{ files: readonly import('./totals.js').FileTotals[], trouble: string, output: string }>}
 *   `trouble`: what went wrong besides the tests
 */
async function runTests({ stage, files }, runtime, options) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-test-'));
  const report = join(directory, 'report.xml');
  const reasons = join(directory, 'skips');
  try {
    const args = [
      'test',
      ...(stage.sharesModules ? [] : ['--isolate']),
      ...(stage.testsAtOnce ? ['--concurrent', `--max-concurrency=${stage.testsAtOnce}`] : []),
      `--preload=${fileURLToPath(new URL('watch-tests.ts', import.meta.url))}`,
      // A test that hangs is named, long before its job is stopped.
      `--timeout=${(stage.minutesMax ?? minutesMaxDefault) * 30_000}`,
      '--reporter=junit',
      `--reporter-outfile=${report}`,
      // Otherwise a name is a pattern.
      ...files.map((file) => `./${file}`),
    ];
    options.env['MUSTER_TEST_SKIPS'] = reasons;
    if (stage.isSequence) options.env['MUSTER_TEST_SEQUENCE'] = 'yes';
    const ended = await run(runtime, args, options);
    const totals = readTotals(readText(report), readText(reasons));
    const missing = files.filter((file) => !totals.some((found) => found.file === file));
    const empty = totals.filter(
      ({ passed, failed, skips }) => passed + failed + skips.length === 0,
    );
    const left = ended.leftovers.map((line) => `left running: ${line}`);
    const troubles = [
      ...missing.map((file) => `${file} ended without a result`),
      ...empty.map(({ file }) => `${file} has no test`),
      ...left,
    ];
    // A runner that fails with no failed test crashed, or was stopped.
    const isUnexplained = troubles.length === 0 && totals.every(({ failed }) => failed === 0);
    if (ended.exitCode !== 0 && isUnexplained) {
      troubles.push(`the runner of the tests ended with ${ended.exitCode}`);
    }
    const output = `${ended.output}${troubles.map((trouble) => `${trouble}\n`).join('')}`;
    return { files: totals, trouble: troubles.join('; '), output };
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
function runOptions(stage, { root, runtime }, program) {
  const { minutesMax = minutesMaxDefault, soak } = stage;
  const directories = [dirname(runtime), join(root, 'node_modules', '.bin'), systemPath()];
  /** @type {NodeJS.ProcessEnv} */
  const env = {
    ...(soak ? { MUSTER_TEST_SOAK: 'yes', MUSTER_TEST_SEED: soakSeed } : {}),
    ...stage.env,
    ...process.env,
    PATH: directories.join(delimiter),
    ...(program !== undefined ? { MUSTER_TEST_PROGRAM: program } : {}),
  };
  return { env, minutesMax, cwd: root };
}

/**
 * @param {string} root
 * @param {string} directory from the root; a file stands for itself
 * @returns {readonly string[]} every *.test.ts below it, sorted, from the root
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
