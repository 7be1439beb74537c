/**
 * Gives attempts their paths in served shares, and decides whether their results count. An exit is reported
 * only when the attempt's writes have reached the server, or when its mount has been abandoned.
 */
import { join } from 'node:path';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { KeyedSlots } from '../../lib/slots.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  sendSignal,
} from '../../lib/system/process-table.ts';
import type { LaunchStep } from '../launch-steps.ts';
import type { AttemptKey, Driver, DriverCapabilities, DriverExit, Launch } from '../ports.ts';
import { MountStage } from './mount-stage.ts';
import {
  abandon,
  abandonIfUnreachable,
  bindSubpath,
  flush,
  isAbandoned,
  isServed,
  mountExport,
  type NfsMount,
  startFlusher,
} from './nfs/client.ts';
import { nfsProblem } from './nfs/support.ts';

const recordName = 'remote-mounts.json';
const watchMs = 500;
/** By attempt directory. The session of a previous daemon may still be waiting for a flush. */
const settling = new KeyedSlots(1);

interface Mounted extends NfsMount {
  /** The export's id. */
  readonly id: string;
  readonly title: string;
  /** See `RemoteSource.isOptional`. */
  readonly isOptional: boolean;
  /** Set if the mount is writable. */
  readonly flusher?: ProcessIdentity;
}

/** Why a result is void. An interrupted attempt runs again without using a retry. */
type Failure = Pick<DriverExit, 'reason' | 'interrupted' | 'hasLostShare'>;

interface MountRecord {
  readonly mounts: readonly Mounted[];
  /** Set when the attempt no longer uses the mounts. */
  readonly verdict?: Failure | null;
}

interface Tracked {
  readonly directory: string;
  readonly killed: AbortController;
  readonly ended: AbortController;
}

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;
const lost = (reason: string): Failure => ({ reason, interrupted: true, hasLostShare: true });

export function remoteMountsOf({ mounts = {}, mountOptions = {} }: Launch) {
  return Object.keys(mounts).flatMap((target) => {
    const { remote, writable } = mountOptions[target] ?? {};
    return remote ? [{ ...remote, target, isReadOnly: !writable }] : [];
  });
}

/**
 * Stages the launch's paths in served shares, and returns them with their host paths.
 * @param gid The host group of the attempt. Any process that reaches a mount has the share's permissions.
 * @param pid A process in whose mount namespace the mounts must be visible.
 */
