import { existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/**
 * Without them Bun takes variables, settings and code from the working folder (`.env`, `bunfig.toml`,
 * `tsconfig.json`), where a task may have put its output. `muster` and `partArguments` say the same.
 */
export const runtimeFlags = [
  '--no-env-file',
  '--no-install',
  '--config=/dev/null',
  '--tsconfig-override=/dev/null',
];

/**
 * Where `muster` of a clone looks for the Bun to start: a link, which lasts as long as the installation. The
 * folder belongs to whoever installed Muster: a shared temporary one would let others plant code.
 *
 * @param {string} root folder of Muster's package.json
 * @param {string} runtime path of the Bun that npm brought
 */
export function rememberRuntime(root, runtime) {
  const link = join(root, 'node_modules', '.cache', 'muster', 'bun');
  try {
    mkdirSync(dirname(link), { recursive: true });
    rmSync(link, { force: true });
    symlinkSync(runtime, link);
  } catch {
    // The clone belongs to somebody else: commands are slower then.
  }
}

/**
 * The path of the Bun that runs this, else of the one that npm brought for this machine, else undefined.
 *
 * @param {string} root folder of Muster's package.json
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
      // Npm installs only what fits the machine.
    }
  }
  return undefined;
}
