/** Runs the builds that take many times longer than starting a node. */
import { spawn } from 'node:child_process';
import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findRuntime } from './runtime.js';

/** Minimum time between builds, so that they do not overlap even on a slow machine. */
const buildIntervalMs = 10 * 60_000;

/**
 * Runs a build, and kills it when the process $owner has exited. It deletes the stamp $0, so that the next
 * start builds again. The owner cannot do this itself, because it may have given up root or been killed.
 */
const supervisor = `nice -n 19 "$@" &
while [ "$owner" ] && kill -0 $!; do
  kill -0 "$owner" || { rm -f "$0"; kill -s KILL 0; }
  sleep 0.2
done`;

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
 * @param {{ isAttached: boolean, onError: (error: unknown) => void }} options isAttached: the build ends
 *   with this process
 */
export function startBuild(root, name, { isAttached, onError }) {
  const runtime = findRuntime(root);
  const startedMs = statSync(buildStamp(root, name), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (runtime === undefined || Date.now() - startedMs < buildIntervalMs) return false;
  mkdirSync(cacheDirectory(root), { recursive: true });
  writeFileSync(buildStamp(root, name), '');
  const builder = join(root, 'tools', `${name}.ts`);
  const args = ['-c', supervisor, buildStamp(root, name), runtime, builder];
  const env = { ...process.env, owner: isAttached ? String(process.pid) : '' };
  spawn('sh', args, { cwd: root, env, stdio: 'ignore', detached: true })
    .on('error', onError)
    .unref();
  return true;
}
