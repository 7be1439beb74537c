/**
 * Mounts exports with the kernel's NFS client. Only subprocesses access a mount, because a call can wait
 * for minutes. Each mount has a directory that only root can enter:
 *
 *     ID.SUFFIX/mount       the whole share
 *     ID.SUFFIX/relay       the identity of its relay; see client.sh
 *     ID.SUFFIX/flush-PID   the result of a flush; see flusher.sh
 */
import { hash, randomBytes } from 'node:crypto';
import { basename, join } from 'node:path';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { readMounts } from '../../../lib/linux/mount-table.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { longRunningEnvironment, subprocessArguments } from '../../../lib/subprocess.ts';
import { pause } from '../../../lib/system/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  sendSignal,
} from '../../../lib/system/process-table.ts';
import { describeFailure, runProgram } from '../../../lib/system/programs.ts';
import { subprocessUid } from '../../../lib/system/service-users.ts';
import type { RemoteSource } from '../../ports.ts';
import { stagesDirectory, writeErrorStatus } from '../model.ts';
import clientScript from './client.sh' with { type: 'text' };
import flusherScript from './flusher.sh' with { type: 'text' };
import { startScript, stepMsMax } from './start-script.ts';

const server = '127.0.0.1:/';
/** With the default caching, a file from another node can stay invisible for a minute. */
const mountOptions =
  'vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,sec=sys,hard,nosuid,nodev,lookupcache=positive,actimeo=1';
/** With the kernel's 128 KiB, a sequential reader would wait for each round trip through the tunnel. */
const readAheadKiB = 4096;
const bounded = { cwd: '/', timeoutMs: stepMsMax };
const flushPollMs = 10;
const uid = String(subprocessUid('__share'));
/** By export id. Shared by all sessions. */
const mounting = new KeyedSlots(1);

export interface NfsMount {
  readonly place: string;
  readonly relay: ProcessIdentity;
}

const pathOf = ({ place }: NfsMount) => join(place, 'mount');
const mountAt = (path: string) => readMounts().findLast(({ mountPoint }) => mountPoint === path);
const helperCommand = () => [process.execPath, ...subprocessArguments('__share', import.meta.url)];

/** Several nodes can run on one machine. */
const mountsDirectory = (runDirectory: string) =>
  join(stagesDirectory, `nfs-${hash('sha256', runDirectory).slice(0, 24)}`);

/** The mounts of a node that have not been abandoned. */
async function mountsOf(runDirectory: string): Promise<readonly NfsMount[]> {
  const path = mountsDirectory(runDirectory);
  using all = Directory.find(path);
  const bootId = await readBootId();
  const mounts = [];
  for (const name of (await all?.list()) ?? []) {
    const file = await all?.read(join(name, 'relay'), 1024);
    // Only root can write this file.
    const relay = file && (JSON.parse(String(file.bytes)) as ProcessIdentity);
    if (relay && isAlive(relay, bootId)) mounts.push({ place: join(path, name), relay });
  }
  return mounts;
}

export async function hasMounts(runDirectory: string): Promise<boolean> {
  return (await mountsOf(runDirectory)).length > 0;
}

export async function isAbandoned({ relay }: NfsMount): Promise<boolean> {
  return !isAlive(relay, await readBootId());
}

/** Discards the mount's unsent writes, and fails all its calls. This cannot be undone. */
export async function abandon(mount: NfsMount): Promise<void> {
  if (!(await isAbandoned(mount))) sendSignal(mount.relay.pid, 'SIGKILL');
}

export async function abandonIfUnreachable(mount: NfsMount): Promise<void> {
  if (!(await isAbandoned(mount))) sendSignal(mount.relay.pid, 'SIGHUP');
}

export async function abandonAll(runDirectory: string): Promise<void> {
  for (const mount of await mountsOf(runDirectory)) await abandon(mount);
}

