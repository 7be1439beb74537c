#!/usr/bin/env node
/**
 * The launcher: `muster` at the root of a clone starts it, and the command that npm installs is a link
 * to it. Plain JavaScript for any Node >= 18 and for Bun: installs what is missing, finds the Bun that npm
 * brought, and runs the program there. Later starts begin with that Bun, which runs the program in this
 * very process.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { findRuntime, rememberRuntime, runtimeFlags } from './runtime.js';

/** Exit code of a wrong set-up; the same as for a wrong configuration. */
const exitSetup = 3;
const launcher = fileURLToPath(import.meta.url);
const root = dirname(dirname(dirname(launcher)));
/** A clone has a lock file; a package that npm installed came with everything. */
const isClone = existsSync(join(root, 'package-lock.json'));

/** Commands whose node will serve the console. */
const startsNode = ['up', 'join', 'lab', 'daemon'];

try {
  if (isClone) {
    const { ensureInstalled } = await import('./install.js');
    ensureInstalled(root, { dev: false });
    if (startsNode.includes(process.argv[2] ?? '')) {
      const { ensureConsole } = await import('./console.js');
      ensureConsole(root);
    }
  }
  if (process.versions['bun'] !== undefined) {
    await import(pathToFileURL(join(root, 'src', 'main.ts')).href);
  } else await runThere(findRuntime(root));
} catch (error) {
  if (!(error instanceof Error && 'isSetupError' in error)) throw error;
  console.error(`muster: ${error.message}`);
  process.exitCode = exitSetup;
}

/** @param {string | undefined} runtime */
async function runThere(runtime) {
  if (runtime === undefined) {
    console.error(
      'muster: Bun is missing, which npm brings for Linux, Android and macOS on x64 and arm64: ' +
        'run npm ci --include=optional here',
    );
    process.exitCode = exitSetup;
    return;
  }
  if (isClone) rememberRuntime(root, runtime);
  const { waitFor } = await import('./wait-for.js');
  await waitFor(runtime, [...runtimeFlags, launcher, ...process.argv.slice(2)]);
}
