/** Sets up an attempt directory: its permissions and its start script. */

import { closeSync, constants, type Stats } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { Directory } from '../../../lib/linux/directory.ts';
import { attemptVariable } from '../../../lib/system/process-table.ts';
import type { Launch } from '../../ports.ts';
import { confinementFiles } from '../../runtimes/host/confinement.ts';
import type { Invocation, Place } from '../../runtimes/runtime.ts';
import { attemptName } from '../attempt.ts';
import type { ExecHost } from '../host/host-types.ts';
import { pipePathsOf } from '../output/output-protocol.ts';
import { journalOf, writeScript } from '../runner/runner-homes.ts';
import type { LaunchRecord } from './launch-record.ts';
import {
  type LaunchSettings,
  type Rlimits,
  renderConfinedScript,
  renderLaunchScript,
} from './launch-script.ts';

/** The PATH for tasks that do not set one. */
const defaultPath = '/usr/local/bin:/usr/bin:/bin';

/**
 * Creates the paths that the attempt writes to: the temporary directory, and the output files unless
 * pipes are used. The attempt's uid gets read access
 * to the attempt directory through its group. It cannot add, replace or remove entries there,
 * because the more privileged daemon opens them by name.
 *
 * @param uid Undefined if the attempt shares the daemon's uid.
 * @param options `hasTemporary` is false if a shared sandbox brings its own temporary directory.
 */
export async function openDirectory(
  directory: string,
  uid: number | undefined,
  { hasPipes, hasTemporary }: { readonly hasPipes: boolean; readonly hasTemporary: boolean },
): Promise<void> {
  using attempt = Directory.open(directory);
  const outputs = hasPipes ? [] : ['stdout', 'stderr'];
  const directories = hasTemporary ? ['tmp'] : [];
  // A log is emptied instead of replaced, because the daemon may already be following it.
  const flags = constants.O_CREAT | constants.O_WRONLY | constants.O_TRUNC;
  for (const name of outputs) closeSync(attempt.openDescriptor(name, 'file', flags));
  await Promise.all(directories.map((name) => attempt.makeDirectory(name, 0o700)));
  if (uid === undefined) return;
  await Promise.all([
    ...[...directories, ...outputs].map((name) => attempt.chown(name, uid, uid)),
    giveWorkTo(attempt, uid),
  ]);
  await attempt.chown('', 0, uid);
  // The setgid bit gives the same group to files that the daemon adds later.
  await attempt.chmod('', 0o2750);
}

/** Revokes access to the directory, so that a later attempt with the same uid cannot enter it. */
export async function closeDirectory(directory: string): Promise<void> {
  using attempt = Directory.open(directory);
  await attempt.chown('', 0, 0);
}

/**
 * Gives `work/` and the input files in it to `uid`. Only entries that belong to the current owner
 * of `work/` are changed.
 */
export async function giveWorkTo(attempt: Directory, uid: number): Promise<void> {
  await attempt.chownTree('work', uid, attempt.stat('work')?.uid);
}

/** The complete environment of a command that is not in an OCI container. */
export function commandEnvironment(
  launch: Launch,
  defaults: {
    readonly user: string;
    readonly home: string;
    readonly temporary: string;
    readonly work: string;
    readonly imageEnv?: Readonly<Record<string, string>> | undefined;
  },
): Readonly<Record<string, string>> {
  return {
    PATH: defaultPath,
    HOME: defaults.home,
    // Programs fall back to USER and LOGNAME when the uid has no passwd entry.
    USER: defaults.user,
    LOGNAME: defaults.user,
    TMPDIR: defaults.temporary,
    ...defaults.imageEnv,
    ...launch.env,
    PWD: defaults.work,
    [attemptVariable]: attemptName(launch.key),
  };
}

/** Writes the files that the runner and the runtime read. Call `openDirectory` first. */
export async function writeStartFiles(
  host: ExecHost,
  { visibleDirectory, group, runner }: Place,
  launch: Launch,
  {
    files,
    ...settings
  }: Omit<Invocation, 'record'> & {
    readonly record: LaunchSettings['record'] & Pick<LaunchRecord, 'pipes' | 'sharedSandbox'>;
    readonly rlimits: Rlimits;
  },
): Promise<void> {
  const { pipes, sharedSandbox } = settings.record;
  const outputs =
    pipes === undefined
      ? ([join(visibleDirectory, 'stdout'), join(visibleDirectory, 'stderr')] as const)
      : pipePathsOf(join(host.visibleDirectory, pipes));
  const start = renderLaunchScript({
    ...settings,
    directory: visibleDirectory,
    journal: join(host.visibleDirectory, journalOf(runner.identity)),
    outputs: sharedSandbox ? undefined : outputs,
    marker: attemptName(launch.key),
    joinFiles: group?.joinFiles ?? [],
    taskset: host.programs.taskset,
  });
  writeScript(host, runner, 'start', start);
  using attempt = Directory.open(launch.directory);
  const confined = settings.confinement && {
    [confinementFiles.script]: renderConfinedScript({ ...settings, directory: visibleDirectory }),
  };
  // Only this process and the attempt's group can read these files.
  await Promise.all(
    Object.entries({ ...files, ...confined }).map(([file, text]) =>
      attempt.writeFile(file, text, 0o640),
    ),
  );
}

/** Returns the metadata of a host device, or undefined if it does not exist. */
export function statDevice(path: string): Stats | undefined {
  using parent = Directory.find(dirname(path));
  return parent?.stat(basename(path));
}
