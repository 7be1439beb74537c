/** The lock file that gives one daemon exclusive use of a data directory. */
import { link, readFile, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { nodeSocketPath } from '../data-directory.ts';
import { MusterError } from '../errors.ts';
import { isAlive, type ProcessIdentity, readBootId, readProcessStat } from './process-table.ts';

export const lockFileName = 'muster.pid';
/**
 * How many times to try taking the lock. Daemons that start simultaneously may need a few tries,
 * but more than this indicates a real conflict.
 */
const triesMax = 10;

/**
 * Locks a data directory and resolves with the unlock function. The lock identifies its process by
 * pid and start time, so a stale lock is detected even if the pid has been reused. Rejects with
 * CONFLICT if another daemon is running.
 */
export async function lockDataDirectory(home: string): Promise<() => Promise<void>> {
  const path = join(home, lockFileName);
  const temporary = `${path}.${process.pid}`;
  const bootId = await readBootId();
  const startTicks = readProcessStat(process.pid)?.startTicks ?? 0;
  const identity: ProcessIdentity = { pid: process.pid, startTicks, bootId };
  // Remove the file and create it exclusively. Root also takes this lock, and must not write
  // through a link that the daemon has left here.
  await rm(temporary, { force: true });
  await writeFile(temporary, JSON.stringify(identity), { mode: 0o600, flag: 'wx' });
  try {
    for (let tries = 0; tries < triesMax; tries++) {
      // `link` is atomic and never replaces an existing file.
      if (await tryLink(temporary, path)) return () => rm(path, { force: true });
      const owner = await readOwner(path);
      if (owner && isAlive(owner, bootId)) throw alreadyRunning(home, `process ${owner.pid}`);
      // Containers that share a volume cannot see each other's processes, so also probe the socket.
      if (await isListening(nodeSocketPath(home)))
        throw alreadyRunning(home, 'the daemon runs in another container');
      await rm(path, { force: true });
    }
  } finally {
    await rm(temporary, { force: true });
  }
  throw alreadyRunning(home, 'another daemon is starting');
}

async function tryLink(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to);
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EEXIST') return false;
    throw error;
  }
}

async function readOwner(path: string): Promise<ProcessIdentity | undefined> {
  try {
    // Written by `lockDataDirectory`, in a directory that only this user can write to.
    return JSON.parse(await readFile(path, 'utf8')) as ProcessIdentity;
  } catch {
    return undefined;
  }
}

async function isListening(socketPath: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = connect(socketPath);
  socket.once('connect', () => resolve(true));
  socket.once('error', () => resolve(false));
  const isConnected = await promise;
  socket.destroy();
  return isConnected;
}

function alreadyRunning(home: string, details: string): MusterError {
  return new MusterError('CONFLICT', `a node is already running in ${home}`, {
    details,
    suggestion: 'use that node, stop it with `muster system down`, or set a different MUSTER_HOME',
  });
}
