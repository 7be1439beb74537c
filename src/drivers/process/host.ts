import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import {
  access,
  chmod,
  constants,
  lstat,
  mkdir,
  readdir,
  readFile,
  realpath,
  rm,
  writeFile,
} from 'node:fs/promises';
import { release } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { findCgroupsV1 } from '../../lib/linux/cgroup-v1.ts';
import { findCgroupsV2 } from '../../lib/linux/cgroup-v2.ts';
import type { Cgroups } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { readBootId } from '../../lib/system/process-table.ts';
import { ImageStore } from '../images/image-store.ts';
import { makeEmptyNetwork, wayOutResolver } from '../network/isolated-network.ts';
import { isSeccompArchitecture, seccompFilter } from '../sandbox/seccomp.ts';
import { prepareSystemView, type SystemView } from '../sandbox/system-view.ts';
import { renderUlimits } from './launch-script.ts';
import runnerScript from './runner.sh' with { type: 'text' };

/** The driver's own files, in the folder of all attempts so that runners can reach them. */
export const ownDirectoryName = '.exec';

/** The seccomp filter for commands that enter a sandbox, relative to the folder of all attempts. */
export const enterFilterFile = `${ownDirectoryName}/seccomp-enter`;

/** Root folders for sandboxes. */
export const imagesDirectory = `${ownDirectoryName}/images`;

/** Where runners see the attempts when a folder above them is closed to other users. */
const mountPoint = '/run/muster-attempts';

export interface SandboxHost {
  readonly bwrap: string;
  readonly system: SystemView;
  /** As the runners see it. */
  readonly seccompFile: string;
  /** For who has a network of its own, with a way out: as the runners see it. */
  readonly resolverFile: string;
  readonly hiddenDirectories: readonly string[];
  /** Can runners live in an empty network? Else each sandbox makes one, which takes longer. */
  readonly hasEmptyNetworks: boolean;
  /**
   * Executes a shell script where the processes of the daemon's user are counted anew: with RLIMIT_NPROC set
   * there, that bounds the sandbox alone. Undefined: attempts have uids of their own, or it cannot be.
   */
  readonly countedAnew: readonly string[] | undefined;
  /** Can files in memory be bounded? */
  readonly hasSizes: boolean;
}

/** This machine as the driver uses it. What works of it is for the self-test to show. */
export interface ExecHost {
  readonly attemptsDirectory: string;
  /** The same folder as the runners see it. */
  readonly visibleDirectory: string;
  /** Program and arguments that show it there to another program; empty: everybody sees it. */
  readonly showAttempts: readonly string[];
  /** First uid of the attempts, or undefined when they run as the daemon's user. */
  readonly uidBase: number | undefined;
  /** First slot for runners of this start; `limits.attemptsPerNodeMax` of them. */
  readonly firstSlot: number;
  readonly bootId: string;
  readonly programs: Programs;
  /** Program and arguments that start a runner in a slot. */
  runnerCommand(slot: number): readonly [string, ...string[]];
  readonly cgroups: Cgroups | undefined;
  readonly cpuPins: CpuPins;
  readonly images: ImageStore;
  readonly sandbox: SandboxHost | undefined;
  /** What is missing, and what to do about it. */
  readonly notes: readonly string[];
}

interface HostSettings {
  /** Absolute. */
  readonly attemptsDirectory: string;
  readonly uidBase: number | undefined;
  readonly hiddenDirectories: readonly string[];
  /** Where programs are looked for; undefined: in the usual folders. */
  readonly programDirectories: readonly string[] | undefined;
  readonly clock: Clock;
}

/** The control groups of the daemon with that folder; undefined where it may make none. */
export function groupsOf(attemptsDirectory: string, clock: Clock): Promise<Cgroups | undefined> {
  return findCgroups(`muster-${directoryDigest(attemptsDirectory).toString('hex', 0, 6)}`, clock);
}

/**
 * Looks at the machine and puts the driver's files in place.
 *
 * @throws UNAVAILABLE when attempts cannot run here at all, e.g. without a shell.
 */
