/**
 * Mounts the shares of other nodes with sshfs, and reports an attempt as interrupted if one of them fails.
 *
 * The mounts have a stage of their own, which outlasts the command. sshfs never reconnects, so a request that
 * succeeds after the command has exited proves that the tunnel was intact throughout. This process never
 * accesses such a mount, not even with stat(2).
 */
import { once } from 'node:events';
import { openSync } from 'node:fs';
import { join } from 'node:path';
import { exportPath, sftpWriteBytesMax } from '../../domain/nodes/shares.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { descriptor, mountFuse } from '../../lib/linux/mount-api.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  sendSignal,
} from '../../lib/system/process-table.ts';
import {
  describeFailure,
  findProgram,
  findSftpServer,
  runProgram,
} from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { LaunchStep } from '../launch-steps.ts';
import type { AttemptKey, Driver, DriverCapabilities, DriverExit, Launch } from '../ports.ts';
import { systemPaths } from '../volumes/job-sandbox.ts';
import { MountStage } from './mount-stage.ts';
import { acceptGateway, asShareUser, startShareSandbox } from './share-sandbox.ts';

const recordName = 'remote-mounts.json';
const connectMsMax = 30_000;
const watchMs = 500;
/** An idle tunnel carries a request at this interval, which detects a server that has rebooted. */
const heartbeatMs = 20_000;
/** A process that waits for sshfs ignores SIGKILL. After this time, its mounts are aborted. */
const killMsMax = 2000;
/** The largest request of sshfs. */
const requestSize = 'max_read=65536';

/**
 * Kills sshfs before it could notice a closed connection, so that every request fails and no read is cut
 * short. The memory limit of 1 GiB bounds the listings of a hostile server.
 */
const supervisor = 'ulimit -d 1048576; { cat; kill -9 0; } | sshfs "$@" | { cat; kill -9 0; }';

interface Mounted {
  readonly title: string;
  readonly path: string;
  /** The group that may enter the stage. */
  readonly gid: number;
  readonly sandbox: ProcessIdentity;
}

/** Why a result is void. An interrupted attempt runs again without using a retry. */
type Failure = Required<Pick<DriverExit, 'reason' | 'interrupted'>>;

interface MountRecord {
  readonly mounts: readonly Mounted[];
  /** Set when the mounts have ended. */
  readonly verdict?: Failure | null;
}

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;
const lost = (reason: string): Failure => ({ reason, interrupted: true });
/** The errors of statfs(2) by which the gateway reports damaged data. See sftp-damage.ts. */
const faults = [
  [/Bad message/, 'an append to', 'could not be written: check the free space on the serving node'],
  [
    /not supported/i,
    'an append to',
    'may be mixed with that of another writer: give each task its own file',
  ],
  [
    /not permitted/,
    'a read from',
    'failed, or the file shrank during it: check the disk of the serving node, and replace files by renaming them',
  ],
  [
    /Permission denied/,
    'a write to',
    'could have been misplaced: open a file without O_APPEND to map it or to write at an offset',
  ],
] as const;

export function remoteMountsOf({ mounts = {}, mountOptions = {} }: Launch) {
  return Object.keys(mounts).flatMap((target) => {
    const { remote, writable } = mountOptions[target] ?? {};
    return remote ? [{ ...remote, target, isReadOnly: !writable }] : [];
  });
}

/**
 * Mounts the launch's remote shares, and returns them with their host paths.
 * @param id The host user and group of the attempt, which the share's owner appears as.
 * @param pid A process in whose mount namespace the mounts must be visible.
 */
