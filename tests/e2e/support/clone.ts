/** Creates a fresh clone of this repository for the new-user tests. */
import { existsSync } from 'node:fs';
import { chmod, cp, mkdir, rm, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { siteFingerprint } from '../../../tools/launch/site.js';
import { type Ended, execute, userEnvironment } from './execute.ts';

const root = join(import.meta.dirname, '..', '..', '..');

/**
 * Stub for npm that copies this checkout's node_modules. A real install takes 20 s of CPU time and
 * already ran for this checkout. Cache directories are skipped, because other processes modify
 * them.
 */
const npm = `#!/bin/sh
mkdir node_modules && cd '${root}/node_modules' || exit
put() { cp -a "$@" .bin .package-lock.json [!.]* "$OLDPWD/node_modules/"; }
put --link 2>/dev/null || put --force`;

/**
 * Clones the committed state of this repository into `directory` and runs `./muster --version`
 * there, which installs the dependencies.
 */
export async function cloneMuster(
  directory: string,
  { startsBuilds = false } = {},
): Promise<Ended> {
  const cloned = await execute('git', ['clone', '--quiet', root, directory]);
  if (cloned.exitCode !== 0) throw new Error(cloned.stderr);
  // Copy the built console. The copy is newer than the cloned sources, which avoids a slow rebuild.
  const consoleBuild = ['dist', 'console'] as const;
  const built = join(root, ...consoleBuild);
  if (existsSync(built)) await cp(built, join(directory, ...consoleBuild), { recursive: true });
  if (!startsBuilds) await preventBuilds(directory);
  const binDirectory = `${directory}-programs`;
  await mkdir(binDirectory);
  await writeFile(join(binDirectory, 'npm'), npm);
  await chmod(join(binDirectory, 'npm'), 0o755);
  const PATH = [binDirectory, userEnvironment()['PATH']].join(delimiter);
  return await execute('./muster', ['--version'], { cwd: directory, env: { PATH } });
}

/** Keeps the launcher from building the documentation site and the executable in the background. */
async function preventBuilds(directory: string): Promise<void> {
  await mkdir(join(directory, 'dist', 'docs'), { recursive: true });
  await writeFile(join(directory, 'dist', 'docs', 'fingerprint'), siteFingerprint(directory));
  await rm(join(directory, 'tools', 'executable.ts'));
}
