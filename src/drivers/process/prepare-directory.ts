/**
 * Sets up an attempt directory: its permissions, start script, sandbox options and image mounts.
 */

import type { Stats } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import type { AttemptGroup } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { attemptVariable } from '../../lib/system/process-table.ts';
import { helperEnvironment, runProgram } from '../../lib/system/programs.ts';
import { isSandboxed } from '../model/isolation.ts';
import type { BindMount } from '../mounts/bind-mounts.ts';
import { hostsOf } from '../network/network-namespaces.ts';
import type { Launch } from '../ports.ts';
import { bubblewrapArguments } from '../sandbox/bubblewrap.ts';
import { withoutSetuid } from '../sandbox/seccomp.ts';
import { sandboxUser } from '../sandbox/system-view.ts';
import { currentUnixAccount } from '../unix-accounts.ts';
import { attemptName } from './attempt.ts';
import { deviceNumbers } from './device-numbers.ts';
import type { ExecHost } from './host-types.ts';
import {
  type LaunchRecord,
  type Rlimits,
  renderLaunchScript,
  renderLongCommand,
  sandboxFds,
  shellVariable,
  terminalPlaceholder,
} from './launch-script.ts';
import { pipePathsOf } from './output-protocol.ts';
import type { PreparedImage } from './prepare-image.ts';
import { type RunnerNetwork, runnerDirectory } from './runner.ts';
import { secretFiles, secretsMountPath } from './secret-files.ts';

/** The PATH for tasks that do not set one. */
const defaultPath = '/usr/local/bin:/usr/bin:/bin';

export interface DirectorySettings {
  readonly host: ExecHost;
  readonly launch: Launch;
  /** The network of the attempt's runner. */
  readonly network: RunnerNetwork;
  readonly record: LaunchRecord;
  readonly image: PreparedImage | undefined;
  readonly binds: readonly BindMount[];
  /** The ids in a sandbox without an image. Undefined: `sandboxUid`. */
  readonly user?: { readonly uid: number; readonly gid: number } | undefined;
  /** The command that starts the attempt's OCI container, which then replaces the sandbox. */
  readonly containerCommand?: readonly string[] | undefined;
  /** The directory's path relative to the attempts directory. */
  readonly name: string;
  readonly group: AttemptGroup | undefined;
  readonly rlimits: Rlimits;
}

/**
 * Creates the paths that the attempt and its runner write to: the temporary directory, the runner's
 * state directory, and the output files unless pipes are used. The attempt's uid gets read access
 * to the attempt directory through its group. It cannot add, replace or remove entries there,
 * because the more privileged daemon opens them by name.
 *
 * @param uid Undefined if the attempt shares the daemon's uid.
 */
