/** Builds the bubblewrap command of an attempt, and recognises the errors with which it fails to start. */

import { hostname } from 'node:os';
import { basename, join } from 'node:path';
import { clusterCaPath } from '../../../domain/tasks/mount-points.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { deviceNumbers } from '../../exec-driver/host/device-numbers.ts';
import type { ExecHost, SandboxHost } from '../../exec-driver/host/host-types.ts';
import { renderLongCommand, sandboxFds } from '../../exec-driver/launch/launch-script.ts';
import { commandEnvironment, statDevice } from '../../exec-driver/launch/prepare-directory.ts';
import { secretFiles, secretsMountPath } from '../../exec-driver/launch/secret-files.ts';
import { execError, readError } from '../../exec-driver/launch/start-errors.ts';
import { terminalPlaceholder } from '../../exec-driver/launch/terminal-placeholder.ts';
import { gpuDirectory, gpuVariables } from '../../gpu/model.ts';
import { renderHosts } from '../../model/hosts-file.ts';
import { hostEntriesOf, readNodeFile } from '../../network/host-names.ts';
import type { Launch } from '../../ports.ts';
import type { Exited, Invocation, Place } from '../runtime.ts';
import { bubblewrapArguments, commandRan, type SandboxSettings } from './bubblewrap.ts';
import { loginFiles, loginOptions, namespacesOf, sandboxVariables } from './login.ts';
import { programOptions } from './own-program.ts';
import type { PreparedImage } from './prepare-image.ts';
import { sandboxUid, sandboxUser } from './system-view.ts';

/** What a sandbox contains besides the attempt's own directories. */
export interface SandboxContents {
  /** Undefined: the host's system directories. */
  readonly image?: PreparedImage | undefined;
  readonly binds: SandboxSettings['binds'];
  readonly itemRunner?: SandboxSettings['itemRunner'];
  /** The ids in a sandbox without an image. Undefined: `sandboxUid`. */
  readonly user?: { readonly uid: number; readonly gid: number };
}

export async function invokeSandbox(
  host: ExecHost,
  { runner, group, visibleDirectory, secretsDirectory, workSource }: Place,
  launch: Launch,
  { image, binds, user, itemRunner }: SandboxContents,
): Promise<Omit<Invocation, 'record'>> {
  const { sandbox } = host;
  if (!sandbox) throw new MusterError('UNSATISFIABLE', 'this node has no sandbox');
  const work = launch.workdir ?? image?.directory ?? '/work';
  const ownEnv = commandEnvironment(launch, {
    user: image?.user.name ?? sandboxUser,
    home: image?.home ?? '/work',
    temporary: '/tmp',
    work,
    imageEnv: image?.env,
  });
  const env = {
    ...ownEnv,
    ...gpuVariables(launch.gpuBinds, ownEnv),
    ...sandboxVariables(sandbox.login, launch),
  };
  // The image is read-only, and has no mount points at the files' usual paths.
  const gpuBinds = (launch.gpuBinds ?? [])
    .filter(({ target }) => target.startsWith(gpuDirectory))
    .map((bind) => ({ ...bind, isReadOnly: true }));
  const ownCommand = image?.command ?? launch.command;
  const command = launch.terminal ? terminalPlaceholder(ownCommand) : ownCommand;
  const hasLimits = (launch.memoryBytes ?? launch.cpus ?? launch.pids) !== undefined;
  const login = loginOf(sandbox, launch, visibleDirectory, user);
  const network = networkFilesOf(sandbox, launch, visibleDirectory, image !== undefined);
  const options = bubblewrapArguments({
    ...sandbox.refreshView(launch.hidesLocalEtc === true),
    extraOptions: [...login.options, ...(launch.hasProgram ? programOptions() : [])],
    hostname: launch.peers?.hostname,
    image,
    user,
    workDirectory: workSource ?? join(visibleDirectory, 'work'),
    temporaryDirectory: join(visibleDirectory, 'tmp'),
    groupDirectory: hasLimits ? group?.exposedDirectory : undefined,
    env,
    isHostNetwork: launch.network === 'host',
    networkFiles: network.mounts,
    newNetwork: launch.network === 'none' && runner.network === 'host',
    devices: await openDevices(host, launch, visibleDirectory),
    readOnlyMounts: shownDirectories(secretsDirectory),
    binds: visibleBinds(host, [...gpuBinds, ...binds]),
    supportsTmpfsSize: sandbox.supportsTmpfsSize,
    memoryBytes: launch.memoryBytes,
    itemRunner,
    workdir: work,
    hiddenDirectories: sandbox.hiddenDirectories,
    seccompFd: sandboxFds.seccomp,
    statusFd: sandboxFds.status,
  });
  const longCommand = renderLongCommand(command);
  return {
    command,
    env,
    wrapper: [],
    sandbox: login.sandbox,
    files: {
      ...login.files,
      ...network.files,
      'sandbox-options': encodeOptions(options),
      ...(longCommand !== undefined && { command: longCommand }),
    },
  };
}

