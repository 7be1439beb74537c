/** Starts the daemon as a child process and waits until it is ready. */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants, type FileHandle, mkdir, open, readFile, rm } from 'node:fs/promises';
import { join, resolve as resolvePath } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { DaemonReport } from '../../daemon/model/start-report.ts';
import { type ErrorCode, fromErrorData, MusterError, toMusterError } from '../../lib/errors.ts';
import { longRunningEnvironment, subprocessArguments } from '../../lib/subprocess.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';

/** Converts the parsed flags of `up` or `join` to daemon arguments. */
export function daemonArguments(options: Readonly<Record<string, unknown>>): string[] {
  const given: string[] = [];
  for (const [key, flag] of Object.entries(daemonFlags)) {
    const value = options[key];
    if (value === true) given.push(flag);
    // A restart reads the file again, from another working directory.
    else if (typeof value === 'string')
      given.push(flag, key === 'config' ? resolvePath(value) : value);
  }
  if (options['gossipEncryption'] === false) given.push('--gossip-encryption', 'off');
  return given;
}

/** The flags of `addDaemonOptions`, keyed by commander's option names. */
const daemonFlags: Readonly<Record<string, string>> = {
  bind: '--bind',
  advertise: '--advertise',
  reach: '--reach',
  name: '--name',
  httpPort: '--http-port',
  linkPort: '--link-port',
  gatewayPort: '--gateway-port',
  gossipPort: '--gossip-port',
  memoryPort: '--memory-port',
  beaconPort: '--beacon-port',
  config: '--config',
  moved: '--moved',
  newIdentity: '--new-identity',
  acceptLoss: '--accept-loss',
};

/**
 * Flags for opening the log. This command may run as root, and the unprivileged daemon could have
 * replaced the log with a symbolic link or a FIFO, so the open must neither follow links nor block.
 */
const safeFlags = constants.O_NOFOLLOW | constants.O_NONBLOCK;
const logFlags = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | safeFlags;
const readyFd = 3;
const logTailLines = 5;

interface BackgroundOptions {
  readonly home: string;
  readonly args: readonly string[];
  /**
   * Environment variables for values that must not appear in the arguments, which all users can
   * see. Undefined unsets a variable.
   */
  readonly secrets?: Readonly<Record<string, string | undefined>>;
  readonly timeoutMs: number;
  /** Whether the daemon outlives this process. */
  readonly detached: boolean;
  readonly onReport: (report: DaemonReport) => void;
  /** Called immediately after the process is spawned. */
  readonly onSpawn?: (child: ChildProcess) => void;
}

/**
 * Spawns a daemon that logs to `logs/muster.log` in its data directory, and resolves once it is
 * ready. Rejects with the error that the daemon reports, with TIMEOUT, or with INTERNAL and the end
 * of the log.
 */
export async function startInBackground(
  cli: Cli,
  options: BackgroundOptions,
): Promise<{ child: ChildProcess; logPath: string }> {
  const directory = join(options.home, 'logs');
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const logPath = join(directory, 'muster.log');
  await using log = await openLog(logPath);
  const args = [...subprocessArguments('__daemon', import.meta.url), ...options.args];
  const child = startProgram(process.execPath, args, {
    stdio: ['ignore', log.fd, log.fd, 'pipe'],
    detached: options.detached,
    windowsHide: true,
    env: {
      ...longRunningEnvironment,
      ...cli.env,
      MUSTER_READY_FD: String(readyFd),
      MUSTER_HOME: options.home,
      ...options.secrets,
    },
  });
  options.onSpawn?.(child);
  await once(child, 'spawn').catch((error: unknown) => {
    throw notStarted(error);
  });
  await waitUntilReady(child, logPath, options);
  return { child, logPath };
}

/**
 * Opens the log for appending. When run as root, first replaces a log that has other hard links,
 * because the daemon inherits the descriptor and would gain write access to the linked file.
 */
async function openLog(path: string): Promise<FileHandle> {
  const file = await open(path, logFlags, 0o600);
  const { nlink } = await file.stat();
  if (nlink === 1 || process.getuid?.() !== 0) return file;
  await file.close();
  await rm(path, { force: true });
  return await open(path, logFlags | constants.O_EXCL, 0o600);
}

function notStarted(cause: unknown): MusterError {
  return new MusterError('UNAVAILABLE', 'cannot start the node', {
    details: cause instanceof Error ? cause.message : String(cause),
    suggestion: 'check that /proc and /dev are mounted and that the process limit is not reached',
    cause,
  });
}

async function waitUntilReady(
  child: ChildProcess,
  logPath: string,
  { timeoutMs, onReport }: BackgroundOptions,
): Promise<void> {
  // `stdio` makes this descriptor a readable pipe.
  const reports = child.stdio[readyFd] as Readable;
  const timeout = new AbortController();
  const failures = [
    once(child, 'error').then(([error]: readonly unknown[]) => {
      throw toMusterError(error);
    }),
    delay(timeoutMs, undefined, { signal: timeout.signal }).then(() =>
      notReady('TIMEOUT', 'timed out waiting for the node to become ready', logPath),
    ),
  ];
  const ready = readReports(reports, onReport).then((isReady) =>
    isReady ? undefined : notReady('INTERNAL', 'the node exited before it was ready', logPath),
  );
  try {
    await Promise.race([ready, ...failures]);
  } catch (error) {
    child.kill('SIGTERM');
    throw error;
  } finally {
    timeout.abort();
    for (const failure of failures) failure.catch(() => {});
    reports.destroy();
  }
}

/**
 * Resolves with true on `ready`, or false if the pipe closes first. Rejects with a reported error.
 */
async function readReports(
  reports: Readable,
  onReport: (report: DaemonReport) => void,
): Promise<boolean> {
  for await (const line of createInterface({ input: reports })) {
    // Only the daemon writes to this pipe, one report per line.
    const report = JSON.parse(line) as DaemonReport;
    if ('error' in report) throw fromErrorData(report.error);
    onReport(report);
    if ('ready' in report) return true;
  }
  return false;
}

/** Returns a daemon's log, or an empty string if it cannot be read. */
export function readLog(logPath: string): Promise<string> {
  return readFile(logPath, { encoding: 'utf8', flag: safeFlags }).catch(() => '');
}

async function notReady(code: ErrorCode, message: string, logPath: string): Promise<never> {
  const text = await readLog(logPath);
  const tail = text.trimEnd().split('\n').slice(-logTailLines).join(' | ');
  throw new MusterError(code, message, {
    details: `${logPath}: ${tail || 'empty'}`,
    suggestion: 'check the log, then try again',
  });
}
