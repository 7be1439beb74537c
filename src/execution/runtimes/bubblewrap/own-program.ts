/** Makes Muster's own program available in a sandbox. See `Launch.hasProgram`. */
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isSingleExecutable, runtimeFlags } from '../../../lib/subprocess.ts';

const programDirectory = '/run/muster-program';

/** The command that runs Muster in the sandbox. Its words are separated by spaces, and need no quotes. */
export const programInSandbox = isSingleExecutable(import.meta.url)
  ? `${programDirectory}/muster`
  : `${programDirectory}/bun ${runtimeFlags.join(' ')} ${programDirectory}/package/src/main.ts`;

/** Returns options for bwrap. */
export function programOptions(): string[] {
  return Object.entries(programFiles()).flatMap(([name, path]) => [
    '--ro-bind-try',
    path,
    join(programDirectory, name),
  ]);
}

/** The host paths of Muster, by their names in `programDirectory`. A clone's other files stay hidden. */
export function programFiles(): Readonly<Record<string, string>> {
  if (isSingleExecutable(import.meta.url)) return { muster: process.execPath };
  const root = fileURLToPath(new URL('../../../..', import.meta.url));
  const names = ['src', 'node_modules', 'package.json'];
  return {
    bun: process.execPath,
    ...Object.fromEntries(names.map((name) => [`package/${name}`, join(root, name)])),
    // npm may install the dependencies beside the package.
    ...(resolve(root, '..').endsWith('/node_modules') && { node_modules: resolve(root, '..') }),
  };
}
