/** Prepares an attempt's OCI container, and returns the command with which its runner starts it. */

import { closeSync, openSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type ImageCheck, imageCheckOf } from '../../../domain/runtimes/image-check.ts';
import { type OciFeature, ociRequirements } from '../../../domain/runtimes/oci-features.ts';
import { MusterError } from '../../../lib/errors.ts';
import { newGroupName } from '../../../lib/linux/cgroup-freezer.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import {
  attemptVariable,
  type ProcessIdentity,
  readProcessStat,
} from '../../../lib/system/process-table.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { attemptName } from '../../exec-driver/attempt.ts';
import type { ExecHost, OciPrograms } from '../../exec-driver/host/host-types.ts';
import { defaultProcessLimit } from '../../exec-driver/host/process-limit.ts';
import { giveWorkTo } from '../../exec-driver/launch/prepare-directory.ts';
import { terminalPlaceholder } from '../../exec-driver/launch/terminal-placeholder.ts';
import { shellQuote } from '../../exec-driver/runner/runner.ts';
import { gpuVariables } from '../../gpu/model.ts';
import { type ContainerUser, containerIdMax, resolveUser } from '../../images/model/accounts.ts';
import { checkDeclaredVolumes } from '../../images/model/declared-volumes.ts';
import {
  commandOf,
  environmentOf,
  type StopSignal,
  stopSignalOf,
} from '../../images/model/documents.ts';
import { writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { defaultWorkdirOf, workdirToKeep } from '../../images/workdir-files.ts';
import { writesToHost } from '../../mounts/bind-mounts.ts';
import { mountWork } from '../../mounts/work-overlay.ts';
import type { Launch } from '../../ports.ts';
import { assertContainerOptions, isPrivileged } from '../engine/launch-options.ts';
import type { Place } from '../runtime.ts';
import { prepareMounts, spareGroupsOf } from './container-mounts.ts';
import { foreignCgroups, hostCapabilities, hostDevices, networkFilesOf } from './host-files.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import {
  createNamespaces,
  createUserNamespace,
  enterNamespaces,
  type Holder,
  startWithMounts,
} from './namespaces.ts';
import launcherScript from './privileged-launcher.sh' with { type: 'text' };
import { restoreReplicaWorkdir } from './replica-workdir.ts';
import {
  containerName,
  joinGroupScript,
  runcCommand,
  stateDirectory,
} from './running-container.ts';
import { encodeRuntimeConfig, runtimeConfig, securityOption } from './runtime-config.ts';
import { initProgramOf, makeOverlayDirectories } from './support.ts';

/** Docker's PATH for an image that sets none. */
const defaultPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const initPath = '/dev/init';
/** The directory with the FIFOs of privileged-launcher.sh. */
const launcherDirectory = 'launcher';

export interface ContainerRequest extends Place {
  readonly host: ExecHost;
  readonly launch: Launch & { readonly image: string };
}

export interface PreparedContainer {
  /** The command that the runner executes. */
  readonly command: readonly string[];
  readonly stopSignal: StopSignal;
  readonly imageCheck: ImageCheck | null;
  /** See `PreparedMounts`. */
  readonly writable: readonly string[];
  readonly layer: string | undefined;
  /** The host id of root in the container. */
  readonly rootId: number;
  /** See `workdirToKeep`. */
  readonly workdir?: string;
  /** The process that runs a privileged container. */
  readonly launcher?: ProcessIdentity;
  /** Dispose of it if the launch fails. Otherwise it ends with the attempt. */
  readonly holder: Holder;
}

export function missingFeature(feature: OciFeature): MusterError {
  return new MusterError('UNSATISFIABLE', 'this node cannot apply the container settings', {
    details: `they need a container engine or ${ociRequirements[feature]}; run muster doctor on the node`,
  });
}

function required<Value>(value: Value | undefined, feature: OciFeature): Value {
  if (value === undefined) throw missingFeature(feature);
  return value;
}

