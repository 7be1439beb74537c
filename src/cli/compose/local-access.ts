/** Finds what a Compose project reads on this machine from outside its directory. */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { pathWithin } from '../../apps/compose/model/loader/paths.ts';
import type { LocalSource } from './local-source.ts';

/** These select the project, or name its directory, and so are not confidential. */
const ordinaryVariables = new Set(['COMPOSE_PROJECT_NAME', 'COMPOSE_PROFILES', 'PWD']);

export interface LocalUse {
  /** The values of `-f`. The first one determines the directory, which the project itself cannot change. */
  readonly fileFlags: readonly string[];
  readonly envFileFlags: readonly string[];
  /** Paths of which no symbolic links inside are followed: files and build contexts. */
  readonly read: Iterable<string>;
  /** Paths that are copied with the targets of the symbolic links inside. */
  readonly copied: Iterable<string>;
  readonly variables: Iterable<string>;
}

/** Returns descriptions in the form of `outsideAccessOf`. */
export function localAccessOf({ fileFlags, envFileFlags, ...use }: LocalUse): readonly string[] {
  const first = resolve(fileFlags[0] ?? '.');
  const root = realpathSync(statSync(first).isDirectory() ? first : dirname(first));
  const named = new Set(
    [...fileFlags, ...envFileFlags].map((flag) => resolve(flag)).flatMap(fileTarget),
  );
  const outside = new Set<string>();
  const entered = new Set<string>();

  /** Paths are buffers, because a file name need not be valid UTF-8. */
  function visit(path: Buffer, isCopied: boolean): void {
    const stats = statOf(path);
    if (stats === undefined) return;
    const target = targetOf(path);
    if (target === undefined || pathWithin(root, target) === undefined) {
      if (target === undefined || !named.has(target)) outside.add(target ?? String(path));
      return;
    }
    const id = `${stats.dev}:${stats.ino}`;
    if (!isCopied || !stats.isDirectory() || entered.has(id)) return;
    entered.add(id);
    for (const name of readdirSync(path, { encoding: 'buffer' }))
      visit(Buffer.concat([path, Buffer.from('/'), name]), true);
  }

  for (const path of use.read) visit(Buffer.from(path), false);
  for (const path of use.copied) visit(Buffer.from(path), true);
  return [
    ...[...outside].map((path) => `${path} on this machine`),
    ...[...use.variables]
      .filter((name) => !ordinaryVariables.has(name))
      .map((name) => `the shell variable ${name}`),
  ];
}

/** Replaces the value of a withheld variable. It is valid as a name, a tag, a number and a port. */
export const placeholder = '65001';

/** A path must remain one, or a bind mount would read as a named volume and need a second prompt. */
const placeholderFor = (value: string) =>
  /^\.{0,2}\//.test(value) ? `/${placeholder}` : placeholder;

/** Returns the files and variables for a plan, without the content of those that need confirmation. */
export function withheld(
  source: Pick<LocalSource, 'files' | 'variables'>,
  flags: Pick<LocalUse, 'fileFlags' | 'envFileFlags'>,
) {
  const isOutside = (path: string) =>
    localAccessOf({ ...flags, read: [path], copied: [], variables: [] }).length > 0;
  // The comment is valid as YAML, as an env file and as a secret.
  const files = [...source.files].map(
    ([path, text]) => [path, isOutside(path) ? '# withheld' : text] as const,
  );
  const variables = [...source.variables].map(
    ([name, value]) => [name, ordinaryVariables.has(name) ? value : placeholderFor(value)] as const,
  );
  return { files: Object.fromEntries(files), environment: Object.fromEntries(variables) };
}

function fileTarget(path: string): readonly string[] {
  return statOf(path)?.isFile() ? [realpathSync(path)] : [];
}

function statOf(path: string | Buffer) {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}

/** Undefined if the path cannot be resolved, which counts as outside. */
function targetOf(path: Buffer): string | undefined {
  try {
    return realpathSync.native(path);
  } catch {
    return undefined;
  }
}
