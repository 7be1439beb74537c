/** Builds the documentation site and the executable, if the selected tests need them. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { run } from './run.js';

/** The module through which tests find the executable. */
const programModule = join('tests', 'support', 'muster-program.ts');
/** Only test code can import that module, so the search does not enter product code. */
const testHelper = /^tests\/|\/testing(\/|\.ts$)/;

/**
 * Whether any of these files of a stage uses the executable.
 *
 * @param {import('./stages.js').Stage} stage
 * @param {readonly string[]} files relative to the root
 * @param {string} root
 */
export function needsExecutable(stage, files, root) {
  if (!stage.startsMuster) return false;
  if (!stage.isPortable) return true;
  const reached = new Set(files);
  // The loop also visits the files that it adds.
  for (const file of reached) {
    const text = readFileSync(join(root, file), 'utf8');
    for (const [, specifier = ''] of text.matchAll(/^(?:import|export|\}).* '(\.[^']+)';$/gm)) {
      const path = join(dirname(file), specifier);
      if (testHelper.test(path) && existsSync(join(root, path))) reached.add(path);
    }
  }
  return reached.has(programModule);
}

/**
 * Builds the documentation site, unless it is current. tests/site.test.ts reports a failure.
 *
 * @param {string} runtime
 * @param {Parameters<typeof run>[2]} options
 */
export async function buildSite(runtime, options) {
  await run(runtime, [join('tools', 'site.ts'), '--if-changed'], options);
}

/**
 * Builds the single executable from the current sources, as it would be distributed to nodes.
 *
 * @param {string} runtime
 * @param {string} program the path to create
 * @param {Parameters<typeof run>[2]} options
 * @param {boolean} isMachineCode as in a release; the build then takes a minute longer
 * @returns {Promise<string | undefined>} its path; undefined if the build fails, in which case
 *   tests run Muster from source
 */
export async function buildExecutable(runtime, program, options, isMachineCode) {
  const platform = `${process.platform}-${process.arch}`;
  const consoleBuild = await run(runtime, [join('tools', 'console.ts')], options);
  const executableBuild = await run(
    runtime,
    [join('src', 'main.ts'), '__program', platform, program, ...(isMachineCode ? ['--aot'] : [])],
    options,
  );
  if (executableBuild.exitCode === 0 && existsSync(program)) return program;
  console.log(
    `could not build the Muster executable:\n${consoleBuild.output}${executableBuild.output}`,
  );
  return undefined;
}
