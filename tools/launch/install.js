/** Installs the npm dependencies of a clone on demand. */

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
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { findRuntime } from './runtime.js';
import { reminderSeconds, runSlowStep } from './slow-step.js';

/** A setup failure. Its message includes the next step and is printed without a stack trace. */
export class SetupError extends Error {
  isSetupError = true;
}

/** @typedef {{ version?: string, dev?: boolean, optional?: boolean, devOptional?: boolean }} Locked */

/**
 * Which development dependencies an installation has. `build` means those in `buildPackages`.
 *
 * @typedef {'none' | 'build' | 'all'} Scope
 */

/** The development dependencies that build the console and the documentation site. */
export const buildPackages = [
  '@codemirror/commands',
  '@codemirror/lang-yaml',
  '@codemirror/language',
  '@codemirror/view',
  '@lezer/highlight',
  '@preact/signals',
  '@xterm/addon-fit',
  '@xterm/xterm',
  'lean-qr',
  'lucide-preact',
  'preact',
  'rapidoc',
  'uplot',
  'vite',
  'vitepress',
];

/**
 * How long to wait for another process's installation, which can take minutes on a slow machine.
 */
const waitMsMax = 10 * 60_000;

/**
 * Installs the dependencies when node_modules does not match package-lock.json.
 *
 * The new node_modules is built in a staging directory and renamed into place. A failed or interrupted
 * installation therefore leaves the old one intact, and a daemon that runs from this clone never sees a
 * partial one.
 *
 * @param {string} root directory that contains package.json
 * @param {{ dev: boolean }} options dev: include all development dependencies
 * @throws {SetupError}
 */
export async function ensureInstalled(root, { dev }) {
  if (isInstalled(root, dev)) return;
  try {
    assertNodeVersion(root);
    const unlock = await lock(root);
    try {
      // Another process may have installed while this one waited.
      if (!isInstalled(root, dev)) await install(root, dev ? 'all' : scopeOf(readInstalled(root)));
    } finally {
      unlock();
    }
  } catch (error) {
    if (error instanceof SetupError) throw error;
    throw new SetupError(
      `cannot install the dependencies in ${root}: ${messageOf(error)}; ` +
        'run npm ci there as the owner of that directory',
    );
  }
}

/**
 * Compares package-lock.json with node_modules/.package-lock.json, which npm writes at the end of an
 * installation.
 *
 * @param {string} root
 * @param {boolean} dev
 */
export function isInstalled(root, dev) {
  const installedPackages = readInstalled(root);
  const lockedPackages = readPackages(join(root, 'package-lock.json'));
  // Bun has one package per platform, so npm treats them all as optional. Check for it explicitly,
  // because an installation from before Muster used Bun lacks it.
  if (findRuntime(root) === undefined) return false;
  const buildPaths =
    scopeOf(installedPackages) === 'none' ? [] : buildPackages.map((it) => `node_modules/${it}`);
  return Object.entries(lockedPackages).every(([path, entry]) => {
    if (path === '' || (entry.dev && !dev && !buildPaths.includes(path))) return true;
    const installed = installedPackages[path];
    if (installed === undefined) return entry.optional || (entry.devOptional && !dev);
    return installed.version === entry.version;
  });
}

/**
 * The first installation omits the linters and test tools. Later installations keep the existing scope.
 *
 * @param {Record<string, Locked>} installedPackages
 * @returns {Scope}
 */
function scopeOf(installedPackages) {
  if ('node_modules/oxlint' in installedPackages) return 'all';
  const entries = Object.values(installedPackages);
  return entries.length === 0 || entries.some((entry) => entry.dev) ? 'build' : 'none';
}

/** @param {string} root */
function readInstalled(root) {
  return readPackages(join(root, 'node_modules', '.package-lock.json'));
}

/**
 * @param {string} path of a lock file
 * @returns {Record<string, Locked>} empty if the file is missing or corrupt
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
 * @param {Scope} scope
 */
