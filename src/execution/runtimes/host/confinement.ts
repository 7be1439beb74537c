/**
 * Confines a host process with Landlock, on a node without a sandbox. The process can read the system's
 * directories and write only its own. It still sees the host's processes and file metadata.
 */

import { dirname, join } from 'node:path';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import type { Launch } from '../../ports.ts';
import { currentUnixAccount } from '../../unix-accounts.ts';
import { programFiles } from '../bubblewrap/own-program.ts';
import type { ConfinementRules } from './confined-main.ts';

/** The files of a confined attempt's directory: its rules, and the script that runs under them. */
export const confinementFiles = { rules: 'confinement.json', script: 'confined-start' } as const;

/** /etc/resolv.conf is often a link into one of the directories in /run. */
const systemState = ['/etc', '/proc', '/sys', '/run/systemd/resolve', '/run/resolvconf'];
/** /dev/pts is missing, because it has the user's other terminals. The supervisor opens a command's own. */
const devices = ['null', 'zero', 'full', 'random', 'urandom', 'tty', 'ptmx'].map(
  (name) => `/dev/${name}`,
);
/** Opening /dev/stdout opens the stream's file or named pipe again. */
const streams = [0, 1, 2].map((fd) => `/proc/self/fd/${fd}`);

/** The prefix that runs a command under the rules of the attempt in `directory`. */
export function confinementCommand(directory: string): readonly string[] {
  const helper = [process.execPath, ...subprocessArguments('__confine', import.meta.url)];
  return [...helper, join(directory, confinementFiles.rules)];
}

/** Whether a command line from /proc is that of the helper, which stays as the command's supervisor. */
export const isHelperCommand = (commandLine: string): boolean =>
  commandLine.includes('\0__confine\0');

export interface ConfinedPlace {
  /** The attempt directory as the runner sees it. */
  readonly directory: string;
  readonly secretsDirectory: string | undefined;
  /** See `packageDirectoryOf`. */
  readonly packageDirectory: string | undefined;
}

export function confinementRules(
  { confinement: host }: Pick<ExecHost, 'confinement'>,
  { directory, secretsDirectory, packageDirectory }: ConfinedPlace,
  launch: Launch,
): ConfinementRules {
  const packages = packageDirectory === undefined ? [] : [packageDirectory];
  const gpus = launch.devices ?? [];
  const gpuFiles = (launch.gpuBinds ?? []).map(({ source }) => source);
  return {
    read: [
      ...host.systemDirectories,
      ...systemState,
      '/etc/resolv.conf',
      ...packages,
      join(directory, confinementFiles.script),
      ...(secretsDirectory === undefined ? [] : [join(secretsDirectory, secretFiles.variables)]),
      ...gpuFiles,
      ...(launch.hasProgram ? Object.values(programFiles()) : []),
    ],
    write: [
      ...['work', 'tmp'].map((name) => join(directory, name)),
      ...(launch.installsPackages ? packages : []),
      ...devices,
      ...streams,
      ...gpus,
    ],
    // POSIX semaphores are files in /dev/shm, and CUDA names its threads in /proc.
    unlisted: ['/dev/shm', ...(gpus.length > 0 ? ['/proc'] : [])],
    // libdrm finds GPUs by listing /dev/dri. In a clone, Bun lists the directory of the GPU self-test.
    listed: [
      ...(gpus.length > 0 ? ['/dev/dri'] : []),
      ...gpuFiles.filter((path) => path.endsWith('.ts')).map((path) => dirname(path)),
    ],
    hidden: [...host.hiddenDirectories, currentUnixAccount().homedir, '/etc/muster'],
    isOffline: launch.confinement === 'offline',
  };
}

/** Removes the directories in which a shell would find a program that it then cannot execute. */
export function usablePath(path: string, { read, write }: ConfinementRules): string {
  const isUsable = (entry: string): boolean =>
    read.includes(entry) || write.includes(entry) || (entry !== '/' && isUsable(dirname(entry)));
  return path
    .split(':')
    .filter((entry) => !entry.startsWith('/') || isUsable(entry))
    .join(':');
}
