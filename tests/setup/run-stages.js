import { jobsOf, runJob } from './jobs.js';

/** So many failures are looked at again. When there are more, it is no accident of the moment. */
const rerunsMax = 10;

/**
 * @typedef {import('./jobs.js').Job} Job
 * @typedef {import('./jobs.js').Outcome} Outcome
 * @typedef {import('./stages.js').Stage} Stage
 *
 * @typedef {object} StagesContext
 * @property {ReadonlyMap<string, string>} reasons why a stage cannot run, by its name
 * @property {number} jobsAtOnce
 * @property {(text: string) => void} [say] how things go on; by default on the console
 */

/**
 * Runs the jobs of all stages side by side, then what failed once more, with nothing beside it.
 *
 * @param {readonly Stage[]} stages
 * @param {StagesContext & import('./jobs.js').JobContext} context
 * @returns {Promise<{ outcomes: readonly Outcome[], unsteady: readonly Outcome[] }>} the last outcome of
 *   everything, and the first one of each file that failed and then passed
 */
export async function runStages(stages, context) {
  const say = context.say ?? console.log;
  /** @type {Map<string, Outcome>} */
  const outcomes = new Map();
  /** @type {Job[]} */
  const waiting = [];
  for (const stage of stages) {
    const reason = context.reasons.get(stage.name);
    if (reason === undefined) waiting.push(...jobsOf(stage, context.root));
    else outcomes.set(stage.name, skippedStage(stage.name, reason));
  }
  const left = new Map(stages.map(({ name }) => [name, waiting.filter(isOf(name)).length]));

  /** @param {Job} job */
  const runOne = async (job) => {
    const found = await runJob(job, context);
    if (found.outcomes.some(({ failed }) => failed > 0)) {
      say(`\n${[job.stage.name, ...job.files].join(' ')}:\n${found.output.trimEnd()}\n`);
    }
    for (const outcome of found.outcomes) outcomes.set(outcome.name, outcome);
  };
  /** @param {Job[]} jobs */
  const runNext = async (jobs) => {
    for (let job = jobs.shift(); job; job = jobs.shift()) {
      await runOne(job);
      const { name } = job.stage;
      left.set(name, (left.get(name) ?? 0) - 1);
      if (left.get(name) === 0) say(summary(name, [...outcomes.values()]));
    }
  };
  const together = waiting.filter((job) => !isAlone(job));
  await Promise.all(Array.from({ length: context.jobsAtOnce }, () => runNext(together)));
  await runNext(waiting.filter(isAlone));

  const failures = [...outcomes.values()].filter(
    ({ failed, files }) => failed > 0 && files.length > 0,
  );
  if (failures.length > rerunsMax) return { outcomes: [...outcomes.values()], unsteady: [] };
  const unsteady = [];
  for (const failure of failures) {
    const stage = stages.find(({ name }) => name === failure.stage);
    if (!stage) continue;
    say(`once more, alone: ${failure.name}`);
    outcomes.delete(failure.name);
    await runOne({ stage, files: failure.files });
    const isBad = [failure.name, ...failure.files].some((name) => outcomes.get(name)?.failed);
    if (!isBad) unsteady.push(failure);
  }
  return { outcomes: [...outcomes.values()], unsteady };
}

/** @param {Job} job */
function isAlone({ stage: { alone }, files }) {
  return alone !== undefined && files.some((file) => file.startsWith(`${alone}/`));
}

/** @param {string} name */
function isOf(name) {
  return (/** @type {Job} */ { stage }) => stage.name === name;
}

/**
 * @param {string} name
 * @param {string} reason
 * @returns {Outcome}
 */
function skippedStage(name, reason) {
  const counts = { passed: 0, failed: 0, skips: [reason] };
  return { stage: name, name, files: [], ...counts, failure: '', seconds: 0 };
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
