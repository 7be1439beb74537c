/** Plans the change of `muster setup` that installs a root-owned `muster` on the PATH. */
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readFile, realpath, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { quoteWord } from '../../core/tasks/arrays/model/placeholders.ts';
import { MusterError } from '../../lib/errors.ts';
import { buildRecordPath } from '../../lib/executable.ts';
import { isSingleExecutable } from '../../lib/subprocess.ts';
import { findProgram, runProgram } from '../../lib/system/programs.ts';
import { version } from '../../lib/version.ts';
import type { Cli } from '../cli.ts';
import { removeUpgradeTemporaries, replaceExecutable } from './replace-executable.ts';
import type { Change } from './setup-machine.ts';
import { type ProgramCommand, runningCommand } from './system-service.ts';
import { isReplaceableByNonRoot } from './systemd.ts';

const preferredPath = '/usr/local/bin/muster';
const fallbackPath = '/usr/bin/muster';

/** Some systems let a group, or the user of Homebrew, write to /usr/local. */
export async function setupPath(): Promise<string> {
  const isUnsafe = await isReplaceableByNonRoot(dirname(preferredPath)).catch(() => true);
  return isUnsafe ? fallbackPath : preferredPath;
}

/** Whether root has installed the running program: by hand, as a package, or with `npm install --global`. */
async function isInstalled(cli: Cli): Promise<boolean> {
  const { findPrivateDirectory } = await cli.daemonCode.commands();
  const path = await realpath(process.execPath);
  const isPermanent = isSingleExecutable(import.meta.url)
    ? path.endsWith('/muster') && !/^(\/var)?\/tmp\//.test(path)
    : import.meta.dirname.includes('/lib/node_modules/');
  return isPermanent && !findPrivateDirectory(path) && !(await isReplaceableByNonRoot(path));
}

interface ProgramPlan {
  /** The command that the service must run. */
  readonly command: ProgramCommand;
  readonly installs: readonly Change[];
  readonly links: readonly Change[];
}

export async function programChanges(cli: Cli): Promise<ProgramPlan> {
  if (await isInstalled(cli)) {
    if (!isSingleExecutable(import.meta.url))
      return { command: runningCommand(), installs: [], links: [] };
    const installs = await labelChanges(process.execPath);
    return { command: runningCommand(), installs, links: linkChanges(cli, process.execPath) };
  }
  const path = await setupPath();
  await assertNotNewer(path);
  const install = {
    description: `${existsSync(path) ? 'update' : 'install'} ${path}: Muster ${version}, from this ${isSingleExecutable(import.meta.url) ? 'file' : 'clone'}`,
    apply: () => (isSingleExecutable(import.meta.url) ? installProgram : buildIfChanged)(cli, path),
  };
  return { command: [path], installs: [install], links: linkChanges(cli, path) };
}

/** A file moved from a home directory keeps its SELinux label, with which systemd cannot start it. */
async function labelChanges(path: string): Promise<readonly Change[]> {
  const restorecon = findProgram('restorecon', '/usr/sbin:/sbin');
  if (!restorecon) return [];
  // This only lists the labels that it would change.
  if ((await runProgram(restorecon, ['-n', '-v', path]).catch(() => '')) === '') return [];
  return [
    {
      description: `restore the SELinux label of ${path}`,
      apply: () => runProgram(restorecon, [path]),
    },
  ];
}

/** An invitation without sudo installs to ~/.local/bin, which usually comes first on the user's PATH. */
export async function shadowWarning(home: string, installed: string): Promise<string | undefined> {
  const own = join(home, '.local/bin/muster');
  const [real, target] = await Promise.all(
    [own, installed].map((path) => realpath(path).catch(() => undefined)),
  );
  if (real === undefined || real === target) return undefined;
  return `${own} can hide the installed muster, and gets no upgrades; remove it: rm ${quoteWord(own)} && hash -r`;
}

/** The `secure_path` of sudo omits /usr/local/bin on some distributions. */
function linkChanges({ env: { PATH = '' } }: Cli, path: string): readonly Change[] {
  const directories = PATH.split(':');
  if (directories.includes(dirname(path)) || findProgram('muster', PATH)) return [];
  const link = [preferredPath, fallbackPath].find((it) => directories.includes(dirname(it)));
  if (link === undefined) return [];
  const apply = () => symlink(path, link);
  return [{ description: `link ${link} to ${path}`, apply }];
}

async function assertNotNewer(path: string): Promise<void> {
  if (!(await isTrustedFile(path))) return;
  const output = await runProgram(path, ['--version']).catch(() => '');
  const [installed] = /\d+\.\d+\.\d+\S*/.exec(output) ?? [];
  if (installed === undefined || Bun.semver.order(installed, version) <= 0) return;
  throw new MusterError('CONFLICT', `${path} is newer than this copy of Muster`, {
    details: `installed ${installed}, this copy ${version}`,
    suggestion: `use the installed version: sudo ${path} setup`,
  });
}

/** Skips the build if neither the sources nor the installed executable have changed since the last one. */
async function buildIfChanged(cli: Cli, path: string): Promise<void> {
  const { programFingerprint, hashOfFile } = await cli.daemonCode.commands();
  const sources = await programFingerprint();
  const record = async () => `${sources} ${await hashOfFile(path)}\n`;
  const recorded = await readFile(buildRecordPath(path), 'utf8').catch(() => '');
  if ((await isTrustedFile(path)) && recorded === (await record()))
    return await cli.note('  the executable is up to date');
  await cli.note('  building the executable (a minute, or several on a slow machine) …');
  await installProgram(cli, path);
  await writeFile(buildRecordPath(path), await record(), { mode: 0o644 });
}

async function isTrustedFile(path: string): Promise<boolean> {
  return existsSync(path) && !(await isReplaceableByNonRoot(path));
}

/** Builds are reproducible, so equal sources leave the file, and the node that runs it, alone. */
async function installProgram(cli: Cli, path: string): Promise<void> {
  const { writeOwnExecutable, hashOfFile, readPinnedKey, pinKey } = await cli.daemonCode.commands();
  await removeUpgradeTemporaries(path);
  const directory = `${path}.new-${process.pid}`;
  const built = join(directory, 'muster');
  await mkdir(directory, { mode: 0o700 });
  try {
    await writeOwnExecutable(built);
    await chown(built, 0, 0);
    await chmod(built, 0o755);
    const isTrusted = await isTrustedFile(path);
    if (isTrusted && (await hashOfFile(path)) === (await hashOfFile(built))) return;
    // The build of a clone is unsigned, so it would lose the key that verifies later upgrades.
    const pinned = isTrusted ? await readPinnedKey(path) : null;
    if (pinned && !(await readPinnedKey(built))) await pinKey(path, pinned.key);
    await replaceExecutable(cli, built, path, { keepsPrevious: isTrusted });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
