/** Runs the daemon of `muster join --ephemeral` in a temporary data directory, and cleans up after it. */
import type { ChildProcess } from 'node:child_process';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { slurmAllocation } from '../../core/pools/model/allocation.ts';
import { endingOf } from '../../core/pools/model/ending.ts';
import type { DaemonReport } from '../../daemon/model/start-report.ts';
import { parseDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { parseSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { readLog, startInBackground } from '../daemon/launch.ts';
import { printVerificationCode } from '../daemon/up-down.ts';

/** Settings with which many workers can run on one machine, beside a permanent node. */
const defaults = {
  MUSTER_BIND: '127.0.0.1',
  MUSTER_HTTP_PORT: '0',
  MUSTER_GATEWAY_PORT: '0',
  MUSTER_BEACON_ENABLED: 'off',
  MUSTER_MEMORY_LEND: '0',
  MUSTER_BACKUPS_KEEP_MAX: '0',
  MUSTER_NTP_SERVERS: '',
  // Do not use a container engine, which would run tasks outside the resources allocated to this
  // worker.
  MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
};

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

interface Plan {
  readonly args: readonly string[];
  readonly timeoutMs: number;
  readonly join: string;
}

/** Returns the daemon's settings. The Slurm allocation caps the resources and the wall time. */
function settingsOf({ env }: Cli, { wallTime, idleTimeout }: Readonly<Record<string, unknown>>) {
  const settings: Record<string, string> = { MUSTER_EPHEMERAL_ENABLED: 'on' };
  for (const [name, value] of Object.entries(defaults)) settings[name] = env[name] ?? value;
  if (typeof wallTime === 'number') settings['MUSTER_EPHEMERAL_WALL_TIME'] = `${wallTime}ms`;
  if (typeof idleTimeout === 'number')
    settings['MUSTER_EPHEMERAL_IDLE_TIMEOUT'] = `${idleTimeout}ms`;
  const cap = (name: string, max: number, parse: (text: string) => number, text: string) => {
    const given = settings[name] ?? env[name];
    if (Number.isFinite(max) && (given === undefined || parse(given) > max)) settings[name] = text;
  };
  const { cpus, memoryBytes, remainingMs } = slurmAllocation(env, Date.now());
  cap('MUSTER_WORKER_CPUS', cpus, Number, String(cpus));
  cap('MUSTER_WORKER_MEMORY', memoryBytes, parseSize, `${memoryBytes / 1024}k`);
  cap('MUSTER_EPHEMERAL_WALL_TIME', remainingMs, parseDuration, `${Math.max(1, remainingMs)}ms`);
  return settings;
}

/** Resolves with 0 after a normal end. Rejects with UNAVAILABLE if the worker lost its cluster. */
export async function runEphemeralWorker(
  cli: Cli,
  options: Readonly<Record<string, unknown>>,
  { args, timeoutMs, join: target }: Plan,
): Promise<number> {
  const secrets = { ...settingsOf(cli, options), MUSTER_JOIN: target };
  // Load the code now, because a job's file systems may be gone when it is needed.
  const commands = await cli.daemonCode.commands();
  const makeIn = (parent: string) => mkdtemp(join(parent, 'muster-worker-'));
  // The directory holds images and the files of tasks, and /tmp is often in RAM.
  const home = await makeIn(cli.env['TMPDIR'] ?? '/var/tmp').catch(() => makeIn(tmpdir()));
  let daemon: ChildProcess | undefined;
  let exited: Promise<unknown> = Promise.resolve();
  const forward = (signal: NodeJS.Signals) => void daemon?.kill(signal);
  const onSpawn = (child: ChildProcess) => {
    daemon = child;
    exited = new Promise((resolve) => child.once('exit', resolve).once('error', resolve));
    for (const signal of signals) process.on(signal, forward);
  };
  const onReport = (report: DaemonReport) => {
    if ('digits' in report) printVerificationCode(cli, report);
    if (!('ready' in report)) return;
    const warning = report.warning === undefined ? '' : `\nwarning: ${printable(report.warning)}`;
    cli.note(`ephemeral worker ${printable(report.node)} is up${warning}`).catch(() => {});
  };
  try {
    if (options['lent'] === true) await (await cli.daemonCode.config()).markLent(home);
    const start = { home, args, timeoutMs, secrets, detached: false, onReport, onSpawn };
    const { logPath } = await startInBackground(cli, start);
    await exited;
    const log = await readLog(logPath);
    const ending = endingOf(log);
    if (!ending?.isConnected) {
      throw new MusterError('UNAVAILABLE', ending?.reason ?? 'the worker stopped unexpectedly', {
        details: log.trimEnd().split('\n').slice(-8).join(' | '),
        suggestion: 'check that this machine can reach the controller, and start a new worker',
      });
    }
    await cli.note(`${printable(ending.reason)}, and has left the cluster`);
    return 0;
  } finally {
    await exited;
    await commands.removeData(home);
    for (const signal of signals) process.off(signal, forward);
  }
}
