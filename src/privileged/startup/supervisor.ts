/** Starts the privileged process under a shell that restarts it after a crash. */

import { readFile, writeFile } from 'node:fs/promises';
import { MusterError } from '../../lib/errors.ts';
import { startSurvivor } from '../../lib/linux/workload-scope.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { longRunningEnvironment } from '../../lib/subprocess.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  readProcessStat,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { supervisorRecordPath } from '../paths.ts';

/**
 * The supervisor script, which restarts the privileged process until it exits with status 0. Only
 * the first run writes to the pipe that `replacePrivilegedProcess` reads. If that run fails to
 * start, the function reports the error and kills the supervisor.
 */
const script = `
exec 3>&1 >/dev/null 2>&1
"$@" >&3 2>&3 3>&- &
exec 3>&-
wait $!
while [ $? != 0 ]; do sleep 1; "$@"; done`;

/** Time for the previous privileged process to finish its work before it is killed. */
const stopMsMax = 10_000;
const pollMs = 10;

/**
 * Replaces the node's privileged process, and resolves when the new one accepts connections. Attempts keep
 * running. The caller must hold the lock of the data directory. Rejects with UNAVAILABLE.
 *
 * @param command Runs the privileged process.
 */
export async function replacePrivilegedProcess(
  home: string,
  command: readonly string[],
  clock: Clock,
): Promise<void> {
  const recordPath = supervisorRecordPath(home);
  const bootId = await readBootId();
  await stopPrevious(recordPath, bootId, clock);
  // The privileged process reads the same settings as the daemon, but has no use for its secrets.
  const {
    MUSTER_JOIN: _code,
    MUSTER_GOSSIP_KEY: _key,
    OTEL_EXPORTER_OTLP_HEADERS: _headers,
    // Podman would pass systemd's socket on to containers.
    NOTIFY_SOCKET: _socket,
    ...env
  } = process.env;
  const child = startSurvivor('/bin/sh', ['-c', script, 'muster-supervisor', ...command], {
    env: { ...longRunningEnvironment, ...env, MUSTER_HOME: home },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const { pid = 0 } = child;
  const identity = { pid, startTicks: readProcessStat(pid)?.startTicks ?? 0, bootId };
  await writeFile(recordPath, JSON.stringify(identity), { mode: 0o600 });
  let output = '';
  for await (const chunk of child.stdout.iterator({ destroyOnReturn: false })) {
    output += String(chunk);
    if (!output.endsWith('ready\n')) continue;
    child.stdout.destroy();
    return;
  }
  child.kill('SIGKILL');
  throw new MusterError('UNAVAILABLE', 'the privileged process of this node did not start', {
    details: output.trim().slice(-1000),
  });
}

async function stopPrevious(recordPath: string, bootId: string, clock: Clock): Promise<void> {
  const supervisor = await readFile(recordPath, 'utf8')
    // Only root can write this file. It is incomplete after a power cut.
    .then((record) => JSON.parse(record) as ProcessIdentity)
    .catch(() => undefined);
  if (supervisor === undefined || !isAlive(supervisor, bootId)) return;
  // Freeze the supervisor, so that it cannot start another child while its children are listed.
  sendSignal(supervisor.pid, 'SIGSTOP');
  const children = (await readProcessTable()).filter((each) => each.parentPid === supervisor.pid);
  sendSignal(supervisor.pid, 'SIGKILL');
  const deadline = clock.now() + stopMsMax;
  for (const { pid, startTicks } of children) {
    sendSignal(pid, 'SIGTERM');
    while (isAlive({ pid, startTicks, bootId }, bootId)) {
      if (clock.now() > deadline) sendSignal(pid, 'SIGKILL');
      await pause(clock, pollMs);
    }
  }
}
