import { randomUUID } from 'node:crypto';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../lib/ports/clock.ts';
import type { DriverCapabilities, DriverExit, Launch } from '../ports.ts';
import type { ExecDriver } from './exec-driver.ts';
import { type ExecHost, ownDirectoryName } from './host.ts';

/**
 * How long one probe may take. A few ms do, but a small board that has just booted needs many seconds, and
 * what has not worked by then is off until the next start.
 */
const probeMsMax = 60_000;
/** Several times what a shell needs, and no more: a small board takes long to fill it. */
const probeMemoryBytes = 4 << 20;

/**
 * Fills twice the limit, which must end it; if none does, it ends well. In small pieces, which dd itself puts
 * together: older kernels end nobody for memory that a system call fills. A shell takes ten times as long.
 */
const memoryEater = `
whole=${2 * probeMemoryBytes}
command -v dd && exec dd if=/dev/zero of=/dev/null ibs=4096 obs=$whole count=$((whole / 4096))
x=0123456789abcdef; while [ \${#x} -lt $whole ]; do x=$x$x; done`;
/**
 * Tells what a sandbox must have changed: filter and privileges, network devices, the pid, and
 * whether the path $1 of the host can be seen.
 */
const sandboxProbe = `
while read -r name value; do
  case $name in Seccomp:|NoNewPrivs:) echo "$name$value" ;; esac
done </proc/self/status
while read -r name rest; do case $name in *:) echo "device $name" ;; esac; done </proc/net/dev
[ -e "$1" ] && echo "sees $1"
echo "pid $$"`;
const sandboxAnswer = 'NoNewPrivs:1\nSeccomp:2\ndevice lo:\npid 2\n';

interface Probe {
  readonly exit: DriverExit;
  readonly stdout: string;
  readonly stderr: string;
}

type SelfTestResult = Pick<DriverCapabilities, 'isolationLevels' | 'limits' | 'notes'>;

/** Really runs a command at each level, and declares what it has just seen working. */
export async function selfTest(
  driver: ExecDriver,
  host: ExecHost,
  levelMax: number,
  clock: Clock,
): Promise<SelfTestResult> {
  const run = (level: number, command: readonly string[], limited: boolean) =>
    runProbe({ driver, host, clock }, level, command, limited);
  const plain = run(0, ['sh', '-c', 'echo muster; exit 7'], false).then(
    ({ exit, stdout, stderr }) =>
      exit.exitCode === 7 && stdout === 'muster\n'
        ? null
        : `commands do not run: ${explain(exit, stderr)}`,
  );
  const limited = levelMax >= 1 ? testLimits(run, host) : null;
  const sandboxed = levelMax >= 2 && host.sandbox ? testSandbox(run, host) : null;
  const [plainProblem, limitResult, sandboxProblem] = await Promise.all([
    plain,
    limited,
    sandboxed,
  ]);
  if (plainProblem !== null) {
    return { isolationLevels: [], limits: 'rlimit', notes: [plainProblem] };
  }
  const hasSandbox = sandboxed !== null && sandboxProblem === null;
  return {
    isolationLevels: [0, ...(limitResult?.isEnforced ? [1] : []), ...(hasSandbox ? [2] : [])],
    limits: limitResult?.limits ?? 'rlimit',
    notes: [
      ...(levelMax < 2 ? [`levels above ${levelMax} are switched off by the owner`] : host.notes),
      ...(limitResult?.notes ?? []),
      ...(sandboxProblem === null ? [] : [sandboxProblem]),
    ],
  };
}

type Run = (level: number, command: readonly string[], limited: boolean) => Promise<Probe>;

interface LimitResult {
  readonly isEnforced: boolean;
  readonly limits: SelfTestResult['limits'];
  readonly notes: readonly string[];
}

async function testLimits(run: Run, host: ExecHost): Promise<LimitResult> {
  const { exit, stderr } = await run(1, ['sh', '-c', memoryEater], true);
  if (host.cgroups && exit.reason?.startsWith('OOM killed')) {
    return { isEnforced: true, limits: host.cgroups.kind, notes: [] };
  }
  // Without a control group, the shell cannot allocate any more, and fails or crashes.
  const isEnforced = exit.exitCode !== 0 && exit.reason === undefined && !exit.interrupted;
  const why = host.cgroups
    ? `control groups do not work (${explain(exit, stderr)})`
    : 'this daemon may not make control groups';
  const what = isEnforced
    ? 'memory is limited for each process only, CPU not at all'
    : 'nothing enforces them';
  return { isEnforced, limits: 'rlimit', notes: [`limits: ${why}; ${what}`] };
}

async function testSandbox(run: Run, host: ExecHost): Promise<string | null> {
  const hostFile = join(host.attemptsDirectory, ownDirectoryName, 'runner.sh');
  const { exit, stdout, stderr } = await run(2, ['sh', '-c', sandboxProbe, 'sh', hostFile], false);
  if (exit.exitCode === 0 && stdout === sandboxAnswer) return null;
  if (exit.exitCode !== 0)
    return `sandbox: bubblewrap does not work here: ${explain(exit, stderr)}`;
  return `sandbox: it does not isolate: ${JSON.stringify(stdout)}`;
}

function explain({ exitCode, signal, reason }: DriverExit, stderr: string): string {
  return reason ?? (stderr.trim().slice(0, 300) || `exit status ${exitCode ?? signal}`);
}

async function runProbe(
  deps: { driver: ExecDriver; host: ExecHost; clock: Clock },
  level: number,
  command: readonly string[],
  limited: boolean,
): Promise<Probe> {
  const { driver, host, clock } = deps;
  const key = { taskId: `self-test-${randomUUID()}`, attempt: 1 };
  const directory = join(host.attemptsDirectory, ownDirectoryName, key.taskId);
  const launch: Launch = {
    key,
    directory,
    command,
    env: {},
    stdin: false,
    isolationLevel: level,
    network: false,
    ...(limited ? { memoryBytes: probeMemoryBytes } : {}),
    outputBytes: 1 << 20,
    leased: false,
  };
  const exited = Promise.withResolvers<DriverExit>();
  const cancelDeadline = clock.after(probeMsMax, () => {
    exited.resolve(notStarted(level, `no answer within ${probeMsMax} ms`));
    driver.signal(key, 'SIGKILL').catch(() => undefined);
  });
  try {
    await mkdir(join(directory, 'work'), { recursive: true, mode: 0o700 });
    await driver.launchUnchecked(launch, {
      started: () => undefined,
      exited: (_key, exit) => exited.resolve(exit),
    });
    const exit = await exited.promise;
    const read = (name: string) => readFile(join(directory, name), 'utf8').catch(() => '');
    return { exit, stdout: await read('stdout'), stderr: await read('stderr') };
  } catch (error) {
    return { exit: notStarted(level, String(error)), stdout: '', stderr: '' };
  } finally {
    cancelDeadline();
    // After the deadline the probe may still be writing there: no reason for a node not to start.
    await rm(directory, { recursive: true, force: true }).catch(() => undefined);
  }
}

function notStarted(isolationLevel: number, reason: string): DriverExit {
  const times = { startedAt: 0, endedAt: 0 };
  return { exitCode: null, reason, interrupted: false, usage: {}, isolationLevel, ...times };
}
