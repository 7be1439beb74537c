/** Rebuilds the documentation site of a clone on demand. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { startBuild } from './background-build.js';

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

/**
 * Starts a build of the site if its sources have changed. The build takes many times longer than
 * starting a node, so it runs in the background. Until it succeeds, the node serves the previous
 * build or a notice.
 *
 * @param {string} root directory that contains package.json
 * @param {{ isAttached: boolean }} options see `startBuild`
 */
export function startSiteBuild(root, { isAttached }) {
  const builder = join(root, 'tools', 'site.ts');
  // VitePress is missing if development dependencies were not installed.
  const needed = [builder, join(root, 'docs'), join(root, 'node_modules', 'vitepress')];
  if (!needed.every((path) => existsSync(path))) return;
  try {
    if (isSiteBuilt(root) || !startBuild(root, 'site', { isAttached, onError: report })) return;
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
