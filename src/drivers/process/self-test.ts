/**
 * The exec driver's startup self-test, which determines the isolation levels that work on this
 * machine.
 */

import { randomUUID } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type IsolationLevel, isAtLeast, isSandboxed, levelNumber } from '../model/isolation.ts';
import type { NetworkMode } from '../network/model/network-mode.ts';
import type { Driver, DriverCapabilities, DriverEvents, DriverExit, Launch } from '../ports.ts';
import { driverDirectoryName } from './host.ts';
import type { ExecHost } from './host-types.ts';

/**
 * Timeout for one probe. A probe normally takes a few ms, but can take many seconds on a small
 * board just after boot, and a feature that times out stays disabled until the test is repeated.
 */
const probeMsMax = 60_000;
/**
 * The probe's memory limit: several times what a shell needs, but low because a single-board
 * computer fills memory slowly.
 */
const probeMemoryBytes = 4 << 20;

/**
 * A script that fills twice the memory limit, and exits with 0 if nothing enforces the limit. dd
 * reads small blocks and copies them into one large buffer, because older kernels do not OOM-kill a
 * process for memory that a system call fills. Without dd, the script grows a shell variable, which
 * is ten times slower.
 */
const memoryEater = `
whole=${2 * probeMemoryBytes}
command -v dd && exec dd if=/dev/zero of=/dev/null ibs=4096 obs=$whole count=$((whole / 4096))
x=0123456789abcdef; while [ \${#x} -lt $whole ]; do x=$x$x; done`;
const listDevices =
  'while read -r name rest; do case $name in *:) echo "device $name" ;; esac; done </proc/net/dev';
/**
 * A script that prints what a sandbox must change: the seccomp mode, no_new_privs, the network
 * devices, the pid, and whether the host path $1 is visible.
 */
const sandboxProbe = `
while read -r name value; do
  case $name in Seccomp:|NoNewPrivs:) echo "$name$value" ;; esac
done </proc/self/status
${listDevices}
[ -e "$1" ] && echo "sees $1"
echo "pid $$"`;
const expectedSandboxOutput = 'NoNewPrivs:1\nSeccomp:2\ndevice lo:\npid 2\n';

const stderrLengthMax = 300;

