/**
 * The entry point of all test tiers. It installs dependencies, runs the stages and prints a report.
 * This file is plain JavaScript for Node 26 or later; the stages run on the same Bun as Muster.
 */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ensureInstalled, SetupError } from '../tools/launch/install.js';
import { findRuntime } from '../tools/launch/runtime.js';
import { buildExecutable, buildSite, needsExecutable } from './setup/builds.js';
import { summariseCoverage, toLcov } from './setup/coverage.js';
import {
  createScratchDirectory,
  forgetUserSettings,
  redirectHome,
  trackSharedDirectories,
} from './setup/environment.js';
import { flakyFiles } from './setup/flaky-files.js';
import { filesOf } from './setup/jobs.js';
import { ensurePackages, unmetNeeds } from './setup/prepare.js';
import { report } from './setup/report.js';
import { stopAll } from './setup/run.js';
import { runStages } from './setup/run-stages.js';
import { selectStages, UsageError } from './setup/select.js';
import { hasSpareCpu } from './setup/spare-cpu.js';
import { tiers } from './setup/tiers.js';

const usage = `Usage: npm test -- [OPTION...] [PATTERN...]
       npm run check -- [OPTION...]
       npm run test:TIER -- [OPTION...] [PATTERN...]

TIER is system, full, machines, peers or soak. A PATTERN is a test file, a feature such as "gateway",
or any part of a path.

  -t, --name TEXT        run only the tests whose name contains this text
  --only STAGE[,STAGE]   run only these stages
  --list                 list the selected stages and files instead of running them
  --all-seeds            in npm test, run the simulations and fuzzers at full length, as CI does
  --aot                  compile the executable to machine code, as a whole full or machines tier does
  --coverage             report line coverage, and write coverage/lcov.info
  --no-install           do not install missing system packages

npm test installs no system packages, reruns nothing, and counts a skipped test as a failure. Other
failed files are rerun in isolation, and are reported as flaky if they then pass. A flaky file fails the
run unless tests/setup/flaky-files.js lists it. So does a file that cannot run. With CI=true, packages
are installed without confirmation, and every skipped test is a failure.`;

/**
 * Many jobs wait for timeouts, such as lease expiry, so one job per core leaves CPU time unused. Additional
 * jobs start only while that is the case, because the nodes under test miss their deadlines on an
 * overloaded machine.
 */
const extraJobsPerCore = 1.5;
const coreCount = availableParallelism();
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
try {
  process.exitCode = await main();
} catch (error) {
  if (!(error instanceof UsageError || error instanceof SetupError)) throw error;
  console.error(error.message);
  process.exitCode = error instanceof UsageError ? 2 : 3;
}

/** @returns {Promise<number>} exit code */
async function main() {
  const { values: options, positionals: patterns } = parseCommandLine();
  if (options.help) return printAndSucceed(usage);
  const [, tier] = Object.entries(tiers).find(([name]) => name === options.tier) ?? [];
  if (!tier) throw new UsageError(`Unknown tier "${options.tier}".\n\n${usage}`);
  const only = options.only?.flatMap((names) => names.split(','));
  const chosen = selectStages(tier, { root, only, patterns, testName: options.name });
  if (options.list) return printAndSucceed(chosen.map(describeStage).join('\n'));

  await ensureInstalled(root, { dev: true });
  const runtime = findRuntime(root);
  if (runtime === undefined) {
    throw new SetupError(
      'The tests need Bun, which npm installs on Linux, macOS and Android. Run: npm ci --include=optional',
    );
  }
  const installsPackages = tier !== tiers.portable && tier !== tiers.check;
  if (installsPackages && !options['no-install']) await installPackagesOf(chosen);
  forgetUserSettings();
  const scratch = createScratchDirectory();
  const portableEnv = redirectHome(scratch);
  if (process.getuid?.() === 0) process.once('exit', trackSharedDirectories(scratch));
  const reasons = unmetNeeds(chosen);
  const runnable = chosen.filter(({ name }) => !reasons.has(name));
  // A run of a few files would spend most of its time on the build.
  const isMachineCode = options.aot ?? ('testsRelease' in tier && patterns.length === 0);
  const coverage = options.coverage ? new Map() : undefined;
  const { outcomes, flaky } = await runStages(chosen, {
    root,
    runtime,
    reasons,
    portableEnv,
    coverage,
    testName: options.name,
    isShort: tier === tiers.portable && !options['all-seeds'],
    ...startBuilds(runnable, runtime, scratch, portableEnv, isMachineCode),
    jobsAtOnce: coreCount,
    extraJobs: { max: Math.ceil(extraJobsPerCore * coreCount), mayStart: hasSpareCpu },
  });
  if (coverage) reportCoverage(coverage);
  const { text, isGreen } = report(outcomes, flaky, {
    strict: process.env.CI === 'true',
    flakyFiles,
  });
  console.log(`\n${text}`);
  if (isGreen && options.name !== undefined && outcomes.every(({ passed }) => passed === 0))
    throw new UsageError(
      `No test with "${options.name}" in its name ran. Check the spelling and the file.`,
    );
  return isGreen ? 0 : 1;
}

