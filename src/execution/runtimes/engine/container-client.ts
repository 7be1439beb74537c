/**
 * Attaches to the output of a container. The output copier reads a service's output from Docker's socket.
 * Every other container has a detached `docker` or `podman` client process, which costs 11 MB.
 */

import type { ChildProcess } from 'node:child_process';
import { closeSync, constants } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { tryLock } from '../../../lib/linux/file-lock.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readProcessStat,
} from '../../../lib/system/process-table.ts';
import { logBytes, openLog } from '../../exec-driver/output/oldest-output.ts';
import type { OutputPipes } from '../../exec-driver/output/output-pipes.ts';
import type { Engine } from './engine.ts';

const statusFile = 'client-status';
const statusBytesMax = 16;
/**
 * Shell script that runs the engine client and writes its exit status to `statusFile`. That status
 * is either the container's or the client's own error code.
 */
const script = `directory=$1; shift; "$@"; echo $? >"$directory/${statusFile}"`;

/**
 * Starts an engine client that copies a container's output into the attempt directory. The client
 * outlives this process.
 *
 * @param args Client arguments, without the container name.
 */
export function startClient(
  engine: Engine,
  { directory, name, bootId }: { directory: string; name: string; bootId: string },
  args: readonly string[],
  hasStdin: boolean,
): { readonly identity: ProcessIdentity; readonly child: ChildProcess } {
  using attempt = Directory.open(directory);
  const outputs = [openLog(attempt, 'stdout'), openLog(attempt, 'stderr')];
  const stdio = [hasStdin ? 'pipe' : 'ignore', ...outputs] as const;
  const child = engine.detachShell(script, [directory, engine.program, ...args, name], stdio);
  for (const output of outputs) closeSync(output);
  const { pid = 0, stdin } = child;
  stdin?.on('error', () => undefined);
  return { identity: { pid, startTicks: readProcessStat(pid)?.startTicks ?? 0, bootId }, child };
}

export type StreamCopier = Pick<OutputPipes, 'copyStream' | 'lossOf'>;

/** What a record has in place of the client, if the copier reads the container's output. */
export function noClient(bootId: string): ProcessIdentity {
  return { pid: 0, startTicks: 0, bootId };
}

/** Whether the identity is that of a process, unlike the result of `noClient`. */
export function isClient({ pid }: ProcessIdentity): boolean {
  return pid !== 0;
}

/**
 * Passes the container's attach stream to the copier. The copier also inherits a lock on the log, which
 * shows any later daemon that it is still writing.
 *
 * @param onEnded Called when the stream has ended, unless this process has exited.
 */
export async function attachCopier(
  { engine, copier, clock }: { engine: Engine; copier: StreamCopier; clock: Clock },
  { directory, name }: { directory: string; name: string },
  onEnded: () => void,
): Promise<void> {
  using attempt = Directory.open(directory);
  using opened = new DisposableStack();
  const hold = (fd: number) => opened.adopt(fd, closeSync);
  const stdout = hold(openLog(attempt, 'stdout'));
  const stderr = hold(openLog(attempt, 'stderr'));
  if (!tryLock(stdout)) throw new MusterError('UNAVAILABLE', 'the log cannot be locked');
  await copier.copyStream(name, [hold(await engine.attach(name, clock)), stdout, stderr], onEnded);
}

/** Whether the client or the copier may still write to the attempt's logs. */
export function isAttached(directory: string, client: ProcessIdentity, bootId: string): boolean {
  if (isClient(client)) return isAlive(client, bootId);
  using attempt = Directory.find(directory);
  if (!attempt?.stat('stdout')) return false;
  using opened = new DisposableStack();
  return !tryLock(
    opened.adopt(attempt.openDescriptor('stdout', 'file', constants.O_WRONLY), closeSync),
  );
}

/** Completes the last line of both logs, and appends a `gapLine` to stderr. */
export async function markGap(directory: string, line: string): Promise<void> {
  using attempt = Directory.open(directory);
  for (const stream of ['stdout', 'stderr'] as const) {
    await using log = await attempt.openFile(stream, constants.O_RDWR | constants.O_APPEND);
    const last = Buffer.from('\n');
    await log.read(last, 0, 1, Math.max(0, logBytes(attempt, stream) - 1));
    if (String(last) !== '\n') await log.appendFile('\n');
    if (stream === 'stderr') await log.appendFile(line);
  }
}

/**
 * Reads the client's exit status, which normally equals the container's. If the engine was
 * unavailable or shut down, the client missed the container's exit, and the status is different or
 * undefined.
 */
export async function readClientStatus(directory: string): Promise<number | undefined> {
  using attempt = Directory.find(directory);
  const text = String((await attempt?.read(statusFile, statusBytesMax))?.bytes ?? '');
  return text === '' ? undefined : Number(text);
}