/** Rejects with INVALID_ARGUMENT for an unusable image or setting, or with UNSATISFIABLE. */
export async function prepareContainer(request: ContainerRequest): Promise<PreparedContainer> {
  const { host, launch, runner } = request;
  const { container: options = {}, directory } = launch;
  assertContainerOptions(launch);
  const programs = required(host.oci, 'container');
  const uid = required(request.uid, 'container');
  const hasHostRoot = isPrivileged(launch);
  const image = await host.images.useInContainer(launch.image, directory);
  checkDeclaredVolumes(launch, Object.keys(image.config.config?.Volumes ?? {}));
  const { User: imageUser = '', WorkingDir: imageWorkdir, StopSignal } = image.config.config ?? {};
  const workdir = workdirToKeep(launch, imageWorkdir);
  const user = resolveUser(image.accounts, options.user ?? imageUser, options.group_add);
  if (!hasHostRoot) assertMapped(user);
  if (!['disable', undefined].includes(securityOption(options, 'label')))
    throw new MusterError('UNSATISFIABLE', 'SELinux labels need a container engine');
  const command = commandOf(image.config, launch.command, launch.entrypoint);
  if (command.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the image has no default command', {
      suggestion: 'specify a command: muster run --image IMAGE -- COMMAND',
    });
  }
  // Wait for the runner first. At startup, it kills every process that its uid can signal, which would
  // include the namespace holders.
  await runner.ready;
  const rootId = hasHostRoot ? 0 : await required(host.uids, 'container').rootIdOf(uid);
  await prepareDirectory(request, rootId);
  const mounts = await prepareMounts({ ...request, programs, image, user, uid, rootId });
  const isDurable = await restoreReplicaWorkdir(launch, image, user, rootId, mounts.layer);
  const hostname = options.hostname ?? launch.peers?.hostname ?? launch.key.taskId.slice(-12);
  const networkFiles = networkFilesOf(launch, hostname);
  for (const name of Object.keys(networkFiles)) {
    if (mounts.binds.some(({ target }) => target === `/etc/${name}`)) continue;
    mounts.direct(join(bundleDirectory, name), `/etc/${name}`, options.read_only ?? false);
  }
  if (options.init) mounts.direct(required(initProgramOf(host.programs), 'init'), initPath, true);
  const limitFiles = hasHostRoot ? {} : mountLimits(request, mounts);
  const devices = hostDevices(launch);
  // An unprivileged runc cannot create device files, so it mounts those that root has created.
  for (const [index, { path }] of hasHostRoot ? [] : devices.entries())
    mounts.direct(join(bundleDirectory, 'devices', String(index)), path, false);
  const secretVariables = Object.entries(launch.secrets ?? {}).filter(([name]) => name[0] !== '/');
  const config = runtimeConfig({
    options,
    command: [
      ...(options.init ? [initPath, '--'] : []),
      ...(launch.terminal ? ['/bin/sh', ...terminalPlaceholder(command).slice(1)] : command),
    ],
    env: {
      PATH: defaultPath,
      HOME: user.home,
      HOSTNAME: hostname,
      ...(options.tty && { TERM: 'xterm' }),
      ...environmentOf(image.config),
      ...launch.env,
      ...gpuVariables(launch.gpuBinds, { ...environmentOf(image.config), ...launch.env }),
      ...Object.fromEntries(secretVariables),
      [attemptVariable]: attemptName(launch.key),
    },
    workdir: launch.workdir ?? join('/', imageWorkdir || defaultWorkdirOf(launch)),
    user: { ...user, additionalGids: [...user.additionalGids, ...spareGroupsOf(launch, user)] },
    hostname,
    binds: mounts.binds,
    isInProject: launch.joinedNetwork !== undefined,
    hiddenCgroups: hiddenCgroupsOf(request),
    forbidsSetuid: writesToHost(launch) && !hasHostRoot,
    ...(hasHostRoot && {
      privileged: {
        devices,
        capabilities: hostCapabilities(),
        groupName: newGroupName(attemptName(launch.key)),
        memoryBytes: launch.memoryBytes,
        cpus: launch.cpus,
        pids: launch.pids ?? defaultProcessLimit(),
        fileSizeBytes: launch.fileSizeBytes,
      },
    }),
  });
  const sysctls = Object.entries(options.sysctls ?? {}).filter(([name]) => name.startsWith('net.'));
  const plan = {
    binds: mounts.planned,
    hasRoot: true,
    isDurable,
    isInSeries: launch.series !== undefined,
    files: {
      ...networkFiles,
      ...Object.fromEntries(
        Object.entries(limitFiles).map(([path, text]) => [basename(path), text]),
      ),
      'config.json': encodeRuntimeConfig(config),
    },
    sysctls: Object.fromEntries(sysctls),
    devices: hasHostRoot ? [] : devices.map(({ path }) => path),
  };
  const common = {
    stopSignal: stopSignalOf(options.stop_signal ?? StopSignal),
    imageCheck: imageCheckOf(image.config.config ?? {}),
    writable: mounts.writable,
    layer: mounts.layer,
    rootId,
    ...(workdir && { workdir }),
  };
  const runc = runCommand(request, programs, hasHostRoot);
  if (hasHostRoot) {
    const holder = await startLauncher(request, programs, plan, runc);
    const { pid } = holder;
    const launcher = {
      pid,
      startTicks: readProcessStat(pid)?.startTicks ?? 0,
      bootId: host.bootId,
    };
    return { command: proxyCommand(request, programs), ...common, launcher, holder };
  }
  await raiseHardLimits(request);
  const holder = await createNamespaces(
    programs,
    { uid, rootId, networkPid: runner.pid, plan },
    launch.joinedNetwork?.userNamespace,
  );
  return { command: [...enterNamespaces(programs, holder.pid), ...runc], ...common, holder };
}

