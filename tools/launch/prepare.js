/**
 * npm's `prepare` script. It builds the console, the documentation and the client when Muster is installed
 * from a Git URL or a directory, for which npm does not run `prepack`.
 */
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { ensureInstalled } from './install.js';
import { findRuntime } from './runtime.js';
import { waitFor } from './wait-for.js';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const { env } = process;
const isGlobal = env['npm_config_global'] === 'true' || env['npm_config_location'] === 'global';
/** npm clones a Git URL into its cache, runs `npm install` there, and then runs this script again. */
const isTemporaryClone = root.includes('_cacache');
const isInnerInstall = isTemporaryClone && env['INIT_CWD'] === root;
const installsOwnDependencies = !isGlobal && env['npm_config_local_prefix'] === root;
const isPacking = ['pack', 'publish'].includes(env['npm_command'] ?? '') && !isTemporaryClone;

if (!isInnerInstall && !installsOwnDependencies && !isPacking) {
  if (isTemporaryClone && isGlobal) replaceGlobalLink();
  await ensureInstalled(root, { dev: true });
  await waitFor(findRuntime(root) ?? 'bun', [join(root, 'tools', 'build.ts'), '--package']);
}

/**
 * npm passes `--global` on to the inner installation, which therefore replaces the package's directory with a
 * link to the clone. npm would unpack the package through that link, and then delete it with the clone.
 */
function replaceGlobalLink() {
  const path = join(env['npm_config_global_prefix'] ?? '', 'lib', 'node_modules', 'musterd');
  if (!existsSync(path) || realpathSync(path) !== root) return;
  unlinkSync(path);
  mkdirSync(path);
}
