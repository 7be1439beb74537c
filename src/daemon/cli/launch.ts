import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../cli/cli.ts';
import type { DiscoveryView, RunningNodeView } from '../../cluster/discovery/api.ts';
import type { DoctorReport } from '../../cluster/doctor/model/diagnose.ts';
import { type ErrorCode, fromErrorData, MusterError, toMusterError } from '../../lib/errors.ts';
import { longRunningEnvironment, subprocessArguments } from '../../lib/executable.ts';
import type { Config } from '../../platform/config/model/config.ts';
import type { DaemonReport } from '../model/start-report.ts';

interface DaemonModule {
  /** Runs the node until it is stopped; resolves with the exit code. */
  main(argv: readonly string[], report: (report: DaemonReport) => void): Promise<number>;
}

interface CommandsModule {
  restoreBackup(
    directory: string,
    home: string,
  ): Promise<{
    readonly files: readonly string[];
    readonly createdAt: string;
    readonly isMoved: boolean;
  }>;
  removeState(home: string): Promise<void>;
  discover(
    argv: readonly string[],
    onHeard: (found: DiscoveryView) => void,
  ): Promise<DiscoveryView>;
  /** @param running what the node here tells; null: it does not run */
  examine(running: RunningNodeView | null): Promise<DoctorReport>;
}

interface ConfigModule {
  /** @param given `configPath`: another file than that of the home */
  readConfig(home: string, given: { readonly configPath: string | null }): Promise<Config>;
}

/**
 * The daemon's code, as far as commands run it in their own process. The entry hands it in, loaded when a
 * command needs it: so no other command pays for it, and none can depend on its insides.
 */
export interface DaemonCode {
  daemon(): Promise<DaemonModule>;
  commands(): Promise<CommandsModule>;
  config(): Promise<ConfigModule>;
}

/** The flags given to `up` or `join`, as the daemon's own. */
export function daemonArguments(options: Readonly<Record<string, unknown>>): string[] {
  const given: string[] = [];
  for (const [key, flag] of Object.entries(daemonFlags)) {
    const value = options[key];
    if (value === true) given.push(flag);
    else if (typeof value === 'string') given.push(flag, value);
  }
  if (options['gossipEncryption'] === false) given.push('--gossip-encryption', 'off');
  return given;
}

/** Flags of `addDaemonOptions`, by the names that commander gives their values. */
const daemonFlags: Readonly<Record<string, string>> = {
  bind: '--bind',
  name: '--name',
  httpPort: '--http-port',
  linkPort: '--link-port',
  gatewayPort: '--gateway-port',
  gossipPort: '--gossip-port',
  memoryPort: '--memory-port',
  agentRpc: '--agent-rpc',
  beaconPort: '--beacon-port',
  config: '--config',
  moved: '--moved',
  newIdentity: '--new-identity',
  acceptLoss: '--accept-loss',
};

const readyFd = 3;
const logTailLines = 5;

interface BackgroundOptions {
  readonly home: string;
  readonly args: readonly string[];
  /**
   * Variables with what its arguments must not say, since every user of the machine sees them. Undefined
   * takes one away.
   */
  readonly secrets?: Readonly<Record<string, string | undefined>>;
  readonly timeoutMs: number;
  /** Does it outlive this process? */
  readonly detached: boolean;
  readonly onReport: (report: DaemonReport) => void;
  /** Called as soon as there is a process. */
  readonly onSpawn?: (child: ChildProcess) => void;
}

/**
 * Starts a daemon as a process of its own, with its output in `logs/muster.log` of its home, and resolves
 * once it is ready. Rejects with the error it reports, TIMEOUT, or INTERNAL with the end of its log.
 */
export async function startInBackground(
  cli: Cli,
  options: BackgroundOptions,
): Promise<{ child: ChildProcess; logPath: string }> {
  const directory = join(options.home, 'logs');
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const logPath = join(directory, 'muster.log');
  await using log = await open(logPath, 'a', 0o600);
  const args = [...subprocessArguments('__daemon', import.meta.url), ...options.args];
  const child = spawn(process.execPath, args, {
    stdio: ['ignore', log.fd, log.fd, 'pipe'],
    detached: options.detached,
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

function notStarted(cause: unknown): MusterError {
  return new MusterError('UNAVAILABLE', 'the node cannot be started', {
    details: cause instanceof Error ? cause.message : String(cause),
    suggestion: 'are /proc and /dev mounted, and may this user start more processes?',
    cause,
  });
}

async function waitUntilReady(
  child: ChildProcess,
  logPath: string,
  { timeoutMs, onReport }: BackgroundOptions,
): Promise<void> {
  // `stdio` says that it is a pipe that we read.
  const reports = child.stdio[readyFd] as Readable;
  const timeout = new AbortController();
  const failures = [
    once(child, 'error').then(([error]: readonly unknown[]) => {
      throw toMusterError(error);
    }),
    delay(timeoutMs, undefined, { signal: timeout.signal }).then(() =>
      notReady('TIMEOUT', 'the node did not get ready in time', logPath),
    ),
  ];
  const ready = readReports(reports, onReport).then((isReady) =>
    isReady ? undefined : notReady('INTERNAL', 'the node ended before it was ready', logPath),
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

/** True at `ready`, false when the reports end before it; rejects with the error reported. */
async function readReports(
  reports: Readable,
  onReport: (report: DaemonReport) => void,
): Promise<boolean> {
  for await (const line of createInterface({ input: reports })) {
    // The daemon writes these lines and nothing else there.
    const report = JSON.parse(line) as DaemonReport;
    if ('error' in report) throw fromErrorData(report.error);
    onReport(report);
    if ('ready' in report) return true;
  }
  return false;
}

async function notReady(code: ErrorCode, message: string, logPath: string): Promise<never> {
  const text = await readFile(logPath, 'utf8').catch(() => '');
  const tail = text.trimEnd().split('\n').slice(-logTailLines).join(' | ');
  throw new MusterError(code, message, {
    details: `${logPath}: ${tail || 'empty'}`,
    suggestion: 'see its log, then try again',
  });
}
