import { existsSync } from 'node:fs';
import { chmod, cp, mkdir, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { type Ended, execute, personalEnvironment } from './execute.ts';

const root = join(import.meta.dirname, '..', '..', '..');

/**
 * Brings the packages of this folder, with which the tests run: what the real one does was proved when it
 * installed them, and takes it 20 s of a processor. Caches change while others use them.
 */
const npm = `#!/bin/sh
mkdir node_modules && cd '${root}/node_modules' || exit
put() { cp -a "$@" .bin .package-lock.json [!.]* "$OLDPWD/node_modules/"; }
put --link 2>/dev/null || put --force`;

/**
 * Clones what is committed here into a new folder and runs its first command there, which installs what
 * it needs.
 */
export async function cloneMuster(directory: string): Promise<Ended> {
  const cloned = await execute('git', ['clone', '--quiet', root, directory]);
  if (cloned.exitCode !== 0) throw new Error(cloned.stderr);
  // Newer than its sources there, as if it had been built: nothing but time would come of doing it again.
  const page = ['dist', 'console'] as const;
  const built = join(root, ...page);
  if (existsSync(built)) await cp(built, join(directory, ...page), { recursive: true });
  const programs = `${directory}-programs`;
  await mkdir(programs);
  await writeFile(join(programs, 'npm'), npm);
  await chmod(join(programs, 'npm'), 0o755);
  const PATH = [programs, personalEnvironment()['PATH']].join(delimiter);
  return await execute('./muster', ['--version'], { cwd: directory, env: { PATH } });
}
