/** Runs shell scripts on the host. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { systemPath } from '../../setup/system-packages.js';

export const hostEnvironment = { ...process.env, PATH: systemPath(), LC_ALL: 'C' };

/**
 * Runs a script that stops at its first error, and returns its standard output.
 *
 * @param variables Passed in the environment, so that their values need no escaping.
 */
export async function shell(
  script: string,
  variables: Readonly<Record<string, string>> = {},
): Promise<string> {
  const child = spawn('bash', ['-euo', 'pipefail', '-c', `umask 022\n${script}`], {
    env: { ...hostEnvironment, ...variables },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const [output, errors] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]);
  if (child.exitCode === 0) return output.trim();
  throw new Error(`this script failed:\n${script}\n${output.slice(-2000)}${errors.slice(-4000)}`);
}

export function quote(word: string): string {
  return `'${word.replaceAll("'", `'\\''`)}'`;
}
