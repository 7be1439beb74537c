/** How the standalone executable was built. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Platform } from '../executable.ts';
import { isSingleExecutable } from '../subprocess.ts';

/** The build embeds this as JSON, in a file named `buildInfoName`. */
export interface BuildInfo {
  readonly platform: Platform;
  /** Whether the program was compiled ahead of time. Otherwise it is bytecode, and the runtime has a JIT. */
  readonly isMachineCode: boolean;
}

/** The embedded files share their directory with the compiled modules, so no source may have this name. */
export const buildInfoName = 'build-info';

/** Returns undefined if this is not the standalone executable. */
export async function currentBuild(): Promise<BuildInfo | undefined> {
  if (!isSingleExecutable(import.meta.url)) return undefined;
  const text = await readFile(join(import.meta.dirname, buildInfoName), 'utf8');
  // The build has written the file from this type.
  return JSON.parse(text) as BuildInfo;
}