export async function mountRemoteShares(launch: Launch, gid: number, pid?: number) {
  const { mounts = [] } = (await readRecord(launch.directory)) ?? {};
  const stage = MountStage.create(join(launch.directory, recordName), 0);
  const binds = [];
  for (const { id, title, subpath, target, isFile, isReadOnly } of remoteMountsOf(launch)) {
    const mount = mounts.find((it) => it.id === id);
    if (!mount) throw new MusterError('UNAVAILABLE', `${title} is not mounted`);
    const source = stage.newEntry(!isFile);
    await bindSubpath(mount, subpath, source);
    binds.push({ source, target, isReadOnly, isFile, kind: 'remote' } as const);
  }
  stage.openTo(gid);
  if (pid !== undefined) await stage.showTo(pid);
  return binds;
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

async function acquire(runDirectory: string, launch: Launch): Promise<void> {
  const mounts: Mounted[] = [];
  const sources = remoteMountsOf(launch);
  for (const source of sources) {
    const { id, title, isReadOnly } = source;
    if (mounts.some((it) => it.id === id)) continue;
    const isOptional = isReadOnly && sources.every((it) => it.id !== id || it.isOptional);
    const mount = { ...(await mountExport(runDirectory, source)), id, title, isOptional };
    mounts.push(isReadOnly ? mount : { ...mount, flusher: await startFlusher(mount, title) });
    await saveRecord(launch.directory, { mounts });
  }
}

/** The mounts themselves stay until the serving node revokes them. */
async function release(directory: string): Promise<void> {
  const bootId = await readBootId();
  for (const { flusher } of (await readRecord(directory))?.mounts ?? [])
    if (flusher && isAlive(flusher, bootId)) sendSignal(-flusher.pid, 'SIGKILL');
  MountStage.remove(join(directory, recordName));
}

/** A command can ignore an I/O error, so its exit status proves nothing about its files. */
async function failureOf(mount: Mounted, killed: AbortSignal, clock: Clock) {
  const { flusher, title, isOptional } = mount;
  if (isOptional) return null;
  const writes = flusher && (await flush(mount, flusher, clock));
  const isIntact = flusher
    ? writes !== 'unknown' && (await isServed(mount))
    : (await isServed(mount, killed)) || killed.aborted;
  if (!isIntact || (await isAbandoned(mount))) {
    await abandon(mount);
    return lost(`the connection to ${title} was lost`);
  }
  if (writes !== 'failed') return null;
  const reason = `a write to ${title} failed, in this task or another on its node: check the free space and quota on the serving node`;
  return { reason, interrupted: false };
}

/** Ends a command's use of its mounts. Resolves with the reason if its result is void. */
async function settle({ directory, killed }: Tracked, clock: Clock): Promise<Failure | null> {
  using _ = await settling.take(directory);
  try {
    const { mounts = [], verdict: known } = (await readRecord(directory)) ?? {};
    if (known !== undefined) return known;
    const failures = await Promise.all(mounts.map((it) => failureOf(it, killed.signal, clock)));
    const verdict = failures.find((it) => it?.interrupted) ?? failures.find(Boolean) ?? null;
    // A daemon that restarts before the result is acknowledged gets the exit again.
    await succeeds(saveRecord(directory, { mounts: [], verdict }));
    return verdict;
  } finally {
    await release(directory);
  }
}

function withSupport(capabilities: DriverCapabilities): DriverCapabilities {
  const isSupported = capabilities.isolationLevels.includes('sandbox') && !nfsProblem('client');
  return isSupported ? { ...capabilities, hasRemoteMounts: true } : capabilities;
}

/** The launch step that makes, watches and flushes an attempt's NFS mounts. It does nothing without root. */
export function remoteMountsStep(
  driver: Pick<Driver, 'signal'>,
  runDirectory: string,
  clock: Clock,
): LaunchStep {
  if (process.getuid?.() !== 0) return {};
  const attempts = new Map<string, Tracked>();

  function track(key: AttemptKey, directory: string): Tracked {
    const attempt = { directory, killed: new AbortController(), ended: new AbortController() };
    attempts.set(nameOf(key), attempt);
    return attempt;
  }

  /** Kills the attempt as soon as one of its mounts has been abandoned. */
  async function watch(key: AttemptKey, { directory, killed, ended }: Tracked): Promise<void> {
    const { mounts = [] } = (await readRecord(directory)) ?? {};
    while (!ended.signal.aborted) {
      for (const mount of mounts) {
        if (!mount.isOptional && (await isAbandoned(mount))) {
          killed.abort();
          // The driver may wait for processes that only the abandonment of another mount releases.
          void succeeds(driver.signal(key, 'SIGKILL'));
        }
        // A process with unsent writes ignores SIGKILL.
        if (killed.signal.aborted && mount.flusher) await abandonIfUnreachable(mount);
      }
      await pause(clock, watchMs, ended.signal);
    }
  }

  /** Never rejects. */
  async function checked(key: AttemptKey, attempt: Tracked, exit: DriverExit): Promise<DriverExit> {
    const failure = await settle(attempt, clock).catch((error: unknown) =>
      lost(`cannot check a mounted share: ${String(error)}`),
    );
    attempt.ended.abort();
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
            const attempt = attempts.get(nameOf(key));
            if (attempt === undefined) events.exited(key, exit);
            else void checked(key, attempt, exit).then((it) => events.exited(key, it));
          },
        }),
      ),
    stop(next) {
      for (const { ended } of attempts.values()) ended.abort();
      return next();
    },
    async launch(next, launch) {
      if (remoteMountsOf(launch).length === 0) return await next(launch);
      // An idle sandbox would keep a mount that has been abandoned.
      const { series: _, ...unshared } = launch;
      const attempt = track(launch.key, launch.directory);
      try {
        await acquire(runDirectory, launch);
        await next(unshared);
      } catch (error) {
        attempts.delete(nameOf(launch.key));
        await release(launch.directory);
        throw error;
      }
      // The driver did not know the attempt while its shares were being mounted.
      if (attempt.killed.signal.aborted) void succeeds(driver.signal(launch.key, 'SIGKILL'));
      void succeeds(watch(launch.key, attempt));
    },
    async adopt(next, key, directory) {
      const attempt = (await readRecord(directory)) && track(key, directory);
      const state = await next(key, directory);
      if (attempt === undefined) return state;
      if (state === 'unknown') {
        // The command never started.
        attempts.delete(nameOf(key));
        await release(directory);
      } else void succeeds(watch(key, attempt));
      return state;
    },
    signal(next, key, signal) {
      if (signal === 'SIGKILL') attempts.get(nameOf(key))?.killed.abort();
      return next(key, signal);
    },
  };
}
