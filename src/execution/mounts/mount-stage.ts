/**
 * Stages bind mounts for attempts on a node that runs as root. See README.md.
 *
 * An attempt's stage is a tmpfs in /run with one mount per entry. An entry refers to the inode that was
 * opened, so replacing a path afterwards cannot redirect it. The stage is outside the data directory, so
 * that deleting an attempt's files can never reach a shared directory.
 */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import { type Credentials, setprivTo } from '../../lib/linux/credentials.ts';
import { Directory } from '../../lib/linux/directory.ts';
import {
  attachMount,
  bindDirectory,
  cloneMount,
  descriptor,
  detachMount,
  type IdMapping,
  type IdMaps,
  mountTmpfs,
  openUserNamespace,
  setMountAttributes,
  shareMount,
} from '../../lib/linux/mount-api.ts';
import { runProgram, startProgram } from '../../lib/system/programs.ts';
import { stagesDirectory } from './model.ts';

const propagatingEntry = 'propagating';
/** Lists the host paths that the attempt writes through bindfs, each followed by NUL. */
const fusePathsEntry = 'fuse-paths';
const commandTimeoutMs = 30_000;

export interface StagedSource {
  /** An O_PATH descriptor of a directory or a regular file. */
  readonly fd: number;
  readonly isReadOnly: boolean;
}

/** How a mount shows the owners of its files. */
export type Translation =
  /** Every id is shifted into the range of a container. */
  | { readonly offset: number }
  /** A process acts as one user. Unless it `isConfined`, bindfs overrides local file permissions for it. */
  | { readonly onDisk: Credentials; readonly shownAs: Credentials; readonly isConfined: boolean };

export class MountStage {
  readonly #path: string;
  #entries = 0;

  private constructor(path: string) {
    this.#path = path;
  }

  /** @param gid The only group, apart from root, that may enter the stage. */
  static create(attemptDirectory: string, gid: number): MountStage {
    MountStage.remove(attemptDirectory);
    const path = pathOf(attemptDirectory);
    fs.mkdirSync(stagesDirectory, { recursive: true });
    fs.chmodSync(stagesDirectory, 0o711);
    fs.symlinkSync(attemptDirectory, `${path}.attempt`);
    fs.mkdirSync(path, 0o700);
    // Keep the entries on a tmpfs. A container engine in another mount namespace then finds none, and
    // fails instead of mounting empty directories.
    mountTmpfs(path, `mode=0710,gid=${gid},size=64k`);
    return new MountStage(path);
  }

  /** Removes the attempt's stage, if it has one. Removing the mount point affects every namespace. */
  static remove(attemptDirectory: string): void {
    const path = pathOf(attemptDirectory);
    if (!fs.lstatSync(`${path}.attempt`, { throwIfNoEntry: false })) return;
    detachMount(path);
    if (fs.existsSync(path)) fs.rmdirSync(path);
    fs.rmSync(`${path}.attempt`, { force: true });
  }

  /**
   * Removes the stages of deleted attempts.
   * @param node The attempts directory of this node. If it is starting, its volume jobs have all ended.
   */
  static removeStale(node: string, { isStarting = false } = {}): void {
    if (process.getuid?.() !== 0 || !fs.existsSync(stagesDirectory)) return;
    for (const name of fs.readdirSync(stagesDirectory).filter((it) => it.endsWith('.attempt'))) {
      try {
        const attemptDirectory = fs.readlinkSync(join(stagesDirectory, name));
        // A job has no directory, and one of another node on this machine may still be running.
        const owner = attemptDirectory.replace(/\/volumes\/job-[\w-]+$/, '');
        // The directories of a node in another mount namespace may exist only there, as its stages do.
        const isVisible =
          attemptDirectory.startsWith(`${node}/`) ||
          fs.statSync(pathOf(attemptDirectory)).dev !== fs.statSync(stagesDirectory).dev;
        if ((isStarting && owner === node) || (isVisible && !fs.existsSync(owner)))
          MountStage.remove(attemptDirectory);
      } catch {
        // Another node on this machine has removed it.
      }
    }
  }

  /** Returns the path of a new entry. */
  add({ fd, isReadOnly }: StagedSource): string {
    using mount = cloneMount(fd);
    setMountAttributes(mount, { isReadOnly });
    return this.#attach(mount.fd);
  }

