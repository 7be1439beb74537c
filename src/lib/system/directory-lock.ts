import { link, readFile, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { nodeSocketPath } from '../data-directory.ts';
import { MusterError } from '../errors.ts';
import { isAlive, type ProcessIdentity, readBootId, readProcessStat } from './process-table.ts';

export const lockFileName = 'muster.pid';
/** Two daemons that start at the same moment take turns; more turns than this is no accident. */
const triesMax = 10;

/**
 * Makes sure that one daemon only uses a data folder. The lock names its process by pid and start time,
 * so that one left by a crash is known to be stale even when the pid is in use again.
 * Rejects with CONFLICT when another daemon runs. Resolves with how to let go.
 */
export async function lockHome(home: string): Promise<() => Promise<void>> {
  const path = join(home, lockFileName);
  const temporary = `${path}.${process.pid}`;
  const bootId = await readBootId();
  const startTicks = readProcessStat(process.pid)?.startTicks ?? 0;
  const mine: ProcessIdentity = { pid: process.pid, startTicks, bootId };
  await writeFile(temporary, JSON.stringify(mine), { mode: 0o600 });
  try {
    for (let tries = 0; tries < triesMax; tries++) {
      // A link appears whole or not at all, and never replaces another.
      if (await linked(temporary, path)) return () => rm(path, { force: true });
      const owner = await readOwner(path);
      if (owner && isAlive(owner, bootId)) throw alreadyRuns(home, `process ${owner.pid}`);
      // Containers that share a volume see nothing of each other's processes.
      if (await answers(nodeSocketPath(home))) throw alreadyRuns(home, 'in another container');
      await rm(path, { force: true });
    }
  } finally {
    await rm(temporary, { force: true });
  }
  throw alreadyRuns(home, 'another one is starting');
}

async function linked(from: string, to: string): Promise<boolean> {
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
    // Written above, in a folder that only this user may write to.
    return JSON.parse(await readFile(path, 'utf8')) as ProcessIdentity;
  } catch {
    return undefined;
  }
}

async function answers(socketPath: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = connect(socketPath);
  socket.once('connect', () => resolve(true));
  socket.once('error', () => resolve(false));
  const isThere = await promise;
  socket.destroy();
  return isThere;
}

function alreadyRuns(home: string, details: string): MusterError {
  return new MusterError('CONFLICT', `a node already runs in ${home}`, {
    details,
    suggestion: 'use it, stop it with `muster down`, or give this one another MUSTER_HOME',
  });
}
