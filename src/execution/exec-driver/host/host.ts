/** Inspects the host for the exec driver, and installs the files that runners and sandboxes need. */

import { chmod, mkdir, readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { release } from 'node:os';
import { dirname, join } from 'node:path';
import type { Limitation } from '../../../domain/runtimes/limitation.ts';
import { MusterError } from '../../../lib/errors.ts';
import { groupsOption } from '../../../lib/linux/credentials.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { findPrivateDirectory } from '../../../lib/system/private-directory.ts';
import { readBootId } from '../../../lib/system/process-table.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { ImageStore } from '../../images/image-store.ts';
import { recordedEtcMounts } from '../../mounts/etc-mounts.ts';
import { makeEmptyNetwork } from '../../network/isolated-network.ts';
import { egress } from '../../network/model.ts';
import { projectResolver } from '../../network/projects/model/topology.ts';
import itemRunnerScript from '../../runtimes/bubblewrap/item-runner.sh' with { type: 'text' };
import { PackagedEtc } from '../../runtimes/bubblewrap/packaged-etc.ts';
import { createEtc, etcUpdater } from '../../runtimes/bubblewrap/sandbox-etc.ts';
import { isSeccompArchitecture, seccompFilter } from '../../runtimes/bubblewrap/seccomp.ts';
import {
  findPackageDirectories,
  findSystemDirectories,
  findSystemView,
  type SystemView,
} from '../../runtimes/bubblewrap/system-view.ts';
import { findOciRuntime } from '../../runtimes/runc/support.ts';
import { volumesDirectory } from '../../volumes/volumes.ts';
import { CpuPins, usableCpus } from '../launch/cpu-pins.ts';
import { renderUlimits } from '../launch/launch-script.ts';
import runnerScript from '../runner/runner.sh' with { type: 'text' };
import { findDaemonCgroups } from './daemon-cgroups.ts';
import { type ExecHost, type Programs, programNames, type SandboxHost } from './host-types.ts';
import { findPrograms } from './programs.ts';
import { UidRanges } from './uid-range.ts';

/**
 * The driver's own directory. It is inside the attempts directory so that runners can access it.
 */
export const driverDirectoryName = '.exec';

/** The seccomp filter for commands that enter a sandbox, relative to the attempts directory. */
export const enterFilterFile = `${driverDirectoryName}/seccomp-enter`;
/** The filter for a sandbox that may create user namespaces, and for the commands that enter it. */
export const namespacesFilterFile = `${driverDirectoryName}/seccomp-namespaces`;

/** The item runner of shared sandboxes, relative to the attempts directory. */
export const itemRunnerFiles = {
  shell: `${driverDirectoryName}/item-shell`,
  script: `${driverDirectoryName}/item-runner.sh`,
} as const;

/** The image store, relative to the attempts directory. */
export const imagesDirectory = `${driverDirectoryName}/images`;

/**
 * Where the attempts directory is mounted for runners if other users cannot traverse one of its
 * parents.
 */
const mountPoint = '/run/muster-attempts';

export interface HostSettings {
  /** An absolute path. */
  readonly attemptsDirectory: string;
  readonly uidBase: number | undefined;
  readonly hiddenDirectories: readonly string[];
  isLent(): boolean;
  readonly optDirectories?: readonly string[] | undefined;
  readonly etcEntries?: readonly string[] | undefined;
  readonly hasRankFirewall?: boolean | undefined;
  readonly allowsUserNamespaces?: boolean | undefined;
  /** Directories to search for programs. Undefined: the standard locations. */
  readonly programDirectories: readonly string[] | undefined;
  /** False to run images in the sandbox even if the machine has an OCI runtime. */
  readonly usesOciRuntime: boolean;
  readonly clock: Clock;
}

/**
 * Inspects the host and installs the driver's files.
 *
 * @throws UNAVAILABLE if attempts cannot run at all, for example because there is no shell
 */
export async function prepareHost(settings: HostSettings): Promise<ExecHost> {
  const { attemptsDirectory } = settings;
  const isRoot = process.getuid?.() === 0;
  const programs = findPrograms(settings.programDirectories);
  const sh = required(programs.sh, 'sh', 'install a POSIX shell');
  await makeDirectory(attemptsDirectory);
  const driverDirectory = join(attemptsDirectory, driverDirectoryName);
  await makeDirectory(driverDirectory);
  await replaceFile(join(driverDirectory, 'runner.sh'), runnerScript);
  const common = {
    attemptsDirectory,
    bootId: await readBootId(),
    programs,
    hasRankFirewall: isRoot && settings.hasRankFirewall === true,
    cpuPins: new CpuPins(programs.taskset === undefined ? [] : usableCpus()),
    cgroups: await findDaemonCgroups(attemptsDirectory, settings.clock),
    confinement: {
      systemDirectories: await findSystemDirectories(settings.optDirectories),
      hiddenDirectories: [...settings.hiddenDirectories, attemptsDirectory],
    },
  };
  if (!isRoot) {
    const runnerCommand = () => [sh, `${driverDirectoryName}/runner.sh`, ''] as const;
    return {
      ...common,
      visibleDirectory: attemptsDirectory,
      mountAttemptsPrefix: [],
      uids: undefined,
      runnerCommand,
      ...(await findRuntimes(settings, { programs, visibleDirectory: attemptsDirectory })),
    };
  }
  const isClosed = findPrivateDirectory(dirname(await realpath(attemptsDirectory))) !== undefined;
  const visibleDirectory = isClosed ? mountPoint : attemptsDirectory;
  if (isClosed) await makeDirectory(mountPoint);
  const ownBase = settings.uidBase;
  const uids = await UidRanges.open({ attemptsDirectory, driverDirectory, ownBase });
  const mountAttemptsPrefix = isClosed
    ? mountAttemptsCommand({ programs, sh, attemptsDirectory })
    : [];
  const runnerCommand = uidRunnerCommand({ programs, sh, mountAttemptsPrefix, uids });
  return {
    ...common,
    visibleDirectory,
    mountAttemptsPrefix,
    uids,
    runnerCommand,
    ...(await findRuntimes(settings, { programs, visibleDirectory, uids })),
  };
}

/** Adds newly installed programs to the host, with their runtimes. Returns false if none is new. */
export async function addNewPrograms(host: ExecHost, settings: HostSettings): Promise<boolean> {
  const programs = findPrograms(settings.programDirectories);
  if (!programNames.some((name) => programs[name] && !host.programs[name])) return false;
  Object.assign(host, { programs }, await findRuntimes(settings, { ...host, programs }));
  return true;
}

/** Keeps the parts that the host already has, because attempts may be using them. */
async function findRuntimes(
  settings: HostSettings,
  host: Pick<ExecHost, 'programs' | 'visibleDirectory'> & Partial<ExecHost>,
): Promise<Pick<ExecHost, 'sandbox' | 'oci' | 'images' | 'limitations'>> {
  const { attemptsDirectory, usesOciRuntime, clock } = settings;
  const { sandbox, limitations = [] } = host.sandbox
    ? host
    : await prepareSandbox(settings, host.programs, host.visibleDirectory);
  const directory = join(attemptsDirectory, driverDirectoryName);
  const uid = await host.uids?.firstUidOf('sandbox');
  const found = usesOciRuntime
    ? (host.oci ?? (await findOciRuntime(host.programs, directory, uid)))
    : 'the OCI runtime is disabled';
  const oci = typeof found === 'string' ? undefined : found;
  const images =
    (oci === host.oci ? host.images : undefined) ??
    new ImageStore(join(attemptsDirectory, imagesDirectory), clock, oci ? 'container' : 'sandbox');
  const others = limitations.filter(({ topic }) => topic !== 'images');
  return {
    sandbox,
    oci,
    images,
    limitations:
      typeof found === 'string' ? [...others, { topic: 'images', reason: found }] : others,
  };
}

function required(program: string | undefined, name: string, suggestion: string): string {
  if (program !== undefined) return program;
  throw new MusterError('UNAVAILABLE', `tasks cannot run here: ${name} is not installed`, {
    suggestion,
  });
}

/** Creates a directory that other users can traverse but not list. */
async function makeDirectory(path: string): Promise<void> {
  await mkdir(path, { recursive: true });
  await chmod(path, 0o711);
}

/** Replaces a file with a new inode, so that running processes keep the old content. */
async function replaceFile(
  path: string,
  content: string | Uint8Array,
  mode = 0o644,
): Promise<void> {
  await rm(path, { force: true });
  await writeFile(path, content, { mode });
}

type RunnerSettings = Pick<ExecHost, 'programs' | 'attemptsDirectory'> & { readonly sh: string };

/**
 * A command prefix that creates a mount namespace in which other users can access the attempts
 * directory.
 */
function mountAttemptsCommand({
  programs,
  sh,
  attemptsDirectory,
}: RunnerSettings): readonly string[] {
  const unshare = required(programs.unshare, 'unshare', 'apt install util-linux');
  const enter = 'mount --bind "$1" "$2" && cd "$2" && shift 2 && exec "$@"';
  return [unshare, '--mount', '--', sh, '-c', enter, 'sh', attemptsDirectory, mountPoint];
}

/**
 * Builds the command that starts a runner under its own uid, with access to the attempts directory.
 */
function uidRunnerCommand({
  programs,
  sh,
  mountAttemptsPrefix,
  uids,
}: Omit<RunnerSettings, 'attemptsDirectory'> & {
  readonly mountAttemptsPrefix: readonly string[];
  readonly uids: UidRanges;
}): ExecHost['runnerCommand'] {
  const setpriv = required(programs.setpriv, 'setpriv', 'apt install util-linux');
  return (id) => {
    const uid = String(id);
    const ids = ['--reuid', uid, '--regid', uid, groupsOption(uids.spareGroupsOf(id ?? 0))];
    // A container would inherit the flag. Its setuid programs gain only the ids of its user namespace.
    if (!uids.isForContainers(id ?? 0)) ids.push('--no-new-privs');
    const runner = [sh, `${driverDirectoryName}/runner.sh`, uid];
    const [program, ...others] = [...mountAttemptsPrefix, setpriv];
    return [program, ...others, ...ids, '--', ...runner];
  };
}

async function prepareSandbox(
  settings: HostSettings,
  programs: Programs,
  visibleDirectory: string,
): Promise<{ sandbox: SandboxHost | undefined; limitations: readonly Limitation[] }> {
  const { attemptsDirectory, hiddenDirectories, optDirectories, allowsUserNamespaces } = settings;
  const none = (reason: string) => ({
    sandbox: undefined,
    limitations: [{ topic: 'sandbox', reason } as const],
  });
  const { bwrap } = programs;
  if (bwrap === undefined) {
    return none('bubblewrap is not installed');
  }
  const architecture = process.arch;
  if (!isSeccompArchitecture(architecture)) {
    return none(`there is no system call filter for ${architecture}`);
  }
  const driverDirectory = join(attemptsDirectory, driverDirectoryName);
  const filter = (options: Parameters<typeof seccompFilter>[2]) =>
    seccompFilter(architecture, release(), { forbidSetuid: true, ...options });
  const writeFilters = async (path: string, allowNamespaces: boolean) => {
    await replaceFile(path, filter({ allowNamespaces }));
    await replaceFile(`${path}-setgid`, filter({ allowNamespaces, allowSetgid: true }));
  };
  await replaceFile(join(attemptsDirectory, enterFilterFile), filter({ allowSetns: true }));
  await writeFilters(join(driverDirectory, 'seccomp'), false);
  if (allowsUserNamespaces) await writeFilters(join(attemptsDirectory, namespacesFilterFile), true);
  await replaceFile(join(driverDirectory, 'resolv.conf'), `nameserver ${egress.resolver}\n`);
  await replaceFile(
    join(driverDirectory, 'project-resolv.conf'),
    `nameserver ${projectResolver}\n`,
  );
  await replaceFile(join(attemptsDirectory, itemRunnerFiles.script), itemRunnerScript);
  // The kernel lets no process trace a program that it cannot read. Without the copy, the self-test turns
  // sharing off.
  await readFile(programs.sh ?? '')
    .then((shell) => replaceFile(join(attemptsDirectory, itemRunnerFiles.shell), shell, 0o111))
    .catch(() => undefined);
  const visibleDriverDirectory = join(visibleDirectory, driverDirectoryName);
  const view = await findSystemView(join(visibleDriverDirectory, 'etc'), optDirectories);
  // The data directory may itself be one of the listed directories.
  const directories = view.directories.filter((path) => !hiddenDirectories.includes(path));
  const processCountWrapper = await findProcessCountWrapper(programs);
  const supportsTmpfsSize = await runProgram(bwrap, ['--help']).then(
    (help) => help.includes('--size '),
    () => false,
  );
  const isUncounted = processCountWrapper === undefined && process.getuid?.() !== 0;
  return {
    sandbox: {
      bwrap,
      system: { ...view, directories },
      refreshView: viewRefresher(join(driverDirectory, 'etc'), { ...view, directories }, settings),
      login: {
        namespacesFilterFile: allowsUserNamespaces
          ? join(visibleDirectory, namespacesFilterFile)
          : undefined,
      },
      seccompFile: join(visibleDriverDirectory, 'seccomp'),
      resolverFile: join(visibleDriverDirectory, 'resolv.conf'),
      projectResolverFile: join(visibleDriverDirectory, 'project-resolv.conf'),
      hiddenDirectories: [...hiddenDirectories, attemptsDirectory],
      hasEmptyNetworks: await canMakeNetworks(programs),
      processCountWrapper,
      supportsTmpfsSize,
    },
    limitations: [
      ...(isUncounted ? [noProcessLimitNote] : []),
      ...(supportsTmpfsSize ? [] : ['before bubblewrap 0.7, /dev/shm may take half of the memory']),
    ].map((reason) => ({ topic: 'limits', reason })),
  };
}

/** Checking /etc for changes takes several milliseconds, so launches within this time share the result. */
const viewAgeMsMax = 2000;

/** @param system Its `etcDirectory` is as runners see it. */
function viewRefresher(
  etcDirectory: string,
  system: SystemView,
  settings: HostSettings,
): SandboxHost['refreshView'] {
  const { clock, hiddenDirectories, etcEntries: listed } = settings;
  const refresherOf = (suffix: string, packaged?: PackagedEtc) => {
    const updateEtc = etcUpdater(etcDirectory + suffix, clock);
    const refresh = () => {
      const isRoot = process.getuid?.() === 0;
      const workloadDirectories = recordedEtcMounts(
        join(settings.attemptsDirectory, volumesDirectory),
      );
      packaged?.refresh();
      const isLent = settings.isLent();
      const rules = { isRoot, isLent, packaged, listed, hiddenDirectories, workloadDirectories };
      updateEtc(rules);
      const view = {
        system: { ...system, etcDirectory: system.etcDirectory + suffix },
        packageDirectories: findPackageDirectories(),
      };
      return { view, atMs: clock.now() };
    };
    createEtc(etcDirectory + suffix);
    let last = refresh();
    return () => {
      if (clock.now() - last.atMs > viewAgeMsMax) last = refresh();
      return last.view;
    };
  };
  const whole = refresherOf('');
  let common: typeof whole | undefined;
  return (hidesLocalEtc) =>
    hidesLocalEtc ? (common ??= refresherOf('-common', new PackagedEtc()))() : whole();
}

const noProcessLimitNote =
  'without Linux 5.14 and util-linux 2.36, sandboxes have no process limit unless the task sets one';

/**
 * Tests for per-namespace process counts. Since Linux 5.14 each user namespace has its own
 * RLIMIT_NPROC count, which includes nested namespaces. With a limit of 2, the test shell can fork
 * only if the daemon and its threads are not counted.
 */
async function findProcessCountWrapper({
  unshare,
  sh,
}: Programs): Promise<readonly string[] | undefined> {
  if (process.getuid?.() === 0 || !unshare || !sh) return undefined;
  const counted = [unshare, '--user', '--map-current-user', '--', sh, '-c'] as const;
  const [program, ...options] = counted;
  const script = [...renderUlimits({ processes: 2 }), '(exit 7)', '[ $? = 7 ]'].join('\n');
  return runProgram(program, [...options, script], { timeoutMs: 5000 }).then(
    () => counted,
    () => undefined,
  );
}

async function canMakeNetworks(programs: Programs): Promise<boolean> {
  if (process.getuid?.() !== 0) return false;
  return makeEmptyNetwork(programs).then(
    (network) => {
      network.release();
      return true;
    },
    () => false,
  );
}
