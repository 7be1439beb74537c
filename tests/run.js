/**
 * The entry point of `npm test`. It installs dependencies, runs the stages and prints a report.
 * This file is plain JavaScript for Node 18 or later; the stages run on the same Bun as Muster.
 */
import { chmodSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ensureInstalled } from '../tools/launch/install.js';
import { findRuntime } from '../tools/launch/runtime.js';
import { prepare } from './setup/prepare.js';
import { flakyMax, report } from './setup/report.js';
import { run, stopAll } from './setup/run.js';
import { runStages } from './setup/run-stages.js';
import { hasSpareCpu } from './setup/spare-cpu.js';
import { stages } from './setup/stages.js';

const usage = `Usage: npm test -- [--quick] [--only STAGE[,STAGE]] [--list]

  --quick   run only the fast stages
  --only    run only the named stages
  --list    list the stages

A failed test file is rerun in isolation at the end, and is reported as flaky if it then passes. More
than ${flakyMax} flaky files fail the run. With CI=true, skipped tests count as failures.`;

/**
 * Many jobs wait for timeouts, such as lease expiry, so one job per core leaves CPU time unused. Additional
 * jobs start only while that is the case, because the nodes under test miss their deadlines on an
 * overloaded machine.
 */
const extraJobsPerCore = 1.5;
const coreCount = availableParallelism?.() ?? 2;
const root = dirname(dirname(fileURLToPath(import.meta.url)));

let isStopping = false;
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
  process.on(signal, async () => {
    if (isStopping) return;
    isStopping = true;
    console.log(`\n${signal}: stopping running jobs; this may take a few seconds`);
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
      'The tests need Bun, which npm installs on Linux, macOS and Android. Run: npm ci --include=optional',
    );
    return 3;
  }
  const reasons = await prepare(chosen);
  const { outcomes, flaky } = await runStages(chosen, {
    root,
    runtime,
    reasons,
    // Build in the background; the static checks that run first do not need the executable.
    ...(chosen.some(({ startsMuster }) => startsMuster)
      ? { program: buildTestExecutable(runtime) }
      : {}),
    jobsAtOnce: coreCount,
    extraJobs: { max: Math.ceil(extraJobsPerCore * coreCount), mayStart: hasSpareCpu },
  });
  const { text, isGreen } = report(outcomes, flaky, { strict: process.env.CI === 'true' });
  console.log(`\n${text}`);
  return isGreen ? 0 : 1;
}

/**
 * Builds the single executable from the current sources, as it would be distributed to nodes.
 *
 * @param {string} runtime
 * @returns {Promise<string | undefined>} its path; undefined if the build fails, in which case
 *   tests run Muster from source
 */
async function buildTestExecutable(runtime) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-tests-'));
  // The service users of a root node must be able to run the executable that is built here.
  chmodSync(directory, 0o711);
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  const program = join(directory, 'muster');
  const options = { cwd: root, env: process.env, minutesMax: 5 };
  const platform = `${process.platform}-${process.arch}`;
  const consoleBuild = await run(runtime, [join('tools', 'console.ts')], options);
  // tools/site/site.integration.test.ts reports a failure of this build.
  await run(runtime, [join('tools', 'site.ts'), '--if-changed'], options);
  const executableBuild = await run(
    runtime,
    [join('src', 'main.ts'), '__program', platform, program],
    options,
  );
  if (executableBuild.exitCode === 0 && existsSync(program)) return program;
  console.log(
    `could not build the Muster executable:\n${consoleBuild.output}${executableBuild.output}`,
  );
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
  if (options.help) return printAndSucceed(usage);
  if (options.list) {
    return printAndSucceed(
      stages.map(({ name, about }) => `${name.padEnd(12)} ${about}`).join('\n'),
    );
  }
  const names = options.only?.split(',');
  const unknown = names?.find((name) => !stages.some((stage) => stage.name === name));
  if (unknown !== undefined) {
    const known = stages.map(({ name }) => name).join(', ');
    console.error(`Unknown stage "${unknown}". Available stages: ${known}`);
    return 2;
  }
  return stages.filter(
    ({ name, quick, soak, isOptIn }) =>
      names?.includes(name) ?? (options.quick ? quick : !soak && !isOptIn),
  );
}

/** @param {string} text */
function printAndSucceed(text) {
  console.log(text);
  return 0;
}