export async function prepareHost(settings: HostSettings): Promise<ExecHost> {
  const { attemptsDirectory } = settings;
  const isRoot = process.getuid?.() === 0;
  const programs = await findPrograms(settings.programDirectories);
  const sh = required(programs.sh, 'sh', 'install a POSIX shell');
  await makeDirectory(attemptsDirectory);
  const ownDirectory = join(attemptsDirectory, ownDirectoryName);
  await makeDirectory(ownDirectory);
  await replaceFile(join(ownDirectory, 'runner.sh'), runnerScript);
  const common = {
    attemptsDirectory,
    firstSlot: await nextFirstSlot(join(ownDirectory, 'generation')),
    bootId: await readBootId(),
    programs,
    images: new ImageStore(join(attemptsDirectory, imagesDirectory), settings.clock),
    cpuPins: new CpuPins(programs.taskset === undefined ? [] : usableCpus()),
    cgroups: await groupsOf(attemptsDirectory, settings.clock),
  };
  if (!isRoot) {
    const { sandbox, notes } = await prepareSandbox(settings, programs, attemptsDirectory);
    const runnerCommand = () => [sh, `${ownDirectoryName}/runner.sh`, ''] as const;
    return {
      ...common,
      visibleDirectory: attemptsDirectory,
      showAttempts: [],
      uidBase: undefined,
      runnerCommand,
      sandbox,
      notes,
    };
  }
  const isClosed = await hasClosedParent(await realpath(attemptsDirectory));
  const visibleDirectory = isClosed ? mountPoint : attemptsDirectory;
  if (isClosed) await makeDirectory(mountPoint);
  const uidBase = settings.uidBase ?? (await claimUidRange(attemptsDirectory));
  const showAttempts = isClosed ? wayToAttempts({ programs, sh, attemptsDirectory }) : [];
  const runnerCommand = uidRunnerCommand({ programs, sh, uidBase, showAttempts });
  const { sandbox, notes } = await prepareSandbox(settings, programs, visibleDirectory);
  return { ...common, visibleDirectory, showAttempts, uidBase, runnerCommand, sandbox, notes };
}

function required(program: string | undefined, name: string, suggestion: string): string {
  if (program !== undefined) return program;
  throw new MusterError('UNAVAILABLE', `tasks cannot run here: ${name} is not installed`, {
    suggestion,
  });
}

/** Other users may go through it and see nothing, whatever the daemon's umask. */
async function makeDirectory(path: string): Promise<void> {
  await mkdir(path, { recursive: true });
  await chmod(path, 0o711);
}

/** A new file under an old name: what runs the old one keeps it. */
async function replaceFile(path: string, content: string | Uint8Array): Promise<void> {
  await rm(path, { force: true });
  await writeFile(path, content);
  await chmod(path, 0o644);
}

/** Is there a folder on the way to this one that other users may not enter? */
async function hasClosedParent(directory: string): Promise<boolean> {
  for (let path = dirname(directory); ; path = dirname(path)) {
    const { mode } = await lstat(path);
    if ((mode & 0o001) === 0) return true;
    if (path === dirname(path)) return false;
  }
}

type RunnerSettings = Pick<ExecHost, 'programs' | 'attemptsDirectory'> & { readonly sh: string };

/** A mount namespace in which other users see the attempts, too. */
function wayToAttempts({ programs, sh, attemptsDirectory }: RunnerSettings): readonly string[] {
  const unshare = required(programs.unshare, 'unshare', 'apt install util-linux');
  const enter = 'mount --bind "$1" "$2" && cd "$2" && shift 2 && exec "$@"';
  return [unshare, '--mount', '--', sh, '-c', enter, 'sh', attemptsDirectory, mountPoint];
}

/** Starts a runner as its own uid, where it sees the attempts. */
function uidRunnerCommand({
  programs,
  sh,
  uidBase,
  showAttempts,
}: Omit<RunnerSettings, 'attemptsDirectory'> & {
  readonly uidBase: number;
  readonly showAttempts: readonly string[];
}): ExecHost['runnerCommand'] {
  const setpriv = required(programs.setpriv, 'setpriv', 'apt install util-linux');
  return (slot) => {
    const uid = String(uidBase + slot);
    const ids = ['--reuid', uid, '--regid', uid, '--clear-groups', '--no-new-privs'];
    const runner = [sh, `${ownDirectoryName}/runner.sh`, uid];
    const [program, ...others] = [...showAttempts, setpriv];
    return [program, ...others, ...ids, '--', ...runner];
  };
}

