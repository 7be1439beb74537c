/** Rebuilds the documentation site of a clone on demand. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { dirname, join } from 'node:path';
import { findRuntime } from './runtime.js';

const sources = [
  'bench/results.json',
  'bench/support/results.ts',
  'console/icon.svg',
  'docs',
  'package-lock.json',
  'tools/site',
];
/** Files that VitePress creates in docs/ while it runs. */
const temporary = /^\.temp$|\.timestamp-/;
/** Minimum time between background builds, so that they do not overlap even on a slow machine. */
const buildIntervalMs = 10 * 60_000;

/**
 * Starts a build of the site if its sources have changed. The build takes many times longer than
 * starting a node, so it runs in the background. Until it succeeds, the node serves the previous
 * build or a notice.
 *
 * @param {string} root directory that contains package.json
 */
export function startSiteBuild(root) {
  const builder = join(root, 'tools', 'site.ts');
  const runtime = findRuntime(root);
  // VitePress is missing if development dependencies were not installed.
  const needed = [builder, join(root, 'docs'), join(root, 'node_modules', 'vitepress')];
  if (runtime === undefined || !needed.every((path) => existsSync(path))) return;
  const stamp = join(root, 'node_modules', '.cache', 'muster', 'site-build-started');
  try {
    const startedMs = statSync(stamp, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (Date.now() - startedMs < buildIntervalMs || isSiteBuilt(root)) return;
    mkdirSync(dirname(stamp), { recursive: true });
    writeFileSync(stamp, '');
    const child = spawn(runtime, [builder], { cwd: root, stdio: 'ignore', detached: true });
    child.on('error', report).unref();
    if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
    console.error('muster: building the documentation site in the background');
  } catch (error) {
    report(error);
  }
}

/** @param {unknown} error */
function report(error) {
  console.error(
    `muster: cannot build the documentation site (${String(error)}). Run npm run docs:build.`,
  );
}

/**
 * Whether dist/docs was built from the current sources.
 *
 * @param {string} root
 */
export function isSiteBuilt(root) {
  const path = join(root, 'dist', 'docs', 'fingerprint');
  return existsSync(path) && readFileSync(path, 'utf8') === siteFingerprint(root);
}

/**
 * Returns a hash of the names and contents of the site's sources.
 *
 * @param {string} root
 */
export function siteFingerprint(root) {
  const hash = createHash('sha256');
  /** @param {string} name */
  const add = (name) => {
    const path = join(root, name);
    if (statSync(path).isFile()) hash.update(`${name}\0`).update(readFileSync(path));
    else {
      const entries = readdirSync(path).filter((entry) => !temporary.test(entry));
      for (const entry of entries.sort()) add(`${name}/${entry}`);
    }
  };
  for (const name of sources) add(name);
  return hash.digest('hex');
}
