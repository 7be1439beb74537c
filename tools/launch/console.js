import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { findRuntime } from './runtime.js';

/** A build takes about a second; a slow board more. */
const buildMsMax = 120_000;

/**
 * Builds the web console of a clone when its sources are newer than what was built. A node works without:
 * what cannot be built is said, here and by the node at `/`.
 *
 * @param {string} root folder of package.json
 */
export function ensureConsole(root) {
  const builder = join(root, 'tools', 'console.ts');
  const runtime = findRuntime(root);
  if (runtime === undefined || !existsSync(builder) || isBuilt(root)) return;
  // An installation without what developers need has no bundler.
  if (!existsSync(join(root, 'node_modules', 'vite'))) return;
  console.error('muster: building the console (once; a few seconds)');
  const { status } = spawnSync(runtime, [builder], {
    cwd: root,
    stdio: 'ignore',
    timeout: buildMsMax,
  });
  if (status !== 0) {
    console.error(
      'muster: the console cannot be built; npm run build says why. The node runs without.',
    );
  }
}

/** @param {string} root */
function isBuilt(root) {
  const built = statSync(join(root, 'dist', 'console', 'index.html'), { throwIfNoEntry: false });
  if (built === undefined) return false;
  const sources = join(root, 'console');
  const names = readdirSync(sources, { recursive: true, encoding: 'utf8' });
  // Folders, too: a file that was removed changes only its folder.
  const paths = [
    sources,
    ...names.map((name) => join(sources, name)),
    join(root, 'package-lock.json'),
  ];
  return paths.every((path) => statSync(path).mtimeMs <= built.mtimeMs);
}
