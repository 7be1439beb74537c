/** The arguments and environment variables with which Muster starts its own subprocesses. */

import type { Subprocess } from './subprocess-table.ts';

/**
 * Root of the virtual file system that holds the modules in the standalone executable (`npm run
 * build`). The second form is that of Windows.
 */
const embeddedModuleRoot = /^file:\/\/\/(\$bunfs|B:\/(~|%7E)BUN)\/root\//;

/**
 * Returns whether this is the standalone executable.
 * @param moduleUrl `import.meta.url` of any module under src/.
 */
export function isSingleExecutable(moduleUrl: string): boolean {
  return embeddedModuleRoot.test(moduleUrl);
}

/**
 * Returns the URL of a module, for APIs that load code by URL rather than by import.
 *
 * @param name Path under src/, without the extension.
 * @param moduleUrl `import.meta.url` of any module under src/.
 */
export function moduleAddress(name: string, moduleUrl: string): URL {
  const [embedded] = embeddedModuleRoot.exec(moduleUrl) ?? [];
  if (embedded !== undefined) return new URL(`${name}.js`, embedded);
  const [sources] = /^file:.*\/src\//.exec(moduleUrl) ?? [];
  return new URL(`${name}.ts`, sources);
}

/**
 * Flags that stop Bun from loading variables, settings and code from the working directory (`.env`,
 * `bunfig.toml`, `tsconfig.json`), which may contain a task's output. The standalone executable is
 * built with that loading disabled.
 */
export const runtimeFlags: readonly string[] = [
  '--no-env-file',
  '--no-install',
  '--config=/dev/null',
  '--tsconfig-override=/dev/null',
];

/**
 * Returns the arguments to `process.execPath` that start a subprocess.
 *
 * @param moduleUrl `import.meta.url` of any module under src/. When running from source, it locates
 *   the entry point, which the standalone executable does not need.
 */
export function subprocessArguments(subprocess: Subprocess, moduleUrl: string): readonly string[] {
  return [...programArguments(moduleUrl), subprocess];
}

/** Returns the arguments to `process.execPath` that precede Muster's own. */
export function programArguments(moduleUrl: string): readonly string[] {
  if (isSingleExecutable(moduleUrl)) return [];
  return [...runtimeFlags, decodeURIComponent(moduleAddress('main', moduleUrl).pathname)];
}

/**
 * Environment variables that reduce the footprint of long-running processes.
 *
 * By default, the heap on a machine with plenty of memory grows to four times its live size before
 * a collection. The first variable limits it to twice the live size, which is as fast, and reduces
 * a busy controller from 318 MB to 225 MB. The second makes the allocator look for memory to
 * release every ten seconds instead of several times a second.
 */
export const longRunningEnvironment: Readonly<Record<string, string>> = {
  BUN_JSC_heapGrowthMaxIncrease: '1',
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: '10000',
};
