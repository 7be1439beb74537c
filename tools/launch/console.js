/** Rebuilds the web console of a clone on demand. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { findRuntime } from './runtime.js';
import { runSlowStep } from './slow-step.js';

/** Build timeout. A build takes about a second, or longer on a slow single-board computer. */
const buildMsMax = 120_000;

/**
 * Builds the web console if its sources are newer than the last build. A failure is not fatal: it is reported
 * here and by the node at `/`, and the node runs without the console.
 *
 * @param {string} root directory that contains package.json
 */
export async function ensureConsole(root) {
  const builder = join(root, 'tools', 'console.ts');
  const runtime = findRuntime(root);
  if (runtime === undefined || !existsSync(builder) || isBuilt(root)) return;
  // The bundler is missing if development dependencies were not installed.
  if (!existsSync(join(root, 'node_modules', 'vite'))) return;
  console.error('muster: building the console (once; a few seconds)');
  const options = { cwd: root, timeout: buildMsMax };
  const { error } = await runSlowStep('building the console', [runtime, builder], options);
  if (error !== null) {
    console.error(
      'muster: the console build failed; the node will run without it. Run npm run build for details.',
    );
  }
}

/** @param {string} root */
function isBuilt(root) {
  const built = statSync(join(root, 'dist', 'console', 'index.html'), { throwIfNoEntry: false });
  if (built === undefined) return false;
  const sources = join(root, 'console');
  const names = readdirSync(sources, { recursive: true, encoding: 'utf8' });
  // Check directories too, because deleting a file changes only its directory's mtime.
  const paths = [
    sources,
    ...names.map((name) => join(sources, name)),
    join(root, 'package-lock.json'),
  ];
  return paths.every((path) => statSync(path).mtimeMs <= built.mtimeMs);
}
