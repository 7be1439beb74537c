/** Measures a node's directories with du, which reads no content and follows no link. It is privileged. */

import { basename, join } from 'node:path';
import { accountsDirectory, hasOverlay } from '../../execution/mounts/work-overlay.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { ProgramError, runProgram } from '../../lib/system/programs.ts';
import { isEnvironment } from './model/trees.ts';
import type { DiskEntry } from './ports/disk-usage.ts';

const duLimits = { timeoutMs: 30 * 60_000, outputBytesMax: 16 << 20 };
/** The directories of which each entry is reported, below the attempts directory. */
const itemised = [
  'volumes',
  'volumes/.backups',
  'active',
  '.exec',
  '.exec/images',
  '.exec/microvm-images',
];

export async function measureDirectories(home: string, attempts: string): Promise<DiskEntry[]> {
  const inHome = (await entriesOf(home, '')).filter((name) => join(home, name) !== attempts);
  const listed = await Promise.all(['', ...itemised].map((parent) => entriesOf(attempts, parent)));
  const inAttempts = listed.flat().filter((path) => !itemised.includes(path));
  // du stays on one file system, so that it does not count shares.
  const overlays = inAttempts.filter(
    (path) => path.startsWith('active/') && hasOverlay(join(attempts, path)),
  );
  return [
    ...(await measure('home', home, inHome)),
    ...(await measure('attempts', attempts, [
      ...overlays.map((path) => `${path}/work`),
      // du counts each file once, so the accounts' directories are reported without these.
      ...(await environmentsOf(attempts)),
      ...inAttempts,
    ])),
  ];
}

async function environmentsOf(attempts: string): Promise<string[]> {
  const accounts = await entriesOf(attempts, accountsDirectory);
  const trees = await Promise.all(accounts.map((path) => entriesOf(attempts, `${path}/trees`)));
  return trees.flat().filter((path) => isEnvironment(basename(path)));
}

async function entriesOf(root: string, parent: string): Promise<string[]> {
  using directory = Directory.open(root);
  const names = await directory.list(parent).catch(() => []);
  return names.filter((name) => /^[\w.@-]+$/.test(name)).map((name) => join(parent, name));
}

async function measure(
  prefix: string,
  cwd: string,
  paths: readonly string[],
): Promise<DiskEntry[]> {
  const output = await runProgram('du', ['-skx', '--', ...paths], { ...duLimits, cwd }).catch(
    (error: unknown) => {
      // du also exits with 1 if a file disappears while it runs.
      if (error instanceof ProgramError && error.output.exitCode === 1 && error.output.stdout)
        return error.output.stdout;
      throw error;
    },
  );
  return [...output.matchAll(/^(\d+)\t(.+)$/gm)].map(([, kibibytes, path]) => ({
    path: `${prefix}/${path}`,
    bytes: Number(kibibytes) * 1024,
  }));
}