interface Probe {
  readonly exit: DriverExit;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ProbeOptions {
  readonly network?: NetworkMode;
  readonly timeoutMs?: number;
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

type SelfTestResult = Pick<DriverCapabilities, 'isolationLevels' | 'limits' | 'notes'> & {
  /** Whether a sandbox can have outbound access from its own network namespace. */
  readonly hasOutbound: boolean;
  /** Whether commands or an installed sandbox failed to run. The cause may be temporary. */
  readonly hasFailed: boolean;
};

/** Runs a real command at each isolation level and reports the levels that work. */
export async function selfTest(
  driver: DriverUnderTest,
  host: ExecHost,
  levelMax: IsolationLevel,
  clock: Clock,
): Promise<SelfTestResult> {
  const run: Run = (...probe) => runProbe({ driver, host, clock }, ...probe);
  const plain = run('none', ['sh', '-c', 'echo muster; exit 7'], false).then(
    ({ exit, stdout, stderr }) =>
      exit.exitCode === 7 && stdout === 'muster\n'
        ? null
        : `commands do not run: ${explain(exit, stderr)}`,
  );
  const limited = isAtLeast(levelMax, 'limits') ? testLimits(run, host) : null;
  const sandboxed = isSandboxed(levelMax) && host.sandbox ? testSandbox(run, host) : null;
  const outbound = sandboxed && testOutbound(run);
  const [plainProblem, limitResult, sandboxProblem, outboundProblem] = await Promise.all([
    plain,
    limited,
    sandboxed,
    outbound,
  ]);
  if (plainProblem !== null) {
    return {
      isolationLevels: [],
      limits: 'rlimit',
      notes: [plainProblem],
      hasOutbound: false,
      hasFailed: true,
    };
  }
  const hasSandbox = sandboxed !== null && sandboxProblem === null;
  return {
    isolationLevels: [
      'none',
      ...(limitResult?.isEnforced ? (['limits'] as const) : []),
      ...(hasSandbox ? (['sandbox'] as const) : []),
    ],
    limits: limitResult?.limits ?? 'rlimit',
    notes: [
      ...(!isSandboxed(levelMax)
        ? [`levels above ${levelNumber(levelMax)} are disabled by the owner`]
        : host.notes),
      ...(limitResult?.notes ?? []),
      ...(sandboxProblem === null ? [] : [sandboxProblem]),
      ...(hasSandbox && outboundProblem !== null ? [outboundProblem] : []),
    ],
    hasOutbound: hasSandbox && outboundProblem === null,
    hasFailed: sandboxProblem !== null,
  };
}

type Run = (
  level: IsolationLevel,
  command: readonly string[],
  limited: boolean,
  options?: ProbeOptions,
) => Promise<Probe>;

interface LimitResult {
  readonly isEnforced: boolean;
  readonly limits: SelfTestResult['limits'];
  readonly notes: readonly string[];
}

async function testLimits(run: Run, host: ExecHost): Promise<LimitResult> {
  const { exit, stderr } = await run('limits', ['sh', '-c', memoryEater], true);
  if (host.cgroups && exit.reason?.startsWith('OOM killed')) {
    return { isEnforced: true, limits: host.cgroups.kind, notes: [] };
  }
  // Without a cgroup, the rlimit makes allocation fail, so the probe exits with an error or
  // crashes.
  const isEnforced = exit.exitCode !== 0 && exit.reason === undefined && !exit.interrupted;
  const cause = host.cgroups
    ? `cgroups do not work (${explain(exit, stderr)})`
    : 'this daemon is not permitted to create cgroups';
  const effect = isEnforced
    ? 'memory is limited per process only, and CPU is not limited'
    : 'limits are not enforced';
  return { isEnforced, limits: 'rlimit', notes: [`limits: ${cause}; ${effect}`] };
}

async function testSandbox(run: Run, host: ExecHost): Promise<string | null> {
  const hostFile = join(host.attemptsDirectory, driverDirectoryName, 'runner.sh');
  const { exit, stdout, stderr } = await run(
    'sandbox',
    ['sh', '-c', sandboxProbe, 'sh', hostFile],
    false,
  );
  if (exit.exitCode === 0 && stdout === expectedSandboxOutput) return null;
  if (exit.exitCode !== 0)
    return `sandbox: bubblewrap does not work here: ${explain(exit, stderr)}`;
  return `sandbox: isolation check failed: ${JSON.stringify(stdout + stderr.slice(0, stderrLengthMax))}`;
}

async function testOutbound(run: Run): Promise<string | null> {
  const { exit, stdout, stderr } = await run('sandbox', ['sh', '-c', listDevices], false, {
    network: 'outbound',
  });
  if (exit.exitCode === 0 && stdout.includes('device tap0:')) return null;
  return `network: sandboxes cannot have their own network with outbound access: ${explain(exit, stderr)}`;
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
  deps: { driver: DriverUnderTest; host: ExecHost; clock: Clock },
  level: IsolationLevel,
  command: readonly string[],
  limited: boolean,
  options: ProbeOptions = {},
): Promise<Probe> {
  const { driver, host, clock } = deps;
  const { timeoutMs = probeMsMax, network = 'none', abort } = options;
  const key = { taskId: `self-test-${randomUUID()}`, attempt: 1 };
  const directory = join(host.attemptsDirectory, driverDirectoryName, key.taskId);
  const launch: Launch = {
    key,
    directory,
    command,
    env: {},
    stdin: false,
    isolationLevel: level,
    network,
    ...(limited ? { memoryBytes: probeMemoryBytes } : {}),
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
