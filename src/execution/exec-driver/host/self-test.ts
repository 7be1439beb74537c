/** The exec driver's self-test: the probes that runtimes run, and the combination of their results. */

import { randomUUID } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import {
  type IsolationLevel,
  isolationNames,
  isSandboxed,
  levelNumber,
} from '../../../domain/runtimes/isolation.ts';
import { type Limitation, limitationText } from '../../../domain/runtimes/limitation.ts';
import type { NetworkMode } from '../../../domain/runtimes/network-mode.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Driver, DriverCapabilities, DriverEvents, DriverExit, Launch } from '../../ports.ts';
import { driverDirectoryName } from './host.ts';
import type { ExecHost } from './host-types.ts';

/**
 * Timeout for one probe. A probe normally takes a few ms, but can take many seconds on a small
 * board just after boot, and a feature that times out stays disabled until the test is repeated.
 */
const probeMsMax = 60_000;

export const stderrLengthMax = 300;

interface Probe {
  readonly exit: DriverExit;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ProbeOptions {
  readonly network?: NetworkMode;
  readonly confinement?: Launch['confinement'];
  readonly memoryBytes?: number;
  /** See `Launch.series`. */
  readonly series?: string;
  readonly timeoutMs?: number;
  /** The directory for the probe's own, relative to the attempts directory. Default: the driver's. */
  readonly parent?: string;
  /** Kills the probe. */
  readonly abort?: AbortSignal;
  /** Places input files in the work directory. */
  before?(work: Directory): Promise<void>;
  /** Collects output files, if the command has succeeded. */
  after?(work: Directory): Promise<void>;
}

export interface DriverUnderTest extends Pick<Driver, 'signal'> {
  launchUnchecked(launch: Launch, events: DriverEvents): Promise<void>;
}

/** What a runtime's test has found to work on this machine. */
export interface Support {
  readonly levels: readonly IsolationLevel[];
  readonly limitations: readonly Limitation[];
  readonly features?: Partial<
    Pick<
      DriverCapabilities,
      'limits' | 'canConfine' | 'networkFeatures' | 'ociFeatures' | 'microvm'
    >
  >;
  /** Whether something that is installed failed to run. The test is then repeated later. */
  readonly hasFailed?: boolean;
}

export const noSupport: Support = { levels: [], limitations: [] };

/** Combines the results of the runtimes. Without the level `none`, the machine cannot run any command. */
export function mergeSupport(
  results: readonly Support[],
  { limitations }: Pick<ExecHost, 'limitations'>,
  levelMax: IsolationLevel,
): Omit<DriverCapabilities, 'driver' | 'ownUid'> {
  const isolationLevels = isolationNames.filter((level) =>
    results.some(({ levels }) => levels.includes(level)),
  );
  const [fault] = results.find(({ hasFailed }) => hasFailed)?.limitations.map(limitationText) ?? [];
  if (!isolationLevels.includes('none'))
    return {
      ...(fault && { fault }),
      isolationLevels: [],
      limits: 'rlimit',
      limitations: results[0]?.limitations ?? [],
    };
  const general = isSandboxed(levelMax)
    ? limitations
    : [{ reason: `levels above ${levelNumber(levelMax)} are disabled by the owner` }];
  let features: Support['features'] = {};
  for (const result of results) features = { ...features, ...result.features };
  return {
    isolationLevels,
    limits: 'rlimit',
    ...features,
    ...(fault && { fault }),
    limitations: [...general, ...results.flatMap((result) => result.limitations)],
  };
}

/** Describes a failed probe. stderr is always included, because it has bwrap's own error message. */
export function explain({ exitCode, signal, reason }: DriverExit, stderr: string): string {
  const parts = [
    reason ?? `exit status ${exitCode ?? signal}`,
    stderr.trim().slice(0, stderrLengthMax),
  ];
  return parts.filter(Boolean).join(': ');
}

/** Runs a command as an attempt that only the caller observes. Never rejects. */
export async function runProbe(
  deps: { driver: DriverUnderTest; host: Pick<ExecHost, 'attemptsDirectory'>; clock: Clock },
  level: IsolationLevel,
  command: readonly string[],
  options: ProbeOptions = {},
): Promise<Probe> {
  const { driver, host, clock } = deps;
  const { timeoutMs = probeMsMax, network = 'none', memoryBytes, series, abort } = options;
  const key = { taskId: `self-test-${randomUUID()}`, attempt: 1 };
  const directory = join(
    host.attemptsDirectory,
    options.parent ?? driverDirectoryName,
    `${key.taskId}.1`,
  );
  const launch: Launch = {
    key,
    directory,
    command,
    env: {},
    stdin: false,
    isolationLevel: level,
    network,
    ...(memoryBytes !== undefined && { memoryBytes }),
    ...(options.confinement && { confinement: options.confinement }),
    ...(series !== undefined && { series }),
    outputBytes: 1 << 20,
    leased: false,
  };
  const exited = Promise.withResolvers<DriverExit>();
  const kill = () => void driver.signal(key, 'SIGKILL').catch(() => undefined);
  const cancelDeadline = clock.after(timeoutMs, () => {
    exited.resolve(notStarted(level, `timed out after ${timeoutMs} ms`));
    kill();
  });
  abort?.addEventListener('abort', kill);
  try {
    using files = await Directory.create(directory, 0o700);
    await files.makeDirectory('work', 0o700);
    using work = files.openDirectory('work');
    await options.before?.(work);
    await driver.launchUnchecked(launch, {
      started: () => undefined,
      exited: (_key, exit) => exited.resolve(exit),
    });
    if (abort?.aborted) kill();
    const exit = await exited.promise;
    if (exit.exitCode === 0) await options.after?.(work);
    const read = async (name: string) =>
      String((await files.read(name, launch.outputBytes))?.bytes ?? '');
    return { exit, stdout: await read('stdout'), stderr: await read('stderr') };
  } catch (error) {
    const { message, details } = toMusterError(error);
    return { exit: notStarted(level, details ?? message), stdout: '', stderr: '' };
  } finally {
    cancelDeadline();
    abort?.removeEventListener('abort', kill);
    // After a timeout the probe may still be writing here. A failed removal must not prevent
    // startup.
    using parent = Directory.find(dirname(directory));
    await parent?.removeTree(basename(directory)).catch(() => undefined);
  }
}

function notStarted(isolationLevel: IsolationLevel, reason: string): DriverExit {
  const times = { startedAt: 0, endedAt: 0 };
  return { exitCode: null, reason, interrupted: false, usage: {}, isolationLevel, ...times };
}
