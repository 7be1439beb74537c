import { spawnSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { findRuntime } from './runtime.js';

/** What went wrong, in one sentence with what to do; shown without a stack trace. */
export class SetupError extends Error {
  isSetupError = true;
}

/** @typedef {{ version?: string, dev?: boolean, optional?: boolean, devOptional?: boolean }} Locked */

/** How long to wait for another process that installs; a slow board needs minutes. */
const waitMsMax = 10 * 60_000;

/**
 * Installs the dependencies when node_modules does not hold what package-lock.json asks for.
 *
 * The new node_modules is built in a folder of its own and put in place by renaming, so an
 * installation that fails or is interrupted leaves the old one as it was, and a daemon that runs
 * from this clone never sees a half-empty one.
 *
 * @param {string} root folder of package.json
 * @param {{ dev: boolean }} options dev: also what only developers need
 * @throws {SetupError}
 */
export function ensureInstalled(root, { dev }) {
  if (isInstalled(root, dev)) return;
  try {
    const unlock = lock(root);
    try {
      // Another process may have installed while this one waited.
      if (!isInstalled(root, dev)) install(root, dev || wantsDevelopmentPackages(root));
    } finally {
      unlock();
    }
  } catch (error) {
    if (error instanceof SetupError) throw error;
    throw new SetupError(
      `cannot install the dependencies in ${root}: ${messageOf(error)}; ` +
        'run npm ci there as the owner of that folder',
    );
  }
}

/**
 * Compares what package-lock.json wants with npm's own record of what it installed, which npm
 * writes last.
 *
 * @param {string} root
 * @param {boolean} dev
 */
export function isInstalled(root, dev) {
  const found = readPackages(join(root, 'node_modules', '.package-lock.json'));
  const wanted = readPackages(join(root, 'package-lock.json'));
  // There is one for each system, so npm calls all of them optional. Who comes from a version without has
  // none.
  if (findRuntime(root) === undefined) return false;
  return Object.entries(wanted).every(([path, entry]) => {
    if (path === '' || (entry.dev && !dev)) return true;
    const installed = found[path];
    if (installed === undefined) return entry.optional || (entry.devOptional && !dev);
    return installed.version === entry.version;
  });
}

/**
 * The first installation of a clone brings them, since they build the console; later ones keep to what
 * was chosen.
 *
 * @param {string} root
 */
function wantsDevelopmentPackages(root) {
  const found = Object.values(readPackages(join(root, 'node_modules', '.package-lock.json')));
  return found.length === 0 || found.some((entry) => entry.dev);
}

/**
 * @param {string} path of a lock file
 * @returns {Record<string, Locked>} empty when there is no such file or it is damaged
 */
function readPackages(path) {
  try {
    return JSON.parse(readFileSync(path, 'utf8')).packages ?? {};
  } catch {
    return {};
  }
}

/**
 * @param {string} root
 * @param {boolean} dev
 */
function install(root, dev) {
  console.error('muster: installing dependencies with npm ci (once; about a minute at most)');
  const staging = join(root, `node_modules.${process.pid}.tmp`);
  const fresh = join(staging, 'node_modules');
  const current = join(root, 'node_modules');
  removeLeftovers(root);
  mkdirSync(staging);
  try {
    for (const file of ['package.json', 'package-lock.json', '.npmrc']) {
      copyFileSync(join(root, file), join(staging, file));
    }
    const omit = dev ? '--include=dev' : '--omit=dev';
    npm(staging, ['ci', '--include=optional', omit]);
    if (existsSync(current)) renameSync(current, join(staging, 'old'));
    renameSync(fresh, current);
  } finally {
    rmSync(staging, { recursive: true, force: true });
    removeLeftovers(root);
  }
}

/**
 * @param {string} directory
 * @param {readonly string[]} args
 */
function npm(directory, args) {
  // Under `npm start`, npm hands its own folders and script to everything below it.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(npm_(package|lifecycle|config_local_prefix|config_prefix)|INIT_CWD)/.test(name),
    ),
  );
  const result = spawnSync('npm', [...args, '--no-audit', '--no-fund'], {
    cwd: directory,
    env,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    maxBuffer: 16 << 20,
  });
  if (result.error !== undefined) {
    throw new SetupError(
      'code' in result.error && result.error.code === 'ENOENT'
        ? 'npm is not installed, and the dependencies are missing: install npm (on Debian: apt install npm)'
        : `cannot run npm: ${result.error.message}`,
    );
  }
  if (result.status !== 0) {
    throw new SetupError(
      `npm ci failed (${result.signal ?? `exit code ${result.status}`}); is the network there? It said:\n` +
        `${result.stdout}${result.stderr}`.trimEnd(),
    );
  }
}

/**
 * One process installs, others wait for it. The lock is a link whose target is the process id: made
 * in one step, never half-written. Should two processes take over the same stale lock, both install,
 * each in a folder of its own, and the later renaming wins.
 *
 * @param {string} root
 * @returns {() => void} gives the lock back
 */
function lock(root) {
  const path = join(root, 'install-lock.tmp');
  const giveUpAt = Date.now() + waitMsMax;
  for (let tries = 0; ; tries += 1) {
    try {
      symlinkSync(String(process.pid), path);
      return () => rmSync(path, { force: true });
    } catch (error) {
      if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST')) throw error;
    }
    const holder = lockHolder(path);
    if (holder === undefined) continue;
    if (!isAlive(holder)) {
      rmSync(path, { force: true });
      continue;
    }
    if (Date.now() > giveUpAt) {
      throw new SetupError(`process ${holder} still installs; if it does not, remove ${path}`);
    }
    if (tries === 0) console.error(`muster: waiting for process ${holder}, which installs`);
    sleep(100);
  }
}

/**
 * @param {string} path
 * @returns {number | undefined} undefined when the lock has just been given back
 */
function lockHolder(path) {
  try {
    return Number(readlinkSync(path));
  } catch {
    return undefined;
  }
}

/**
 * Folders of installations whose process was killed. The npm that it had started may still be writing there:
 * then the folder stays for the next time.
 *
 * @param {string} root
 */
function removeLeftovers(root) {
  for (const name of readdirSync(root)) {
    const pid = /^node_modules\.(\d+)\.tmp$/.exec(name)?.[1];
    if (pid === undefined || isAlive(Number(pid))) continue;
    try {
      rmSync(join(root, name), { recursive: true, force: true });
    } catch {
      // See above.
    }
  }
}

/** @param {number} pid */
function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM: it is there and belongs to somebody else.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

/** @param {number} ms */
function sleep(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** @param {unknown} error */
function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
