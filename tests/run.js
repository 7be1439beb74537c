/**
 * `npm test`: brings what is needed, runs every stage, says what came out. Plain JavaScript for any
 * Node >= 18; the stages run on the Bun that Muster runs on.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ensureInstalled } from '../tools/launch/install.js';
import { findRuntime } from '../tools/launch/runtime.js';
import { prepare } from './setup/prepare.js';
import { report, unsteadyMax } from './setup/report.js';
import { run, stopAll } from './setup/run.js';
import { runStages } from './setup/run-stages.js';
import { stages } from './setup/stages.js';

const usage = `Usage: npm test -- [--quick] [--only STAGE[,STAGE]] [--list]

  --quick   only the stages that take seconds
  --only    only these stages
  --list    what the stages are

A test file that fails is run again, alone, at the end. If it passes then, it is unsteady: up to ${unsteadyMax} of
them are named, and more are a failure. With CI=true in the environment, what is skipped counts as failed.`;

/**
 * Most of its time a job waits: for a lease to end, a machine to be missed, a page to change. Two for each
 * core left a fifth of the cores' time unused.
 */
const jobsPerCore = 2.5;
const root = dirname(dirname(fileURLToPath(import.meta.url)));

let isStopping = false;
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
  process.on(signal, async () => {
    if (isStopping) return;
    isStopping = true;
    console.log(`\n${signal}: stopping what runs, within seconds`);
    await stopAll();
    process.exit(130);
  });
}
process.exitCode = await main();

/** @returns {Promise<number>} exit code */
async function main() {
  const chosen = chooseStages();
  if (typeof chosen === 'number') return chosen;
  try {
    ensureInstalled(root, { dev: true });
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    return 3;
  }
  const runtime = findRuntime(root);
  if (runtime === undefined) {
    console.error(
      'The tests need Bun, which npm brings for Linux, macOS and Android: see npm ci --include=optional',
    );
    return 3;
  }
  const reasons = await prepare(chosen);
  const { outcomes, unsteady } = await runStages(chosen, {
    root,
    runtime,
    reasons,
    // The checks that come first do not wait for it.
    ...(chosen.some(({ startsMuster }) => startsMuster) ? { program: makeProgram(runtime) } : {}),
    jobsAtOnce: Math.ceil(jobsPerCore * (availableParallelism?.() ?? 2)),
  });
  const { text, isGreen } = report(outcomes, unsteady, { strict: process.env.CI === 'true' });
  console.log(`\n${text}`);
  return isGreen ? 0 : 1;
}

/**
 * Makes the one file of these sources, as the machines of a cluster get it.
 *
 * @param {string} runtime
 * @returns {Promise<string | undefined>} none where this system has none: tests start the sources then
 */
async function makeProgram(runtime) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-tests-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  const program = join(directory, 'muster');
  const options = { cwd: root, env: process.env, minutesMax: 5 };
  const platform = `${process.platform}-${process.arch}`;
  const built = await run(runtime, [join('tools', 'console.ts')], options);
  const made = await run(
    runtime,
    [join('src', 'main.ts'), '__program', platform, program],
    options,
  );
  if (made.exitCode === 0 && existsSync(program)) return program;
  console.log(`Muster as one file was not made:\n${built.output}${made.output}`);
  return undefined;
}

/** @returns {readonly import('./setup/stages.js').Stage[] | number} the stages, or an exit code */
function chooseStages() {
  let options;
  try {
    options = parseArgs({
      options: {
        quick: { type: 'boolean' },
        only: { type: 'string' },
        list: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    }).values;
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : error}\n\n${usage}`);
    return 2;
  }
  if (options.help) return say(usage);
  if (options.list) {
    return say(stages.map(({ name, about }) => `${name.padEnd(12)} ${about}`).join('\n'));
  }
  const names = options.only?.split(',');
  const unknown = names?.find((name) => !stages.some((stage) => stage.name === name));
  if (unknown !== undefined) {
    const known = stages.map(({ name }) => name).join(', ');
    console.error(`There is no stage "${unknown}"; there are: ${known}`);
    return 2;
  }
  return stages.filter(
    ({ name, quick, soak }) => names?.includes(name) ?? (options.quick ? quick : !soak),
  );
}

/** @param {string} text */
function say(text) {
  console.log(text);
  return 0;
}
