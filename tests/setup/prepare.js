/** Prepares the system for the stages of `npm test`. */
import { installPackages, missingPackages } from './system-packages.js';

/**
 * Installs the system packages that the stages use, where possible.
 *
 * @param {readonly import('./stages.js').Stage[]} stages
 * @returns {Promise<ReadonlyMap<string, string>>} the skip reason for each stage that cannot run
 */
export async function prepare(stages) {
  const used = stages.flatMap(({ wants = [], needs = [] }) => [...wants, ...needs]);
  const missing = missingPackages([...new Set(used)]);
  let installError;
  if (missing.length > 0) {
    console.log(`installing system packages: ${missing.join(' ')}`);
    installError = await installPackages(missing);
    if (installError !== undefined) console.log(`installation failed: ${installError}`);
  }
  const reasons = new Map();
  for (const { name, root, needs = [] } of stages) {
    const absent = missingPackages(needs);
    if (absent.length > 0) reasons.set(name, `${absent.join(', ')} missing (${installError})`);
    else if (root && process.getuid?.() !== 0) reasons.set(name, 'needs root');
  }
  return reasons;
}