/** Shows the container its limits in /sys/fs/cgroup. Returns the files that the bundle needs for that. */
function mountLimits(
  { host, launch, group }: ContainerRequest,
  mounts: Awaited<ReturnType<typeof prepareMounts>>,
) {
  const groupDirectory = group?.exposedDirectory;
  if (groupDirectory !== undefined) mounts.direct(groupDirectory, '/sys/fs/cgroup', true);
  const limitFiles = group ? limitFilesOf(launch, groupDirectory !== undefined) : {};
  if (host.cgroups?.controllers?.includes('memory') === false) delete limitFiles['memory.max'];
  for (const path of Object.keys(limitFiles))
    mounts.direct(join(bundleDirectory, basename(path)), `/sys/fs/cgroup/${path}`, true);
  return limitFiles;
}

/** Replacements for the cgroup's limits, which include an allowance for runc that programs must not use. */
function limitFilesOf({ memoryBytes, pids }: Launch, isV2: boolean): Record<string, string> {
  return {
    ...(memoryBytes && {
      [isV2 ? 'memory.max' : 'memory/memory.limit_in_bytes']: `${memoryBytes}\n`,
    }),
    ...(pids && { [isV2 ? 'pids.max' : 'pids/pids.max']: `${pids}\n` }),
  };
}

/** Undefined if the container has no limit to read, or reads it from `exposedDirectory`. */
function hiddenCgroupsOf({ launch, group }: ContainerRequest): readonly string[] | undefined {
  if (!launch.memoryBytes && !launch.cpus && !launch.pids) return undefined;
  if (isPrivileged(launch)) return [];
  return group && !group.exposedDirectory ? foreignCgroups(group.joinFiles) : undefined;
}

/**
 * Creates the user namespace of a container that will run under `uid`, with a network namespace in it. The
 * container's capabilities, such as NET_RAW, apply only to a network that its user namespace owns.
 */
export async function createContainerNetwork(host: ExecHost, uid: number) {
  const rootId = await required(host.uids, 'container').rootIdOf(uid);
  using opened = new DisposableStack();
  const { pid } = opened.use(
    await createUserNamespace(required(host.oci, 'container'), uid, rootId, ['--net']),
  );
  // Keep a descriptor, because the runner kills the holder when it starts.
  const fd = opened.adopt(openSync(`/proc/${pid}/ns/user`, 'r'), closeSync);
  return Object.assign(opened.move(), { pid, userNamespace: `/proc/${process.pid}/fd/${fd}` });
}

function assertMapped({ uid, additionalGids }: ContainerUser): void {
  const id = [uid, ...additionalGids].find((each) => each > containerIdMax);
  if (id === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `the user or group id ${id} is too high`, {
    details: `without a container engine, ids range from 0 to ${containerIdMax}; set another user with --user`,
  });
}

/** Creates an empty overlay, and makes /work writable for any user of the container. */
async function prepareDirectory({ host, launch }: ContainerRequest, rootId: number): Promise<void> {
  using attempt = Directory.open(launch.directory);
  await attempt.removeTreeSafely(writableCopiesDirectory);
  await makeOverlayDirectories(attempt, writableCopiesDirectory, rootId);
  await giveWorkTo(attempt, launch.trees ? rootId : 0);
  await attempt.chmod('work', 0o777);
  if (launch.trees) await mountWork(host.attemptsDirectory, launch, rootId);
}