async function prepareSandbox(
  { attemptsDirectory, hiddenDirectories }: HostSettings,
  programs: Programs,
  visibleDirectory: string,
): Promise<{ sandbox: SandboxHost | undefined; notes: string[] }> {
  const none = (note: string) => ({ sandbox: undefined, notes: [note] });
  const { bwrap } = programs;
  if (bwrap === undefined) {
    return none('sandbox: bubblewrap is not installed; apt install bubblewrap');
  }
  if (!isSeccompArchitecture(process.arch)) {
    return none(`sandbox: there is no system call filter for ${process.arch}`);
  }
  const ownDirectory = join(attemptsDirectory, ownDirectoryName);
  await replaceFile(join(ownDirectory, 'seccomp'), seccompFilter(process.arch, release()));
  const enterFilter = seccompFilter(process.arch, release(), { allowSetns: true });
  await replaceFile(join(attemptsDirectory, enterFilterFile), enterFilter);
  await replaceFile(join(ownDirectory, 'resolv.conf'), `nameserver ${wayOutResolver}\n`);
  const system = await prepareSystemView(join(ownDirectory, 'etc'));
  const visibleOwn = join(visibleDirectory, ownDirectoryName);
  const countedAnew = await findCountedAnew(programs);
  const hasSizes = await run(bwrap, ['--help']).then(
    ({ stdout }) => stdout.includes('--size '),
    () => false,
  );
  const isUncounted = countedAnew === undefined && process.getuid?.() !== 0;
  return {
    sandbox: {
      bwrap,
      system: { ...system, etcDirectory: join(visibleOwn, 'etc') },
      seccompFile: join(visibleOwn, 'seccomp'),
      resolverFile: join(visibleOwn, 'resolv.conf'),
      hiddenDirectories: [...hiddenDirectories, attemptsDirectory],
      hasEmptyNetworks: await canMakeNetworks(programs),
      countedAnew,
      hasSizes,
    },
    notes: [
      ...(isUncounted ? [`limits: ${uncounted}`] : []),
      ...(hasSizes ? [] : ['limits: before bubblewrap 0.7, /dev/shm may take half of the memory']),
    ],
  };
}

const run = promisify(execFile);
const uncounted =
  'before Linux 5.14 and util-linux 2.36, a sandbox has as many processes as it likes unless its task says less';

/**
 * Since Linux 5.14 each user namespace has its own count for RLIMIT_NPROC, also of namespaces made inside.
 * With room for two, a shell there can fork only if this daemon and its threads do not count.
 */
async function findCountedAnew({ unshare, sh }: Programs): Promise<readonly string[] | undefined> {
  if (process.getuid?.() === 0 || !unshare || !sh) return undefined;
  const counted = [unshare, '--user', '--map-current-user', '--', sh, '-c'] as const;
  const [program, ...options] = counted;
  const script = [...renderUlimits({ processes: 2 }), '(exit 7)', '[ $? = 7 ]'].join('\n');
  return run(program, [...options, script], { timeout: 5000 }).then(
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

/**
 * The control groups that this daemon may make: version 2 where it has the controllers, else
 * version 1, else none (undefined). That they work is for a self-test to show.
 *
 * @param name of this daemon's folder, unique on the machine.
 */
export async function findCgroups(name: string, clock: Clock): Promise<Cgroups | undefined> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '');
  const [mounts, membership] = await Promise.all([
    read('/proc/self/mounts'),
    read('/proc/self/cgroup'),
  ]);
  return (
    (await findCgroupsV2(mounts, membership, name, clock)) ??
    (await findCgroupsV1(mounts, membership, name, clock))
  );
}

/**
 * Which processors attempts run on that have reserved whole ones. Programs start as many threads as they
 * may use processors, and a limit of time alone does not tell them.
 */
export class CpuPins {
  readonly #usable: readonly number[];
  readonly #taken = new Map<string, readonly number[]>();

  constructor(usable: readonly number[]) {
    this.#usable = usable;
  }

