#!/usr/bin/env node
/**
 * The launcher, run by the `muster` script of a clone and by the command that npm installs. It is
 * plain JavaScript for Node 26 or later and for Bun. It installs missing dependencies, finds the
 * Bun that npm installed and runs Muster on it. Later runs start on that Bun directly and load
 * Muster in the same process.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { findRuntime, rememberRuntime, runtimeFlags } from './runtime.js';

/** Exit code for a setup error. Configuration errors use the same code. */
const exitSetup = 3;
const launcher = fileURLToPath(import.meta.url);
const root = dirname(dirname(dirname(launcher)));
/** Only a clone has a lock file. A package installed by npm already has its dependencies. */
const isClone = existsSync(join(root, 'package-lock.json'));

/** Commands that start a node, which serves the console. */
const startsNode = ['up', 'join', 'lab', 'daemon', 'setup'];
/** `daemon` is omitted, because a build would count towards the limits of its systemd unit. */
const startsBuilds = ['up', 'join', 'lab', 'restart'];
const [command = ''] = process.argv.slice(process.argv[2] === 'system' ? 3 : 2);
/** Whether the command runs until Ctrl-C, which must then stop the background builds too. */
const isAttached =
  command !== 'restart' && !process.argv.some((word) => ['-d', '--detach'].includes(word));

try {
  if (isClone) {
    const { ensureInstalled } = await import('./install.js');
    await ensureInstalled(root, { dev: false });
    if (startsNode.includes(command)) {
      const { ensureConsole } = await import('./console.js');
      await ensureConsole(root);
    }
    if (startsBuilds.includes(command)) {
      const { startSiteBuild } = await import('./site.js');
      const { startExecutableBuild } = await import('./executable.js');
      startSiteBuild(root, { isAttached });
      startExecutableBuild(root, { isAttached });
    }
  }
  if (process.versions['bun'] !== undefined) {
    await import(pathToFileURL(join(root, 'src', 'main.ts')).href);
  } else await runOnBun(findRuntime(root));
} catch (error) {
  if (!(error instanceof Error && 'isSetupError' in error)) throw error;
  console.error(`muster: ${error.message}`);
  process.exitCode = exitSetup;
}

/** @param {string | undefined} runtime */
async function runOnBun(runtime) {
  if (runtime === undefined) {
    console.error(
      'muster: Bun is missing. npm installs it for Linux, Android and macOS on x64 and arm64; ' +
        "run npm ci --include=optional in Muster's directory",
    );
    process.exitCode = exitSetup;
    return;
  }
  if (isClone) rememberRuntime(root, runtime);
  const { waitFor } = await import('./wait-for.js');
  await waitFor(runtime, [...runtimeFlags, launcher, ...process.argv.slice(2)]);
}
