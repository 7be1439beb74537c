/** Runs the builds that take many times longer than starting a node. */
import { spawn } from 'node:child_process';
import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { findRuntime } from './runtime.js';

/** Minimum time between builds, so that they do not overlap even on a slow machine. */
const buildIntervalMs = 10 * 60_000;

/** @param {string} root directory that contains package.json */
export const cacheDirectory = (root) => join(root, 'node_modules', '.cache', 'muster');

/**
 * Returns the path of a file whose modification time is the start of the last build.
 *
 * @param {string} root
 * @param {string} name
 */
export const buildStamp = (root, name) => join(cacheDirectory(root), `${name}-build-started`);

/**
 * Starts tools/NAME.ts with a low priority, unless it was started recently. Returns whether it did.
 *
 * @param {string} root
 * @param {string} name
 * @param {(error: unknown) => void} onError
 */
export function startBuild(root, name, onError) {
  const runtime = findRuntime(root);
  const startedMs = statSync(buildStamp(root, name), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (runtime === undefined || Date.now() - startedMs < buildIntervalMs) return false;
  mkdirSync(cacheDirectory(root), { recursive: true });
  writeFileSync(buildStamp(root, name), '');
  const builder = join(root, 'tools', `${name}.ts`);
  const child = spawn(runtime, [builder], { cwd: root, stdio: 'ignore', detached: true });
  child.on('error', onError).unref();
  if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  return true;
}
