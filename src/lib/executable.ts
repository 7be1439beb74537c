import manifest from '../../package.json' with { type: 'json' };

/** Version of this Muster, as its package says. */
export const version: string = manifest.version;

/** The kinds of machines for which Muster is built as one file. */
export const platforms = [
  'linux-x64',
  'linux-arm64',
  'linux-x64-musl',
  'linux-arm64-musl',
  'android-arm64',
] as const;

export type Platform = (typeof platforms)[number];

/** What the one file ends with: the SHA-256 of all before it. So a file that comes by hand can be checked. */
export function programSeal(sha256: string): string {
  return `\nsha256:${sha256}\n`;
}

export const programSealBytes = programSeal('0'.repeat(64)).length;

/** What the one file for it is called. */
export function programName(platform: Platform): string {
  return `muster-${platform}`;
}

/**
 * Parts of Muster that run as processes of their own. The program starts itself again for each, with this
 * word as the first argument: `src/main.ts` knows what it stands for.
 */
export type Subprocess =
  | '__daemon'
  | '__certificates'
  | '__terminal'
  | '__accounts'
  | '__output'
  | '__program'
  | '__gateway'
  | '__memory';

/** Where the modules are while the program runs as one file (`npm run build`): a folder within that file. */
const embeddedModuleRoot = 'file:///$bunfs/root/';

/** @param moduleUrl `import.meta.url` of any module below src/ */
export function isSingleExecutable(moduleUrl: string): boolean {
  return moduleUrl.startsWith(embeddedModuleRoot);
}

/**
 * The address of another module, for what wants an address instead of an import.
 *
 * @param name its path below src/, without the ending
 * @param moduleUrl `import.meta.url` of any module below src/
 */
export function moduleAddress(name: string, moduleUrl: string): URL {
  if (isSingleExecutable(moduleUrl)) return new URL(`${name}.js`, embeddedModuleRoot);
  const [sources] = /^file:.*\/src\//.exec(moduleUrl) ?? [];
  return new URL(`${name}.ts`, sources);
}

/**
 * Without them the runtime takes variables, settings and code from the working folder (`.env`, `bunfig.toml`,
 * `tsconfig.json`), where a task may have put its output. The one file is built not to.
 */
export const runtimeFlags: readonly string[] = [
  '--no-env-file',
  '--no-install',
  '--config=/dev/null',
  '--tsconfig-override=/dev/null',
];

/**
 * The arguments behind `process.execPath` with which this program becomes one of its parts.
 *
 * @param moduleUrl `import.meta.url` of any module below src/: run from the sources, the runtime wants the
 *   path of the entry; as one file, there is none
 */
export function subprocessArguments(part: Subprocess, moduleUrl: string): readonly string[] {
  if (isSingleExecutable(moduleUrl)) return [part];
  return [...runtimeFlags, decodeURIComponent(moduleAddress('main', moduleUrl).pathname), part];
}

/**
 * Environment variables that reduce the footprint of long-running processes.
 *
 * By default, the heap on a machine with plenty of memory grows to four times its live size before a
 * collection. Twice the live size is as fast, and reduces a busy controller from 318 MB to 225 MB. The
 * allocator looks for memory to release every ten seconds instead of several times a second.
 */
export const longRunningEnvironment: Readonly<Record<string, string>> = {
  BUN_JSC_heapGrowthMaxIncrease: '1',
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: '10000',
};
