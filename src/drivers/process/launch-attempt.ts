import { basename, isAbsolute, relative } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { AttemptGroup, Cgroups, GroupLimits } from '../../lib/linux/cgroups.ts';
import { readUptimeMs } from '../../lib/system/clock.ts';
import { threadsByUid } from '../../lib/system/process-table.ts';
import { stopSignalOf } from '../images/model/documents.ts';
import type { Launch } from '../ports.ts';
import { attemptName, isUnclaimed } from './attempt.ts';
import { diskBytesDefault } from './disk-usage.ts';
import type { ExecHost } from './host.ts';
import type { LaunchRecord, Rlimits } from './launch-script.ts';
import type { OutputPipes } from './output-pipes.ts';
import { closeDirectory, openDirectory, wrappersOf, writeStartFiles } from './prepare-directory.ts';
import { leaseEnd, type Runner, type RunnerNetwork, writeLease } from './runner.ts';
import { removeSecrets, writeSecrets } from './secret-files.ts';
import { StdinStream } from './stdin-stream.ts';

/** The lease of a leased attempt until the first `renewLease`, when the launch names none. */
const firstLeaseMs = 30_000;

/** An attempt that a runner can be told to execute. */
export interface PreparedAttempt {
  readonly record: LaunchRecord;
  readonly group: AttemptGroup | undefined;
  readonly stdin: StdinStream | undefined;
}

export interface PrepareDeps {
  readonly host: ExecHost;
  readonly cgroups: Cgroups | undefined;
  readonly outputs: OutputPipes | undefined;
}

/**
 * Fills the attempt's folder and makes its control group.
 *
 * @param runner who is going to execute it
 * @param begun resolves when the command has opened its stdin
 * @throws the system's error, or CONFLICT when the folder was launched before; nothing is left behind.
 */
export async function prepareAttempt(
  { host, cgroups, outputs }: PrepareDeps,
  launch: Launch,
  runner: Runner,
  begun: Promise<void>,
): Promise<PreparedAttempt> {
  const uid = host.uidBase === undefined ? undefined : host.uidBase + runner.slot;
  const { directory } = launch;
  if (!(await isUnclaimed(directory))) {
    throw new MusterError('CONFLICT', 'this attempt was started before', {
      details: directory,
      suggestion: 'adopt it, or use a new folder',
    });
  }
  let group: AttemptGroup | undefined;
  let stdin: StdinStream | undefined;
  let secretsFolder: string | undefined;
  let output: ReturnType<OutputPipes['open']> | undefined;
  try {
    const wanted = cgroups && groupLimits(launch);
    if (wanted) group = cgroups.create(attemptName(launch.key), wanted, uid);
    await openDirectory(directory, uid, outputs !== undefined);
    output = outputs?.open(directory, runner, uid);
    if (launch.secrets) secretsFolder = await writeSecrets(launch, uid);
    const record = {
      ...recordOf(host, launch, runner, group !== undefined, output?.name),
      ...(await ofImage(host, launch)),
      ...(secretsFolder === undefined ? {} : { secretsFolder }),
    };
    const rlimits = await processLimits(host, launch, group !== undefined, uid);
    if (launch.stdin) stdin = await StdinStream.create(directory, host.programs.mkfifo, begun);
    if (launch.leased) await writeLease(directory, leaseEnd(launch.leaseMs ?? firstLeaseMs));
    const name = directoryName(host, directory);
    const { network } = runner;
    await writeStartFiles({ host, launch, network, record, name, group, rlimits });
    await output?.ready;
    return { record, group, stdin };
  } catch (error) {
    stdin?.abandon();
    if (output) await outputs?.finish(output.name);
    host.cpuPins.release(attemptName(launch.key));
    await group?.remove();
    await removeSecrets(secretsFolder).catch(() => undefined);
    if (uid !== undefined) await closeDirectory(directory).catch(() => undefined);
    throw error;
  }
}

/** Where its runner has to be: a sandbox without network starts in an empty one, where that can be made. */
export function networkOf({ sandbox }: ExecHost, launch: Launch): RunnerNetwork {
  if (launch.isolationLevel < 2 || !sandbox?.hasEmptyNetworks) return 'host';
  const isOwn = launch.ports !== undefined || launch.links !== undefined;
  if (isOwn) return launch.network ? 'online' : 'own';
  return launch.network ? 'host' : 'empty';
}

/** What an attempt used is what the meter of its uid shows afterwards, less this. */
function readMeter({ uidBase, cgroups }: ExecHost, { slot, metered }: Runner) {
  return uidBase === undefined ? undefined : (metered ?? cgroups?.meterOfUid(uidBase + slot));
}