  /** Like `add`, for a directory that the sandbox makes read-only itself. It also works before Linux 5.12. */
  addPlain(fd: number): string {
    const path = this.newEntry(true);
    bindDirectory(fd, path);
    return path;
  }

  /** Like `add`, for a path in another entry. No link in it is followed. */
  addBelow(entry: string, path: string, isReadOnly: boolean): string {
    using outer = Directory.open(entry);
    using inner = descriptor(outer.openPath(path));
    return this.add({ fd: inner.fd, isReadOnly });
  }

  /** Replaces the group that may enter the stage. */
  openTo(gid: number): void {
    fs.chownSync(this.#path, 0, gid);
  }

  /**
   * Returns the path of a directory whose bind mounts, in any namespace, show what `propagate` mounts on it.
   * The directory itself is private, so that a task cannot mistake it for that mount.
   */
  addPropagating(): string {
    shareMount(this.#path);
    const path = join(this.#path, propagatingEntry);
    fs.mkdirSync(path, 0o700);
    return path;
  }

  /** Mounts an open directory on the entry from `addPropagating`, until `withdraw`. */
  static propagate(attemptDirectory: string, fd: number): void {
    using mount = cloneMount(fd);
    setMountAttributes(mount, { isReadOnly: false });
    attachMount(mount.fd, join(pathOf(attemptDirectory), propagatingEntry));
  }

  static withdraw(attemptDirectory: string): void {
    detachMount(join(pathOf(attemptDirectory), propagatingEntry));
  }

  /** Like `add`, with translated owners. Undefined if the file system has no ID-mapped mounts. */
  async addMapped(
    { fd, isReadOnly }: StagedSource,
    ids: IdMapping | IdMaps,
  ): Promise<string | undefined> {
    using mount = cloneMount(fd);
    try {
      using userNamespace = await openUserNamespace(ids);
      setMountAttributes(mount, { isReadOnly, userNamespace });
    } catch {
      return undefined;
    }
    return this.#attach(mount.fd);
  }

  /**
   * Like `addMapped`, but translates the owners with bindfs(1), which works on network and FUSE file
   * systems. The source must be a directory. bindfs exits when its last mount is gone.
   */
  async addThroughFuse(
    { fd: directoryFd, isReadOnly }: StagedSource,
    translation: Translation,
    { hasLocalLocks, isUncached }: { hasLocalLocks: boolean; isUncached: boolean },
  ): Promise<string> {
    const command = bindfsCommand(translation, fs.statSync(this.#path).gid);
    // bindfs works with paths. The kernel follows no symbolic link on this mount, so a task cannot
    // lead bindfs out of it.
    using lower = cloneMount(directoryFd);
    setMountAttributes(lower, { isReadOnly, followsNoLinks: true });
    // It stays attached as long as the stage, because a detached mount loses the mounts inside it.
    const source = this.#attach(lower.fd);
    const target = this.newEntry(true);
    const options = [
      ...(await bindfsOptions(hasLocalLocks)),
      ...(isUncached ? await directIoOptions() : []),
    ];
    const failure = await run([...command, ...options, source, target]);
    if (failure === undefined) return target;
    throw new MusterError('UNSATISFIABLE', 'cannot translate file owners for a shared directory', {
      details: `its file system has no ID-mapped mounts, so the node needs bindfs (apt install bindfs): ${failure}`,
    });
  }

  /** Records a host path that the attempt writes through bindfs, also for later daemons. */
  recordFusePath(path: string): void {
    fs.appendFileSync(join(this.#path, fusePathsEntry), `${path}\0`, { mode: 0o600 });
  }

  static fusePathsOf(attemptDirectory: string): readonly string[] {
    const path = join(pathOf(attemptDirectory), fusePathsEntry);
    return fs.existsSync(path) ? fs.readFileSync(path, 'utf8').split('\0').slice(0, -1) : [];
  }

  /** Makes the stage visible to a process, which may have its own mount namespace. */
  async showTo(pid: number): Promise<void> {
    const namespace = `/proc/${pid}/ns/mnt`;
    if (fs.readlinkSync(namespace) === fs.readlinkSync('/proc/self/ns/mnt')) return;
    using stage = descriptor(fs.openSync(this.#path, 'r'));
    using mount = cloneMount(stage.fd);
    setMountAttributes(mount, { isReadOnly: false });
    const move = [
      'mount',
      '--no-canonicalize',
      '--no-mtab',
      '--move',
      '/proc/self/fd/3',
      this.#path,
    ];
    const failure = await run(['nsenter', `--mount=${namespace}`, '--', ...move], mount.fd);
    if (failure !== undefined)
      throw new MusterError('UNAVAILABLE', 'cannot pass mounts to the sandbox', {
        details: failure,
      });
  }

  #attach(mountFd: number): string {
    const path = this.newEntry(fs.fstatSync(mountFd).isDirectory());
    attachMount(mountFd, path);
    return path;
  }

  /** Returns the path of an empty mount point. */
  newEntry(isDirectory: boolean): string {
    const path = join(this.#path, String(this.#entries++));
    if (isDirectory) fs.mkdirSync(path);
    else fs.writeFileSync(path, '');
    return path;
  }
}

/** bindfs runs as the user on disk, so that the kernel or the file server checks that user's permissions. */
function bindfsCommand(translation: Translation, stageGid: number): readonly string[] {
  if ('offset' in translation)
    return ['bindfs', `--uid-offset=${translation.offset}`, `--gid-offset=${translation.offset}`];
  const { onDisk, shownAs, isConfined } = translation;
  const { mode = 0 } = fs.statSync('/dev/fuse', { throwIfNoEntry: false }) ?? {};
  if (isConfined && (mode & 0o006) !== 0o006)
    throw new MusterError('UNSATISFIABLE', 'bindfs cannot open /dev/fuse as the owner of a share', {
      details: 'give the device its usual mode on the node: chmod 666 /dev/fuse',
    });
  const capabilities = isConfined ? '+sys_admin' : '+sys_admin,+dac_override';
  return [
    ...setprivTo({ ...onDisk, groups: [...onDisk.groups, stageGid] }),
    ...[`--inh-caps=${capabilities}`, `--ambient-caps=${capabilities}`, '--'],
    ...['bindfs', `--force-user=${shownAs.uid}`, `--force-group=${shownAs.gid}`],
    ...['--create-as-mounter', '--chown-ignore', '--chgrp-ignore'],
  ];
}

/**
 * bindfs takes forwarded POSIX locks as one process, so they no longer separate the processes of an attempt.
 * A service or an only writer needs that more than it needs locks between attempts.
 */
async function bindfsOptions(hasLocalLocks: boolean): Promise<readonly string[]> {
  const version = await runProgram('bindfs', ['--fuse-version'], { cwd: '/' }).catch(() => '');
  // A size that is cached by path would cut short the reads of a file that the host replaces.
  const options = ['--multithreaded', '-o', 'nosuid,nodev,attr_timeout=0'];
  const forwarding = [...options, '--enable-lock-forwarding'];
  if (!version.includes('version 2.')) return hasLocalLocks ? options : forwarding;
  // Only libfuse 2 divides writes into pages by default, and can forward flock(2) alone.
  return [...forwarding, '-o', hasLocalLocks ? 'big_writes,no_remote_posix_lock' : 'big_writes'];
}

/** libfuse 3 has no such mount option, so later versions of bindfs have a flag. */
async function directIoOptions(): Promise<readonly string[]> {
  const help = await runProgram('bindfs', ['--help'], { cwd: '/' }).catch(() => '');
  return help.includes('--direct-io') ? ['--direct-io'] : ['-o', 'direct_io'];
}

function pathOf(attemptDirectory: string): string {
  const digest = createHash('sha256').update(attemptDirectory).digest('hex');
  return join(stagesDirectory, digest.slice(0, 24));
}

/** Runs a command with these descriptors from 3 on. Resolves with its error message if it fails. */
export async function run(
  [program = '', ...args]: readonly string[],
  ...fds: readonly number[]
): Promise<string | undefined> {
  const child = startProgram(program, args, {
    cwd: '/',
    stdio: ['ignore', 'ignore', 'pipe', ...fds],
    timeout: commandTimeoutMs,
  });
  const errors = child.stderr ? text(child.stderr).catch(() => '') : Promise.resolve('');
  try {
    await once(child, 'exit');
  } catch {
    return `${program} is not installed`;
  }
  return child.exitCode === 0 ? undefined : (await errors).trim().slice(0, 500);
}
