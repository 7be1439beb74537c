/** Keeps an executable of a clone's sources, so that they are not compiled for each command. */
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { buildStamp, cacheDirectory, startBuild } from './background-build.js';

/** @param {string} root directory that contains package.json */
export const cachedExecutable = (root) => join(cacheDirectory(root), 'muster');

/**
 * Starts a build if the sources have changed. Without the executable, commands only start more slowly.
 *
 * @param {string} root
 * @param {{ isAttached: boolean }} options see `startBuild`
 */
export function startExecutableBuild(root, { isAttached }) {
  if (process.platform !== 'linux' || !existsSync(join(root, 'tools', 'executable.ts'))) return;
  try {
    if (existsSync(cachedExecutable(root))) {
      if (isCurrent(root)) return;
      for (const path of [cachedExecutable(root), buildStamp(root, 'executable')])
        rmSync(path, { force: true });
    }
    startBuild(root, 'executable', { isAttached, onError() {} });
  } catch {
    // The clone belongs to another user.
  }
}

/**
 * The same test as in the `muster` script.
 *
 * @param {string} root
 */
function isCurrent(root) {
  const builtMs = statSync(buildStamp(root, 'executable'), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' });
  return [
    'package.json',
    'package-lock.json',
    'src',
    ...sources.map((name) => join('src', name)),
  ].every((name) => statSync(join(root, name)).mtimeMs <= builtMs);
}
