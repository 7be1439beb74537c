/** Installs the system packages of tests and benchmarks with the user's consent. */
import { createInterface } from 'node:readline';
import { SetupError } from '../../tools/launch/install.js';
import { installPackages, missingPackages, whyNotInstallable } from './system-packages.js';

/**
 * @typedef {import('./stages.js').Stage} Stage
 * @typedef {import('./system-packages.js').PackageName} PackageName
 */

/**
 * Lists the missing packages and installs them. Asks first, unless `CI` is `true`.
 *
 * @param {readonly PackageName[]} names
 * @throws {SetupError} if the user declines, or a package cannot be installed
 */
export async function ensurePackages(names) {
  const missing = missingPackages([...new Set(names)]).sort();
  if (missing.length === 0) return;
  console.log(`These packages are needed and not installed:\n  ${missing.join(' ')}`);
  const obstacle = whyNotInstallable(missing);
  if (obstacle !== undefined) throw new SetupError(`Nothing was installed: ${obstacle}.`);
  if (process.env.CI !== 'true' && !(await confirm())) {
    throw new SetupError(
      'Nothing was installed. To install the packages, answer "y" or set CI=true.',
    );
  }
  console.log(
    'Installing the packages and their dependencies, without enabling or starting services.',
  );
  const error = await installPackages(missing);
  if (error !== undefined) throw new SetupError(`The installation failed: ${error}.`);
}

/** @returns {Promise<boolean>} false without a terminal */
async function confirm() {
  if (!process.stdin.isTTY) return false;
  process.stdout.write('Install them? No service will be enabled or started. [y/N] ');
  const lines = createInterface({ input: process.stdin });
  const { value = '' } = await lines[Symbol.asyncIterator]().next();
  lines.close();
  return /^y(es)?$/i.test(value.trim());
}

/**
 * Returns the reason why each stage cannot run on this machine, by stage name.
 *
 * @param {readonly Stage[]} stages
 * @returns {ReadonlyMap<string, string>}
 */
export function unmetNeeds(stages) {
  const reasons = new Map();
  for (const { name, root, needs = [] } of stages) {
    const unmet = [
      ...(root && process.getuid?.() !== 0 ? ['root'] : []),
      ...missingPackages(needs),
    ];
    if (unmet.length > 0) reasons.set(name, `needs ${unmet.join(', ')}`);
  }
  return reasons;
}