/** Returns the node's mount of an export, which is made if there is none. Rejects with UNAVAILABLE. */
export async function mountExport(
  runDirectory: string,
  { id, nodeId, gateway, title, isReadOnly }: RemoteSource & { readonly isReadOnly: boolean },
): Promise<NfsMount> {
  using _ = await mounting.take(id);
  for (const mount of await mountsOf(runDirectory)) {
    if (!basename(mount.place).startsWith(id)) continue;
    if (mountAt(pathOf(mount))) return mount;
    await abandon(mount);
  }
  using stages = await Directory.create(stagesDirectory, 0o711);
  await stages.chmod('', 0o711);
  await stages.makeDirectory(basename(mountsDirectory(runDirectory)), 0o700);
  const place = join(mountsDirectory(runDirectory), `${id}.${randomBytes(4).toString('hex')}`);
  const mode = isReadOnly ? 'ro' : 'rw';
  const target = `${nodeId} ${gateway}`;
  const relay = await startScript(
    `cannot mount ${title}`,
    ['unshare', '--net', '--uts', 'sh', '-c', clientScript, 'muster-nfs', ...helperCommand()],
    { ...longRunningEnvironment, place, run: runDirectory, uid, id, target, mode },
  );
  const mount = { place, relay };
  try {
    using directory = Directory.open(place);
    await directory.replaceFile('relay', JSON.stringify(relay), 0o600);
    const command = ['mount', '-ni', '-t', 'nfs4', '-o', `${mode},${mountOptions}`, server];
    const namespaces = [`--target=${relay.pid}`, '--net', '--uts'];
    await runProgram('nsenter', [...namespaces, ...command, pathOf(mount)], bounded);
    // A container can have a read-only /sys.
    const setting = `/sys/class/bdi/${mountAt(pathOf(mount))?.device}/read_ahead_kb`;
    await succeeds(runProgram('sh', ['-c', `echo ${readAheadKiB} >${setting}`], bounded));
    return mount;
  } catch (error) {
    await abandon(mount);
    throw new MusterError('UNAVAILABLE', `cannot mount ${title}`, {
      details: `${describeFailure(error)}; check that this node can reach the gateway at ${gateway}`,
    });
  }
}

/** Mounts a path of the share on an entry of a stage. If this rejects, the stage must not be used. */
export async function bindSubpath(mount: NfsMount, subpath: string, entry: string): Promise<void> {
  const source = join(pathOf(mount), subpath);
  await runProgram('mount', ['-ni', '--no-canonicalize', '--bind', source, entry], bounded);
  // The server or a task may have replaced a part of the path with a link, which mount(2) follows.
  const whole = mountAt(pathOf(mount));
  const bound = mountAt(entry);
  if (!bound || bound.device !== whole?.device || bound.source !== server + subpath)
    throw new MusterError('UNAVAILABLE', `/${subpath} changed in its share while it was mounted`);
}

/** Call this before an attempt can write. The result leads a process group. */
export function startFlusher({ place, relay }: NfsMount, title: string): Promise<ProcessIdentity> {
  const command = ['sh', '-c', flusherScript, 'muster-flusher', ...helperCommand()];
  return startScript(`cannot open ${title}`, command, { place, uid, relay: String(relay.pid) });
}

/** Sends the mount's cached writes, and reports on all writes since the flusher started. */
export async function flush({ place }: NfsMount, flusher: ProcessIdentity, clock: Clock) {
  const bootId = await readBootId();
  if (isAlive(flusher, bootId)) sendSignal(flusher.pid, 'SIGHUP');
  while (isAlive(flusher, bootId)) await pause(clock, flushPollMs);
  using directory = Directory.find(place);
  const name = `flush-${flusher.pid}`;
  const result = await directory?.read(name, 16);
  if (result) await directory?.remove(name);
  const status = Number.parseInt(String(result?.bytes), 10);
  if (status === 0) return 'written';
  return status === writeErrorStatus ? 'failed' : 'unknown';
}

/** Sends a call that no cache can answer. During an outage, it waits like any other. */
export function isServed(mount: NfsMount, signal?: AbortSignal): Promise<boolean> {
  return succeeds(runProgram('stat', ['-f', pathOf(mount)], { cwd: '/', timeoutMs: null, signal }));
}