export async function mountRemoteShares(launch: Launch, id: number, pid?: number) {
  const mounts: Mounted[] = [];
  const binds = [];
  await saveRecord(launch.directory, { mounts });
  const stage = MountStage.create(join(launch.directory, recordName), id);
  const help = await runProgram('setpriv', [...asShareUser(), 'sshfs', '-h'], { cwd: '/' });
  for (const { socket, title, target, isFile, isReadOnly } of remoteMountsOf(launch)) {
    const options = [
      ...[help.includes('-o passive') ? 'passive' : 'slave', 'no_check_root', 'idmap=user'],
      // A size that is cached by path would cut short the reads of a file that another node replaces.
      ...[requestSize, `max_write=${sftpWriteBytesMax}`, 'dir_cache=no', 'attr_timeout=0'],
      // Without `sshfs_sync`, only close(2) reports a failed write, and many programs ignore its result.
      'sshfs_sync',
      // The kernel reads ahead by itself. sshfs would keep the old end of a growing file, followed by zeros.
      'no_readahead',
      // Two links would have different inode numbers, so `cp` would empty the file and `git clone` fail.
      'disable_hardlink',
      // Lets the gateway recognise rewinddir(3).
      'sync_readdir',
      // Links resolve in the attempt's sandbox. A virtual environment needs absolute ones.
      ...(help.includes('no_contain_symlinks') ? ['no_contain_symlinks'] : []),
    ];
    const args = [
      ...systemPaths.flatMap((it) => ['--ro-bind-try', it, it]),
      ...[
        '--dir',
        '/dev/fd/5',
        '--remount-ro',
        '/',
        '--uid',
        String(id),
        '--gid',
        String(id),
        '--',
      ],
      ...['sh', '-c', supervisor, 'sh', '-f', '-o', options.join(), `:${exportPath}`, '/dev/fd/5'],
    ];
    const path = stage.newEntry(!isFile);
    const start = async () => {
      using tunnel = await acceptGateway(socket);
      using fuse = descriptor(openSync('/dev/fuse', 'r+'));
      const owner = `user_id=${serviceUids.shares},group_id=${serviceUids.shares}`;
      const root = `rootmode=${isFile ? '100000' : '40000'}`;
      mountFuse(path, `fd=${fuse.fd},${root},${owner},allow_other,${requestSize}`, isReadOnly);
      return await startShareSandbox(args, tunnel, [fuse.fd]);
    };
    const { identity: sandbox, errors } = await start();
    const mounted = { title, path, gid: id, sandbox };
    mounts.push(mounted);
    await saveRecord(launch.directory, { mounts });
    if (await probe(mounted, connectMsMax)) {
      throw new MusterError('UNAVAILABLE', `cannot mount ${title}`, {
        details:
          errors() ||
          'check that this node can reach the gateway port of that node, and see the logs of both',
      });
    }
    binds.push({ source: path, target, isReadOnly, isFile, kind: 'remote' } as const);
  }
  if (pid !== undefined) await stage.showTo(pid);
  return binds;
}

/** Sends a request that no cache can answer. During an outage, it waits like any other. Never rejects. */
async function probe(
  { title, path, gid }: Mounted,
  timeoutMs: number | null = null,
): Promise<Failure | null> {
  try {
    await runProgram('setpriv', [...asShareUser(gid), 'stat', '-f', path], { cwd: '/', timeoutMs });
    return null;
  } catch (error) {
    const fault = faults.find(([text]) => text.test(describeFailure(error)));
    if (fault === undefined) return lost(`the connection to ${title} was lost`);
    return { reason: `${fault[1]} ${title} ${fault[2]}`, interrupted: false };
  }
}

async function saveRecord(directory: string, record: MountRecord): Promise<void> {
  using attempt = Directory.open(directory);
  await attempt.replaceFile(recordName, JSON.stringify(record), 0o600);
}

async function readRecord(directory: string): Promise<MountRecord | undefined> {
  using attempt = Directory.find(directory);
  const file = await attempt?.read(recordName, 1 << 20);
  if (!file) return undefined;
  // Only root can write this file.
  if (String(file.bytes).endsWith('}')) return JSON.parse(String(file.bytes)) as MountRecord;
  return { mounts: [], verdict: lost('the node lost power while it had mounted a share') };
}

/** Kills sshfs, which fails all requests to its mount. */
async function unmount(directory: string): Promise<void> {
  const bootId = await readBootId();
  for (const { sandbox } of (await readRecord(directory))?.mounts ?? [])
    if (isAlive(sandbox, bootId)) sendSignal(-sandbox.pid, 'SIGKILL');
  MountStage.remove(join(directory, recordName));
}

/** Ends the mounts of a command that has exited. Resolves with the reason if its result is void. */
async function settle(directory: string): Promise<Failure | null> {
  try {
    const { mounts = [], verdict: known } = (await readRecord(directory)) ?? {};
    if (known !== undefined) return known;
    let failure: Failure | null = null;
    for (const mount of mounts) failure ??= await probe(mount);
    // A daemon that restarts before the result is acknowledged gets the exit again.
    await succeeds(saveRecord(directory, { mounts, verdict: failure }));
    return failure;
  } finally {
    await unmount(directory);
  }
}

/** Runs both ends of a served share in their sandbox. Rejects with the reason if one cannot work. */
export async function tryShares(signal: AbortSignal): Promise<void> {
  const [sshfs, server] = [findProgram('sshfs'), findSftpServer()];
  if (!sshfs || !server)
    throw new MusterError('UNSATISFIABLE', `${sshfs ? 'sftp-server' : 'sshfs'} is not installed`);
  using _ = descriptor(openSync('/dev/fuse', 'r+'));
  // The server exits at the end of its input.
  using tunnel = descriptor(openSync('/dev/null', 'r+'));
  const mounts = systemPaths.flatMap((it) => ['--ro-bind-try', it, it]);
  const command = ['sh', '-c', '"$0" --version && "$1"', sshfs, server];
  const { child, errors } = await startShareSandbox([...mounts, '--', ...command], tunnel);
  await once(child, 'close', { signal }).finally(() => child.kill('SIGKILL'));
  if (child.exitCode !== 0)
    throw new MusterError('UNAVAILABLE', 'the sandbox of a share failed', { details: errors() });
}

