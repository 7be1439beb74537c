/** Locates the Bun runtime and defines the flags that it is started with. */
import { existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/**
 * Stops Bun from loading `.env`, `bunfig.toml` and `tsconfig.json` from the working directory,
 * where a task may have written its output. Keep in sync with the `muster` script and
 * `subprocessArguments`.
 */
export const runtimeFlags = [
  '--no-env-file',
  '--no-install',
  '--config=/dev/null',
  '--tsconfig-override=/dev/null',
];

/**
 * Creates the symbolic link through which a clone's `muster` script finds Bun. The link is in node_modules,
 * which belongs to the installing user; a shared temporary directory would let other users plant code.
 *
 * @param {string} root directory that contains Muster's package.json
 * @param {string} runtime path of the Bun that npm installed
 */
export function rememberRuntime(root, runtime) {
  const link = join(root, 'node_modules', '.cache', 'muster', 'bun');
  try {
    mkdirSync(dirname(link), { recursive: true });
    rmSync(link, { force: true });
    symlinkSync(runtime, link);
  } catch {
    // The clone belongs to another user. Commands still work, but start more slowly.
  }
}

/**
 * Returns the path of the running Bun, else of the one that npm installed, else undefined.
 *
 * @param {string} root directory that contains Muster's package.json
 */
export function findRuntime(root) {
  if (process.versions['bun'] !== undefined) return process.execPath;
  const architecture = process.arch === 'arm64' ? 'aarch64' : process.arch;
  const { resolve } = createRequire(join(root, 'package.json'));
  const names = {
    linux: [`linux-${architecture}`, `linux-${architecture}-musl`],
    android: [`linux-${architecture}-android`],
    darwin: [`darwin-${architecture}`],
  };
  for (const name of names[/** @type {keyof typeof names} */ (process.platform)] ?? []) {
    try {
      const runtime = join(dirname(resolve(`@oven/bun-${name}/package.json`)), 'bin', 'bun');
      if (existsSync(runtime)) return runtime;
    } catch {
      // npm installs only the package for the current platform.
    }
  }
  return undefined;
}