function recordOf(
  host: ExecHost,
  launch: Launch,
  runner: Runner,
  grouped: boolean,
  pipes: string | undefined,
): LaunchRecord {
  const { isolationLevel, stdin, leased, outputBytes, memoryBytes, pids, fileSizeBytes } = launch;
  const [wrapper] = wrappersOf(host, launch).at(-1) ?? [];
  const meteredBefore = readMeter(host, runner);
  const uptimeMs = readUptimeMs();
  const cpuIds = host.cpuPins.take(attemptName(launch.key), launch.cpus);
  const diskBytes = launch.diskBytes ?? diskBytesDefault(launch.directory);
  return {
    isolationLevel,
    stdin,
    leased,
    outputBytes,
    ...(launch.losesOldest && { losesOldest: true }),
    ...(launch.terminal && { terminal: true }),
    ...(diskBytes === undefined ? {} : { diskBytes }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
    ...(pids === undefined ? {} : { pids }),
    ...(fileSizeBytes === undefined ? {} : { fileSizeBytes }),
    ...(wrapper === undefined ? {} : { wrapper: basename(wrapper) }),
    ...(pipes === undefined ? {} : { pipes }),
    ...(cpuIds === undefined ? {} : { cpuIds }),
    grouped,
    ...(launch.volumes === undefined ? {} : { volumes: launch.volumes }),
    ...(uptimeMs === undefined ? {} : { uptimeMs }),
    ...(meteredBefore === undefined ? {} : { meteredBefore }),
  };
}

async function ofImage({ images }: ExecHost, { image, directory }: Launch) {
  if (image === undefined) return {};
  const { config } = await images.use(image, directory);
  return { stopSignal: stopSignalOf(config.config?.StopSignal) };
}

/** The attempt's folder below the folder of all attempts. */
export function directoryName({ attemptsDirectory }: ExecHost, directory: string): string {
  return relative(attemptsDirectory, directory);
}

/**
 * Refuses what a runner or a process could not be told exactly.
 *
 * @throws INVALID_ARGUMENT
 */
export function checkLaunch(host: ExecHost, launch: Launch): void {
  const refuse = (message: string, details: string) => {
    throw new MusterError('INVALID_ARGUMENT', message, { details });
  };
  const name = directoryName(host, launch.directory);
  if (isAbsolute(name) || !/^[\w.-]+(\/[\w.-]+)*$/.test(name) || name.split('/').includes('..')) {
    refuse('an attempt needs a folder below the folder of all attempts', launch.directory);
  }
  const key = attemptName(launch.key);
  if (!/^[\w.-]+$/.test(key)) refuse('a task id consists of letters, digits, _, - and .', key);
  if (launch.command.length === 0 && !launch.image) refuse('there is no command', launch.directory);
  if (launch.image !== undefined && launch.isolationLevel < 2) {
    refuse('an image needs a sandbox', `isolation level ${launch.isolationLevel}`);
  }
  if (launch.command.some((word) => word.includes('\0'))) {
    refuse('a command cannot contain a NUL byte', JSON.stringify(launch.command).slice(0, 200));
  }
  for (const [place, value] of Object.entries(launch.secrets ?? {})) {
    const isFile = place.startsWith('/');
    if (isFile && launch.isolationLevel < 2) refuse('only a sandbox has secrets as files', place);
    if (!(isFile ? /^\/run\/secrets\/\w[\w.-]*$/ : /^[A-Za-z_]\w*$/).test(place)) {
      refuse('a secret is a variable, or a file below /run/secrets', place);
    }
    if (value.includes('\0')) refuse('a secret cannot contain a NUL byte', place);
  }
  for (const [place, volume] of Object.entries(launch.volumes ?? {})) {
    if (launch.isolationLevel < 2) refuse('only a sandbox has volumes', volume);
    if (!/^\w[\w.-]*$/.test(volume)) refuse('this is no name of a volume', volume);
    if (!place.startsWith('/') || place.includes('\0')) refuse('a volume needs a path', place);
  }
  for (const [variable, value] of Object.entries(launch.env)) {
    if (!/^[A-Za-z_]\w*$/.test(variable)) refuse('this is not a variable name', variable);
    if (value.includes('\0')) refuse('a variable cannot contain a NUL byte', variable);
  }
}

/** bwrap's two own processes. */
const sandboxProcesses = 2;
/** The runner, and for a leased attempt its guard and the guard's sleep. */
const runnerProcesses = 1;
const guardProcesses = 2;

/** What a control group is to enforce; undefined when none is needed. */
function groupLimits(launch: Launch): GroupLimits | undefined {
  const { memoryBytes, cpus, pids, isolationLevel } = launch;
  if (memoryBytes === undefined && cpus === undefined && pids === undefined) return undefined;
  const own = isolationLevel >= 2 ? sandboxProcesses : 0;
  return {
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
    ...(cpus === undefined ? {} : { cpus }),
    ...(pids === undefined ? {} : { pids: pids + own }),
  };
}

/**
 * What rlimits are to enforce: the file size always, memory (of each process) and processes only where
 * no control group does. RLIMIT_NPROC counts everything of the uid: with a uid of its own that is the
 * attempt and its supervisors; in a sandbox that is counted anew, what is in there; else what runs there
 * now is added. An attempt that names no number of processes has the usual one, but for the last case: to
 * count those of others takes too long.
 */
async function processLimits(
  { sandbox }: ExecHost,
  launch: Launch,
  hasGroup: boolean,
  ownUid: number | undefined,
): Promise<Rlimits> {
  const { memoryBytes, pids, fileSizeBytes, leased, isolationLevel } = launch;
  const size = fileSizeBytes === undefined ? {} : { fileSizeBytes };
  const memory = hasGroup || memoryBytes === undefined ? {} : { dataBytes: memoryBytes };
  const isCountedAnew = isolationLevel >= 2 && sandbox?.countedAnew !== undefined;
  const isCounted = pids === undefined ? ownUid !== undefined || isCountedAnew : !hasGroup;
  if (!isCounted) return { ...size, ...memory };
  const own = isolationLevel >= 2 ? sandboxProcesses : 0;
  const inside = own + (pids ?? limits.processesDefault);
  if (isCountedAnew) return { ...size, ...memory, processes: inside };
  const supervisors = runnerProcesses + (leased ? guardProcesses : 0);
  const others =
    ownUid === undefined ? ((await threadsByUid()).get(process.getuid?.() ?? 0) ?? 0) : supervisors;
  return { ...size, ...memory, processes: others + inside };
}