function withSupport(capabilities: DriverCapabilities): DriverCapabilities {
  if (!capabilities.isolationLevels.includes('sandbox') || !findProgram('sshfs'))
    return capabilities;
  try {
    using _ = descriptor(openSync('/dev/fuse', 'r+'));
    return { ...capabilities, hasRemoteMounts: true };
  } catch {
    return capabilities;
  }
}

/** The launch step that watches and ends an attempt's remote mounts. It does nothing without root. */
export function remoteMountsStep(driver: Pick<Driver, 'signal'>, clock: Clock): LaunchStep {
  if (process.getuid?.() !== 0) return {};
  const attempts = new Map<
    string,
    { readonly directory: string; readonly ended: AbortController }
  >();

  function track(key: AttemptKey, directory: string): void {
    attempts.set(nameOf(key), { directory, ended: new AbortController() });
  }

  async function abandon(key: AttemptKey, directory: string): Promise<void> {
    if (attempts.delete(nameOf(key))) await unmount(directory);
  }

  /** Call with each SIGKILL. See `killMsMax`. */
  function unmountIfStuck(key: AttemptKey): void {
    const attempt = attempts.get(nameOf(key));
    if (attempt === undefined) return;
    clock.after(killMsMax, () => {
      if (!attempt.ended.signal.aborted) void succeeds(unmount(attempt.directory));
    });
  }

  /** Kills the attempt as soon as one of its mounts has failed. */
  async function watch(key: AttemptKey): Promise<void> {
    const attempt = attempts.get(nameOf(key));
    if (attempt === undefined) return;
    const { signal: ended } = attempt.ended;
    const { mounts = [] } = (await readRecord(attempt.directory)) ?? {};
    const bootId = await readBootId();
    const sendHeartbeats = async (mount: Mounted) => {
      await pause(clock, heartbeatMs, ended);
      if (ended.aborted) return;
      // The result is already void, and a service would keep running with a mount that rejects requests.
      if ((await probe(mount))?.interrupted === false)
        await succeeds(driver.signal(key, 'SIGKILL'));
      void sendHeartbeats(mount);
    };
    for (const mount of mounts) void sendHeartbeats(mount);
    while (!ended.aborted) {
      if (!mounts.every(({ sandbox }) => isAlive(sandbox, bootId))) {
        unmountIfStuck(key);
        await succeeds(driver.signal(key, 'SIGKILL'));
      }
      await pause(clock, watchMs, ended);
    }
  }

  /** Never rejects. */
  async function checked(
    key: AttemptKey,
    directory: string,
    exit: DriverExit,
  ): Promise<DriverExit> {
    const failure = await settle(directory).catch((error: unknown) =>
      lost(`cannot check a mounted share: ${String(error)}`),
    );
    attempts.get(nameOf(key))?.ended.abort();
    attempts.delete(nameOf(key));
    return failure === null ? exit : { ...exit, exitCode: null, ...failure };
  }

  return {
    start: async (next, events) =>
      withSupport(
        await next({
          ...events,
          changed: (capabilities) => events.changed?.(withSupport(capabilities)),
          exited(key, exit) {
            const directory = attempts.get(nameOf(key))?.directory;
            if (directory === undefined) events.exited(key, exit);
            else void checked(key, directory, exit).then((it) => events.exited(key, it));
          },
        }),
      ),
    stop(next) {
      for (const { ended } of attempts.values()) ended.abort();
      return next();
    },
    async launch(next, launch) {
      if (remoteMountsOf(launch).length === 0) return await next(launch);
      // A tunnel belongs to one attempt, so its sandbox cannot be reused.
      const { series: _, ...unshared } = launch;
      track(launch.key, launch.directory);
      await next(unshared).catch(async (error: unknown) => {
        await abandon(launch.key, launch.directory);
        throw error;
      });
      void succeeds(watch(launch.key));
    },
    async adopt(next, key, directory) {
      if (await readRecord(directory)) track(key, directory);
      const state = await next(key, directory);
      if (state === 'unknown') await abandon(key, directory);
      else void succeeds(watch(key));
      return state;
    },
    signal(next, key, signal) {
      if (signal === 'SIGKILL') unmountIfStuck(key);
      return next(key, signal);
    },
  };
}