/** Returns the files to write to the attempt directory, and `SandboxSettings.networkFiles`. */
function networkFilesOf(
  sandbox: SandboxHost,
  launch: Launch,
  directory: string,
  hasImage: boolean,
) {
  const { network, joinedNetwork, links, peers, cluster } = launch;
  const resolvers = { none: undefined, outbound: sandbox.resolverFile, host: '/etc/resolv.conf' };
  const resolver = joinedNetwork ? sandbox.projectResolverFile : resolvers[network];
  if (!resolver && !links && !peers && !hasImage) return { files: {}, mounts: {} };
  const base = network === 'none' ? undefined : readNodeFile('/etc/hosts');
  return {
    files: {
      hosts: renderHosts(peers?.hostname ?? hostname(), hostEntriesOf(launch), base),
      ...(cluster && { 'ca.pem': cluster.caPem }),
    },
    mounts: {
      '/etc/hosts': join(directory, 'hosts'),
      ...(resolver && { '/etc/resolv.conf': resolver }),
      ...(cluster && { [clusterCaPath]: join(directory, 'ca.pem') }),
    },
  };
}

/** Returns the sandbox for `Launch.login`, with its additional options and files. */
function loginOf(
  sandbox: SandboxHost,
  launch: Launch,
  directory: string,
  user = { uid: sandboxUid, gid: sandboxUid },
) {
  const { login } = launch;
  if (!login) return { sandbox, options: [], files: {} };
  const { namespacesFilterFile = '' } = sandbox.login;
  const hasNamespaces = namespacesOf(sandbox.login, launch) === 'on';
  const seccompFile = hasNamespaces ? namespacesFilterFile : sandbox.seccompFile;
  return {
    sandbox: { ...sandbox, seccompFile },
    options: loginOptions(directory, hasNamespaces),
    files: loginFiles(login, user),
  };
}

/** bwrap fails with a status that the command could also return, so this looks for other evidence. */
export async function sandboxStartProblem(exited: Exited): Promise<string | undefined> {
  const { status, isOutputLost, notes, record } = exited;
  // A shell executes the items of a shared sandbox.
  if (record.sharedSandbox) return await execError(exited);
  if (status !== 1 && !isOutputLost) return await execError(exited);
  if (commandRan(notes)) return undefined;
  const text = await readError(exited);
  // If the command filled the disk, bwrap may have been unable to write the rest of its status.
  return notes !== '' && !text.startsWith('bwrap: ') ? undefined : text;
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

/**
 * Returns the attempt's devices as pairs of source and sandbox path. GPU devices are often
 * restricted to a group that attempts are not in, so an attempt with its own uid gets private
 * device nodes for them.
 */
async function openDevices(
  host: ExecHost,
  launch: Launch,
  visibleDirectory: string,
): Promise<readonly (readonly [string, string])[]> {
  const { mknod } = host.programs;
  using attempt = Directory.open(launch.directory);
  const uid = host.uids && attempt.stat()?.gid;
  const opened = (launch.devices ?? []).map(async (path): Promise<[string, string]> => {
    const found = statDevice(path);
    const isOpen = found === undefined || (found.mode & 0o006) === 0o006;
    if (isOpen || !found.isCharacterDevice() || !mknod || !uid) return [path, path];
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

/** Returns the mounts with the paths at which the runner sees their sources. */
function visibleBinds(host: ExecHost, binds: SandboxSettings['binds']): SandboxSettings['binds'] {
  const { attemptsDirectory, visibleDirectory } = host;
  return binds.map((bind) =>
    bind.source.startsWith(`${attemptsDirectory}/`)
      ? { ...bind, source: visibleDirectory + bind.source.slice(attemptsDirectory.length) }
      : bind,
  );
}

/** Returns additional directories to expose in the sandbox, keyed by sandbox path. */
function shownDirectories(secretsDirectory: string | undefined): Readonly<Record<string, string>> {
  if (secretsDirectory === undefined) return {};
  return { [secretsMountPath]: join(secretsDirectory, secretFiles.files) };
}