/** Returns the command that runs the container in the foreground, inside its mount namespace. */
function runCommand(
  { host, launch }: ContainerRequest,
  programs: OciPrograms,
  hasHostRoot: boolean,
) {
  const command = [
    ...[...runcCommand(programs, hasHostRoot), 'run', '--bundle', bundleDirectory],
    ...['--pid-file', join(bundleDirectory, 'attempt', 'pid'), containerName],
  ];
  if (!launch.container?.tty) return command;
  // With a terminal, runc needs one of its own to copy the container's output to, so run it under
  // script(1). Its input is a FIFO that never ends, because EOF would end a shell in the container.
  const input = join(bundleDirectory, 'input');
  const script = `${shellQuote(programs.mkfifo)} ${input} && SHELL=$0 exec "$@" <>${input}`;
  const inner = `exec ${command.map(shellQuote).join(' ')}`;
  return [
    programs.sh,
    '-c',
    script,
    programs.sh,
    required(host.programs.script, 'tty'),
    '-qefc',
    inner,
    '/dev/null',
  ];
}

async function startLauncher(
  { launch, runner, group, uid = 0 }: ContainerRequest,
  programs: OciPrograms,
  plan: Parameters<typeof startWithMounts>[1]['plan'],
  runc: readonly string[],
): Promise<Holder> {
  using attempt = Directory.open(launch.directory);
  await attempt.removeTreeSafely(launcherDirectory);
  await attempt.makeDirectory(launcherDirectory, 0o755);
  await attempt.chmod(launcherDirectory, 0o755);
  for (const name of ['request', 'reply'].map((fifo) => join(launcherDirectory, fifo))) {
    await runProgram(programs.mkfifo, ['-m', '600', join(launch.directory, name)]);
    await attempt.chown(name, uid, uid);
  }
  return await startWithMounts(programs, { networkPid: runner.pid, plan }, [
    ...[programs.sh, '-c', launcherScript, 'sh', join(launch.directory, launcherDirectory)],
    ...[programs.runc, stateDirectory, joinGroupScript(group?.joinFiles ?? []), ...runc],
  ]);
}

/** The runner's side of privileged-launcher.sh. */
function proxyCommand({ visibleDirectory }: ContainerRequest, { sh }: OciPrograms): string[] {
  // Redirect streams only in subshells, because the launcher opens the standard streams of this
  // process.
  const script =
    'exec 5<"$1/reply" 4<>"$1/request"; (echo $$ >&4); status=$(head -n 1 <&5); exit "${status:-137}"';
  return [sh, '-c', script, 'sh', join(visibleDirectory, launcherDirectory)];
}

/** The names of resource limits in /proc/PID/limits. */
const limitTitles: Readonly<Record<string, string>> = {
  memlock: 'locked memory',
  msgqueue: 'msgqueue size',
  nofile: 'open files',
  nproc: 'processes',
  sigpending: 'pending signals',
  stack: 'stack size',
};

/** Raises the runner's hard limits where `ulimits` exceeds them, which runc has no right to do. */
async function raiseHardLimits({ host, launch, runner }: ContainerRequest): Promise<void> {
  for (const [name, { hard }] of Object.entries(launch.container?.ulimits ?? {})) {
    const limits = readFileSync(`/proc/${runner.pid}/limits`, 'latin1');
    const [, current] =
      new RegExp(`^Max ${limitTitles[name]} +\\w+ +(\\d+)`, 'm').exec(limits) ?? [];
    if (current === undefined || (hard !== -1 && hard <= Number(current))) continue;
    const wanted = hard === -1 ? 'unlimited' : hard;
    const change = ['--pid', String(runner.pid), `--${name}=:${wanted}`];
    await runProgram(host.programs.prlimit ?? 'prlimit', change).catch(() => {
      throw new MusterError(
        'UNSATISFIABLE',
        `this node cannot raise the ulimit ${name} to ${wanted}`,
        {
          details: `its hard limit is ${current}; request less, or raise the limit of the Muster service`,
        },
      );
    });
  }
}
