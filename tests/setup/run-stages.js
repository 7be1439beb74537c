/** Schedules the jobs of a test run and reruns failed files. */
import { filesOf, jobsOf, runJob } from './jobs.js';

/** Maximum number of failed files to rerun. More failures than this are unlikely to be flakes. */
const rerunsMax = 10;

/**
 * @typedef {import('./jobs.js').Job} Job
 * @typedef {import('./jobs.js').Outcome} Outcome
 * @typedef {import('./stages.js').Stage} Stage
 *
 * @typedef {object} StagesContext
 * @property {ReadonlyMap<string, string>} reasons why a stage cannot run, by stage name
 * @property {number} jobsAtOnce the number of jobs that run regardless of the machine's load
 * @property {{ max: number, mayStart(): Promise<boolean> }} [extraJobs] additional jobs, each of which
 *   starts only after `mayStart` has resolved with true
 * @property {(text: string) => void} [log] receives progress messages; defaults to console.log
 */

/**
 * Runs the jobs of all stages concurrently, then reruns each failed file in isolation, unless its stage
 * is portable.
 *
 * @param {readonly Stage[]} stages
 * @param {StagesContext & import('./jobs.js').JobContext} context
 * @returns {Promise<{ outcomes: readonly Outcome[], flaky: readonly Outcome[] }>} the last outcome of
 *   every file and check, and the first outcome of each file that failed and then passed
 */
export async function runStages(stages, context) {
  const log = context.log ?? console.log;
  /** @type {Map<string, Outcome>} */
  const outcomes = new Map();
  /** @type {Job[]} */
  const waiting = [];
  for (const stage of stages) {
    const reason = context.reasons.get(stage.name);
    if (reason === undefined) waiting.push(...jobsOf(stage, context.root));
    else {
      for (const file of filesOf(stage, context.root))
        outcomes.set(file, notRun(stage, file, reason));
    }
  }
  const remainingJobs = new Map(
    stages.map(({ name }) => [name, waiting.filter(belongsTo(name)).length]),
  );

  /** @param {Job} job */
  const runOne = async (job) => {
    const result = await runJob(job, context);
    if (result.outcomes.some(({ failed }) => failed > 0)) {
      log(`\n${[job.stage.name, ...job.files].join(' ')}:\n${result.output.trimEnd()}\n`);
    }
    for (const outcome of result.outcomes) outcomes.set(outcome.name, outcome);
  };
  /** @param {Job} job */
  const runAndSummarise = async (job) => {
    await runOne(job);
    const { name } = job.stage;
    remainingJobs.set(name, (remainingJobs.get(name) ?? 0) - 1);
    if (remainingJobs.get(name) === 0) log(summary(name, [...outcomes.values()]));
  };
  const concurrent = waiting.filter((job) => !isExclusive(job));
  await runConcurrently(concurrent, runAndSummarise, context);
  for (const job of waiting.filter(isExclusive)) await runAndSummarise(job);

  const failures = [...outcomes.values()].filter(
    ({ failed, files }) => failed > 0 && files.length > 0,
  );
  if (failures.length > rerunsMax) return { outcomes: [...outcomes.values()], flaky: [] };
  const flaky = [];
  for (const failure of failures) {
    const stage = stages.find(({ name }) => name === failure.stage);
    if (!stage || stage.isPortable) continue;
    log(`rerunning in isolation: ${failure.name}`);
    outcomes.delete(failure.name);
    await runOne({ stage, files: failure.files });
    const failedAgain = [failure.name, ...failure.files].some((name) => outcomes.get(name)?.failed);
    if (!failedAgain) flaky.push(failure);
  }
  return { outcomes: [...outcomes.values()], flaky };
}

/**
 * Starts the jobs in order, and resolves when all have finished.
 *
 * @template Item
 * @param {readonly Item[]} jobs
 * @param {(job: Item) => Promise<void>} run must not reject
 * @param {Pick<StagesContext, 'jobsAtOnce' | 'extraJobs'>} limits
 */
export async function runConcurrently(jobs, run, { jobsAtOnce, extraJobs }) {
  /** @type {Set<Promise<boolean>>} */
  const running = new Set();
  for (const job of jobs) {
    while (running.size >= jobsAtOnce) {
      const hasRoom = extraJobs && running.size < jobsAtOnce + extraJobs.max;
      if (await Promise.race([...running, ...(hasRoom ? [extraJobs.mayStart()] : [])])) break;
    }
    const finished = run(job).then(() => {
      running.delete(finished);
      return false;
    });
    running.add(finished);
  }
  await Promise.all(running);
}

/** @param {Job} job */
function isExclusive({ stage: { alone = [] }, files }) {
  return files.some((file) => alone.some((path) => file === path || file.startsWith(`${path}/`)));
}

/** @param {string} name */
function belongsTo(name) {
  return (/** @type {Job} */ { stage }) => stage.name === name;
}

/**
 * @param {Stage} stage
 * @param {string} file
 * @param {string} reason
 * @returns {Outcome}
 */
function notRun(stage, file, reason) {
  const totals = { passed: 0, failed: 0, skips: [], failure: '', seconds: 0 };
  return { stage: stage.name, name: file, files: [], ...totals, notRun: reason };
}

/**
 * @param {string} name
 * @param {readonly Outcome[]} outcomes
 */
function summary(name, outcomes) {
  let passed = 0;
  let failed = 0;
  let seconds = 0;
  for (const outcome of outcomes.filter(({ stage }) => stage === name)) {
    passed += outcome.passed;
    failed += outcome.failed;
    seconds += outcome.seconds;
  }
  const counts = `${passed} passed${failed > 0 ? `, ${failed} failed` : ''}`;
  return `${failed > 0 ? '✗' : '✓'} ${name.padEnd(13)} ${seconds.toFixed(1).padStart(6)} s  ${counts}`;
}