/**
 * Starts the builds that the stages need. Jobs that need neither run in the meantime.
 *
 * @param {readonly import('./setup/stages.js').Stage[]} stages
 * @param {string} runtime
 * @param {string} directory receives the executable
 * @param {NodeJS.ProcessEnv} env additional environment variables
 * @param {boolean} isMachineCode
 */
function startBuilds(stages, runtime, directory, env, isMachineCode) {
  const options = { cwd: root, env: { ...process.env, ...env }, minutesMax: 5 };
  const site = stages.some(({ readsSite }) => readsSite)
    ? buildSite(runtime, options)
    : Promise.resolve();
  const given = process.env['MUSTER_TEST_PROGRAM'];
  if (given) return { site, program: Promise.resolve(given) };
  if (!stages.some((stage) => needsExecutable(stage, filesOf(stage, root), root))) return { site };
  // The executable embeds the site.
  const program = site.then(() =>
    buildExecutable(runtime, join(directory, 'muster'), options, isMachineCode),
  );
  return { site, program };
}

function parseCommandLine() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        tier: { type: 'string', default: 'portable' },
        only: { type: 'string', multiple: true },
        name: { type: 'string', short: 't' },
        list: { type: 'boolean' },
        'all-seeds': { type: 'boolean' },
        aot: { type: 'boolean' },
        coverage: { type: 'boolean' },
        'no-install': { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    });
  } catch (error) {
    throw new UsageError(`${error instanceof Error ? error.message : error}\n\n${usage}`);
  }
}

/** @param {readonly import('./setup/stages.js').Stage[]} stages */
async function installPackagesOf(stages) {
  const permitted = stages.filter((stage) => !stage.root || process.getuid?.() === 0);
  try {
    await ensurePackages(permitted.flatMap(({ wants = [], needs = [] }) => [...wants, ...needs]));
  } catch (error) {
    if (!(error instanceof SetupError)) throw error;
    throw new SetupError(
      `${error.message}\nNo test ran. To run the tests with the installed packages, add: -- --no-install`,
    );
  }
}

/** @param {import('./setup/stages.js').Stage} stage */
function describeStage(stage) {
  return [`${stage.name}: ${stage.about}`, ...filesOf(stage, root)].join('\n  ');
}

/** @param {import('./setup/coverage.js').Coverage} coverage */
function reportCoverage(coverage) {
  mkdirSync(join(root, 'coverage'), { recursive: true });
  writeFileSync(join(root, 'coverage', 'lcov.info'), toLcov(coverage));
  const sourceFiles = ['console', 'src'].flatMap((directory) =>
    readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' }).map((name) =>
      join(directory, name),
    ),
  );
  console.log(
    `\n${summariseCoverage(coverage, sourceFiles)}\nThe details are in coverage/lcov.info.`,
  );
}

/** @param {string} text */
function printAndSucceed(text) {
  console.log(text);
  return 0;
}