async function install(root, scope) {
  console.error(
    'muster: installing dependencies with npm ci (once; a minute, or several on a slow machine)',
  );
  const staging = join(root, `node_modules.${process.pid}.tmp`);
  const fresh = join(staging, 'node_modules');
  const current = join(root, 'node_modules');
  removeLeftovers(root);
  mkdirSync(staging);
  try {
    copyFileSync(join(root, '.npmrc'), join(staging, '.npmrc'));
    copyFileSync(join(root, 'package-lock.json'), join(staging, 'package-lock.json'));
    const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    // npm skips the locked packages that the manifest does not need.
    const devDependencies = Object.fromEntries(
      Object.entries(manifest.devDependencies ?? {}).filter(
        ([name]) => scope !== 'build' || buildPackages.includes(name),
      ),
    );
    writeFileSync(join(staging, 'package.json'), JSON.stringify({ ...manifest, devDependencies }));
    const omit = scope === 'none' ? '--omit=dev' : '--include=dev';
    // No package needs its install script, and some would compile optional add-ons.
    await npm(staging, ['ci', '--include=optional', '--ignore-scripts', omit]);
    if (existsSync(current)) renameSync(current, join(staging, 'old'));
    renameSync(fresh, current);
  } finally {
    rmSync(staging, { recursive: true, force: true });
    removeLeftovers(root);
  }
}

/**
 * On an older Node.js, npm would silently skip optional packages such as the bundler's native module.
 *
 * @param {string} root
 */
function assertNodeVersion(root) {
  const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const required = Number(/\d+/.exec(engines?.node)?.[0] ?? 0);
  // Bun reports a version of its own, so this asks the Node.js that will run npm.
  const found = String(spawnSync('node', ['--version']).stdout ?? '').trim();
  if (Number.parseInt(found.slice(1), 10) < required)
    throw new SetupError(
      `setup requires Node.js ${required} or newer, but this is ${found}; see https://nodejs.org/en/download`,
    );
}

/**
 * @param {string} directory
 * @param {readonly string[]} args
 */
async function npm(directory, args) {
  // Remove the variables that npm passes to a script, which refer to the outer package and its location.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(npm_(package|lifecycle|config_(local_prefix|prefix|global$|location))|INIT_CWD)/.test(
          name,
        ),
    ),
  );
  const { error, output } = await runSlowStep(
    'installing',
    ['npm', ...args, '--no-audit', '--no-fund'],
    { cwd: directory, env },
  );
  if (error === null) return;
  if (typeof error.code === 'string') {
    throw new SetupError(
      error.code === 'ENOENT'
        ? 'npm is not installed, and the dependencies are missing: install Node.js with npm'
        : `cannot run npm: ${error.message}`,
    );
  }
  throw new SetupError(
    `npm ci failed (${error.signal ?? `exit code ${error.code}`}); check the network connection. Output:\n${output.trimEnd()}`,
  );
}

/**
 * Lets one process install while others wait. The lock is a symbolic link whose target is the process ID, so
 * it is created atomically. If two processes take over the same stale lock, each installs into its own
 * staging directory and the last rename wins.
 *
 * @param {string} root
 * @returns {Promise<() => void>} releases the lock
 */
async function lock(root) {
  const path = join(root, 'install-lock.tmp');
  const deadline = Date.now() + waitMsMax;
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
    if (Date.now() > deadline) {
      throw new SetupError(`process ${holder} is still installing; if it is stuck, remove ${path}`);
    }
    if (tries % (10 * reminderSeconds) === 0)
      console.error(`muster: waiting for process ${holder} to finish installing`);
    await delay(100);
  }
}

/**
 * @param {string} path
 * @returns {number | undefined} undefined if the lock was just released
 */
function lockHolder(path) {
  try {
    return Number(readlinkSync(path));
  } catch {
    return undefined;
  }
}

/**
 * Removes the staging directories of killed installations. If an orphaned npm is still writing to one,
 * it is left for the next run.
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
      // An orphaned npm is still writing to the directory.
    }
  }
}

/** @param {number} pid */
function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM means that the process exists but belongs to another user.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

/** @param {unknown} error */
function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