  /** Those that fewest others have. Undefined: not whole ones, or no fewer than there are. */
  take(attempt: string, cpus: number | undefined): readonly number[] | undefined {
    if (cpus === undefined || !Number.isInteger(cpus) || cpus >= this.#usable.length) {
      return undefined;
    }
    const counts = new Map(this.#usable.map((id) => [id, 0]));
    for (const id of [...this.#taken.values()].flat()) counts.set(id, (counts.get(id) ?? 0) + 1);
    const countOf = (id: number) => counts.get(id) ?? 0;
    const ids = this.#usable
      .toSorted((a, b) => countOf(a) - countOf(b))
      .slice(0, cpus)
      .toSorted((a, b) => a - b);
    this.keep(attempt, ids);
    return ids;
  }

  /** An attempt of an earlier daemon has these. */
  keep(attempt: string, ids: readonly number[]): void {
    this.#taken.set(attempt, ids);
  }

  release(attempt: string): void {
    this.#taken.delete(attempt);
  }
}

/** The processors that this process may use; none where the system does not tell. */
function usableCpus(): readonly number[] {
  try {
    const status = readFileSync('/proc/self/status', 'latin1');
    return parseCpuList(/^Cpus_allowed_list:\s*(\S+)$/m.exec(status)?.[1] ?? '');
  } catch {
    return [];
  }
}

/** `0-2,5` → 0, 1, 2, 5. */
export function parseCpuList(list: string): readonly number[] {
  return list.split(',').flatMap((range) => {
    const [first = Number.NaN, last = first] = range
      .split('-')
      .map((id) => Number.parseInt(id, 10));
    return Array.from({ length: last - first + 1 || 0 }, (_, index) => first + index);
  });
}

/** First uid that Muster may use for attempts. Above what systemd and container engines hand out. */
const firstUid = 2_000_000_000;
/** Uids from 2^31 on are negative numbers to some programs. */
const lastUid = 2 ** 31 - 1;

/**
 * Each start of a daemon uses the next of so many groups of uids: a runner that its predecessor was
 * just starting must not meet an attempt of this one.
 */
const generations = 2;
/**
 * Where the uids for commands below the sandbox begin, behind all others. Such a command can leave a program
 * that gives its uid to whoever on this machine starts it: what runs in a sandbox never has one of these.
 */
export const openSlots = generations * limits.attemptsPerNodeMax;
/** How many uids belong to one daemon. */
export const uidsPerDaemon = 2 * openSlots;
const rangeCount = Math.floor((lastUid - firstUid) / uidsPerDaemon);

/** Several daemons on one machine must not share uids: each claims its range here. Gone after a reboot. */
const claimsDirectory = '/run/muster-uids';

/** A short name for this daemon's attempts on this machine, the same after every restart. */
function directoryDigest(attemptsDirectory: string): Buffer {
  return createHash('sha256').update(attemptsDirectory).digest();
}

/**
 * The first of `uidsPerDaemon` uids for the attempts in this folder. Chosen by the
 * folder's path, so that a restarted daemon gets the same; the next range when another daemon of this
 * machine has that one.
 */
export async function claimUidRange(
  attemptsDirectory: string,
  directory = claimsDirectory,
): Promise<number> {
  const preferred = directoryDigest(attemptsDirectory).readUInt32BE(0) % rangeCount;
  const baseOf = (range: number) => firstUid + (range % rangeCount) * uidsPerDaemon;
  const canClaim = await succeeds(mkdir(directory, { recursive: true, mode: 0o700 }));
  if (!canClaim) return baseOf(preferred);
  await dropClaimsOfGone(directory);
  for (let range = preferred; range < preferred + rangeCount; range++) {
    const base = baseOf(range);
    if (await claim(join(directory, String(base)), attemptsDirectory)) return base;
  }
  return baseOf(preferred);
}

/** A daemon whose folder was deleted has no attempts any more. */
async function dropClaimsOfGone(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    const owner = await readFile(join(directory, name), 'utf8').catch(() => undefined);
    if (owner === undefined) continue;
    await access(owner).catch(() => rm(join(directory, name), { force: true }));
  }
}

async function claim(file: string, attemptsDirectory: string): Promise<boolean> {
  try {
    await writeFile(file, attemptsDirectory, { flag: 'wx', mode: 0o600 });
    return true;
  } catch {
    return (await readFile(file, 'utf8').catch(() => undefined)) === attemptsDirectory;
  }
}

/** The first slot for the runners of this start, counted on in a file. */
async function nextFirstSlot(file: string): Promise<number> {
  const last = Number.parseInt(await readFile(file, 'latin1').catch(() => '0'), 10);
  const generation = ((Number.isInteger(last) ? last : 0) + 1) % generations;
  await writeFile(file, `${generation}\n`, { mode: 0o600 });
  return generation * limits.attemptsPerNodeMax;
}

/** Where system programs are on a Linux, on an Android with Termux, and on NixOS. */
export const usualDirectories = [
  '/usr/local/bin',
  '/usr/bin',
  '/bin',
  '/usr/local/sbin',
  '/usr/sbin',
  '/sbin',
  '/data/data/com.termux/files/usr/bin',
  '/run/current-system/sw/bin',
];

const names = [
  'sh',
  'env',
  'mkfifo',
  'mknod',
  'setsid',
  'setpriv',
  'unshare',
  'bwrap',
  'nsenter',
  'du',
  'taskset',
  'slirp4netns',
] as const;

/** The programs that the driver uses; undefined where the machine lacks one. */
export type Programs = Readonly<Record<(typeof names)[number], string | undefined>>;

/** Looks for them in these folders, in this order. */
async function findPrograms(directories: readonly string[] = usualDirectories): Promise<Programs> {
  const find = async (name: string) => {
    for (const directory of directories) {
      const candidate = join(directory, name);
      const isThere = await succeeds(access(candidate, constants.X_OK));
      if (isThere) return candidate;
    }
    return undefined;
  };
  const found = await Promise.all(names.map(async (name) => [name, await find(name)]));
  // One pair for each name.
  return Object.fromEntries(found) as Programs;
}