export async function openDirectory(
  directory: string,
  uid: number | undefined,
  hasPipes: boolean,
): Promise<void> {
  using attempt = Directory.open(directory);
  const outputs = hasPipes ? [] : ['stdout', 'stderr'];
  const directories = [runnerDirectory, 'tmp'];
  await Promise.all([
    ...directories.map((name) => attempt.makeDirectory(name, 0o700)),
    ...outputs.map((name) => attempt.writeFile(name, '', 0o600)),
  ]);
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

/** Writes the files that the runner and bwrap read. Call `openDirectory` first. */
export async function writeStartFiles(settings: DirectorySettings): Promise<void> {
  const { host, launch, record, image, name, group, rlimits, containerCommand } = settings;
  const sandbox =
    isSandboxed(record.isolationLevel) && !containerCommand ? host.sandbox : undefined;
  const visibleDirectory = join(host.visibleDirectory, name);
  const marker = attemptName(launch.key);
  const work = sandbox
    ? (launch.workdir ?? image?.directory ?? '/work')
    : join(visibleDirectory, 'work');
  // Programs fall back to USER and LOGNAME when the uid has no passwd entry.
  const account =
    host.uidBase === undefined && !sandbox ? currentUnixAccount().username : sandboxUser;
  const user = image?.user.name ?? account;
  const env = {
    PATH: defaultPath,
    HOME: image?.home ?? (sandbox ? '/work' : join(visibleDirectory, 'work')),
    USER: user,
    LOGNAME: user,
    TMPDIR: sandbox ? '/tmp' : join(visibleDirectory, 'tmp'),
    ...image?.env,
    ...launch.env,
    PWD: work,
    [attemptVariable]: marker,
  };
  const command = containerCommand ?? executed(launch, image?.command);
  const script = renderLaunchScript({
    record,
    directory: visibleDirectory,
    outputs:
      record.pipes === undefined
        ? [join(visibleDirectory, 'stdout'), join(visibleDirectory, 'stderr')]
        : pipePathsOf(join(host.visibleDirectory, record.pipes)),
    command,
    env: containerCommand ? helperEnvironment : env,
    marker,
    joinFiles: group?.joinFiles ?? [],
    rlimits,
    taskset: host.programs.taskset,
    wrapper: wrappersOf(host, launch).flat(),
    ...(sandbox && {
      sandbox: {
        ...sandbox,
        seccompFile: sandbox.seccompFile + (record.writesToHost ? withoutSetuid : ''),
      },
    }),
  });
  const texts = new Map([['start', script]]);
  if (sandbox) {
    const options = bubblewrapArguments({
      system: sandbox.system,
      image,
      user: settings.user,
      workDirectory: join(visibleDirectory, 'work'),
      temporaryDirectory: join(visibleDirectory, 'tmp'),
      groupDirectory: group?.exposedDirectory,
      env,
      network: launch.network !== 'none' || launch.joinedNetwork !== undefined,
      isHostNetwork: launch.network === 'host',
      resolverFile: launch.joinedNetwork
        ? sandbox.projectResolverFile
        : settings.network === 'online'
          ? sandbox.resolverFile
          : undefined,
      hostsFile: launch.links && join(visibleDirectory, 'hosts'),
      newNetwork: launch.network === 'none' && settings.network === 'host',
      devices: await openDevices(settings, visibleDirectory),
      readOnlyMounts: shownDirectories(record),
      binds: visibleBinds(settings),
      supportsTmpfsSize: sandbox.supportsTmpfsSize,
      memoryBytes: launch.memoryBytes,
      workdir: work,
      hiddenDirectories: sandbox.hiddenDirectories,
      seccompFd: sandboxFds.seccomp,
      statusFd: sandboxFds.status,
    });
    texts.set('sandbox-options', encodeOptions(options));
    const longCommand = renderLongCommand(command);
    if (longCommand !== undefined) texts.set('command', longCommand);
  }
  using attempt = Directory.open(launch.directory);
  await Promise.all([
    // Only this process and the attempt's group can read these files.
    ...[...texts].map(([file, text]) => attempt.writeFile(file, text, 0o640)),
    ...(launch.links ? [attempt.writeFile('hosts', renderHosts(launch.links), 0o644)] : []),
  ]);
}

/**
 * Encodes options for `bwrap --args`. Rejects NUL bytes, with which an image's config could inject
 * options.
 */
function encodeOptions(options: readonly string[]): string {
  const invalid = options.find((option) => option.includes('\0'));
  if (invalid === undefined) return options.map((option) => `${option}\0`).join('');
  throw new MusterError('INVALID_ARGUMENT', 'a sandbox option cannot contain a NUL byte', {
    details: JSON.stringify(invalid.slice(0, 200)),
  });
}

function executed({ command, terminal }: Launch, ofImage = command): readonly string[] {
  return terminal ? terminalPlaceholder(ofImage) : ofImage;
}

/**
 * Returns the attempt's devices as pairs of source and sandbox path. GPU devices are often
 * restricted to a group that attempts are not in, so an attempt with its own uid gets private
 * device nodes for them.
 */
async function openDevices(
  { host, launch, record }: DirectorySettings,
  visibleDirectory: string,
): Promise<readonly (readonly [string, string])[]> {
  const { mknod } = host.programs;
  using attempt = Directory.open(launch.directory);
  const uid = host.uidBase === undefined ? undefined : attempt.stat()?.gid;
  const opened = (launch.devices ?? []).map(async (path): Promise<[string, string]> => {
    const found = statDevice(path);
    const isOpen = found === undefined || (found.mode & 0o006) === 0o006;
    if (
      isOpen ||
      !found.isCharacterDevice() ||
      !mknod ||
      !uid ||
      !isSandboxed(record.isolationLevel)
    )
      return [path, path];
    const name = `device-${basename(path)}`;
    const own = join(launch.directory, name);
    try {
      const { major, minor } = deviceNumbers(found.rdev);
      await runProgram(mknod, ['-m', '600', own, 'c', String(major), String(minor)]);
      await attempt.chown(name, uid, uid);
      return [join(visibleDirectory, name), path];
    } catch {
      // mknod may be forbidden in a container. Access then depends on the device's group.
      return [path, path];
    }
  });
  return await Promise.all(opened);
}

/** Returns the metadata of a host device, or undefined if it does not exist. */
export function statDevice(path: string): Stats | undefined {
  using parent = Directory.find(dirname(path));
  return parent?.stat(basename(path));
}

/** Returns the mounts with the paths at which the runner sees their sources. */
function visibleBinds({ host, binds }: DirectorySettings): readonly BindMount[] {
  const { attemptsDirectory, visibleDirectory } = host;
  return binds.map((bind) =>
    bind.source.startsWith(`${attemptsDirectory}/`)
      ? { ...bind, source: visibleDirectory + bind.source.slice(attemptsDirectory.length) }
      : bind,
  );
}

/** Returns additional directories to expose in the sandbox, keyed by sandbox path. */
function shownDirectories({ secretsFolder }: LaunchRecord): Readonly<Record<string, string>> {
  if (secretsFolder === undefined) return {};
  return { [secretsMountPath]: join(secretsFolder, secretFiles.files) };
}

/** The content of the sandbox's /etc/hosts. */
export function renderHosts(links: NonNullable<Launch['links']>): string {
  const hosts = hostsOf(links).map(([name, address]) => `${address} ${name} ${name}.local\n`);
  return `127.0.0.1 localhost\n::1 localhost\n${hosts.join('')}`;
}

/**
 * Returns the chain of wrappers that execute an unsandboxed command:
 * - `setsid`, to create a session, unless the runner kills all processes of the uid anyway.
 * - `setpriv --pdeathsig`, so that the kernel kills a leased attempt if its runner dies.
 * - `env`, for variables that the shell would not set as requested.
 */
export function wrappersOf({ uidBase, programs }: ExecHost, launch: Launch): string[][] {
  const { setsid, setpriv, env = 'env' } = programs;
  const special = Object.entries(launch.env).filter(([name]) => shellVariable.test(name));
  const wrappers: string[][] = [];
  if (isSandboxed(launch.isolationLevel)) return wrappers;
  if (uidBase === undefined && setsid) wrappers.push([setsid, '--']);
  if (launch.leased && setpriv) wrappers.push([setpriv, '--pdeathsig', 'KILL', '--']);
  if (special.length > 0) wrappers.push([env, ...special.map((entry) => entry.join('='))]);
  return wrappers;
}
