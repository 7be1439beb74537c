/** Finds what a Compose project reads on this machine from outside its directory. */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { pathWithin } from '../../apps/compose/model/loader/paths.ts';
import type { AccessItem } from '../../domain/changes/allow.ts';
import { isBroadDirectory } from '../../domain/nodes/shares.ts';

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

/** The directory that the user selected. `COMPOSE_FILE` in its `.env` can name files elsewhere. */
export function selectedDirectory(fileFlags: readonly string[]): string {
  const first = resolve(fileFlags[0] ?? '.');
  return realpathSync(statSync(first).isDirectory() ? first : dirname(first));
}

export function localAccessOf({
  fileFlags,
  envFileFlags,
  ...use
}: LocalUse): readonly AccessItem[] {
  const root = selectedDirectory(fileFlags);
  const named = new Set(
    [...fileFlags, ...envFileFlags].map((flag) => resolve(flag)).flatMap(fileTarget),
  );
  const isBroad = isBroadDirectory(root) || root === targetOf(Buffer.from(homedir()));
  const isOwn = (path: string) => {
    const inside = pathWithin(root, path);
    return (
      inside !== undefined &&
      (!isBroad || /^(\.env|(docker-)?compose(\.override)?\.ya?ml)$/.test(inside))
    );
  };
  const outside = new Set<string>();
  const entered = new Set<string>();

  /** Paths are buffers, because a file name need not be valid UTF-8. */
  function visit(path: Buffer, isCopied: boolean): void {
    const stats = statOf(path);
    if (stats === undefined) return;
    const target = targetOf(path);
    if (target === undefined || !isOwn(target)) {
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
    ...[...outside].map((path) => ({
      name: `file:${path}`,
      description: 'a copy from this machine',
    })),
    ...[...use.variables]
      .filter((name) => !ordinaryVariables.has(name))
      .map((name) => ({ name: `env:${name}`, description: 'a variable of your shell' })),
  ];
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
