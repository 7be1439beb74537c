import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import type { ImageSource, Launch } from '../../drivers/ports.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Assignment } from '../model/executor.ts';
import { inputOfImage, isolationLevels, progressFile, type TaskSpec } from '../model/spec.ts';
import { feedStdin } from './feed-stdin.ts';
import type { WorkerDeps } from './worker.ts';

export interface Preparation {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly isolationLevel: number;
  /** Its ports are in a network where it is alone. */
  readonly hasOwnNetwork: boolean;
  /** Aborted when the attempt is to end before its process was started. */
  readonly abort: AbortSignal;
  /** Aborted when the worker stops. */
  readonly stopping: AbortSignal;
  /** What is left of its lease now; Infinity: it needs none. */
  leaseLeftMs(): number;
}

/** Brings the inputs and starts the process. Rejects when it must not or cannot be started. */
export async function prepareAttempt(deps: WorkerDeps, preparation: Preparation): Promise<void> {
  const { directories, files, driver, log } = deps;
  const { assignment, directory, abort } = preparation;
  const { inputs = [], image: imageName } = assignment.spec;
  let archive: ImageSource['archive'];
  for (const input of inputs) {
    refuseIfAborted(abort);
    const fetch = () => files.fetchBlob(input.sha256, input.size_bytes);
    if (imageName !== undefined && input.path === inputOfImage(imageName)) {
      archive = { sha256: input.sha256, fetch };
    } else {
      const file = await unlessAborted(abort, fetch());
      await directories.placeInput(directory, input.path, file, input.mode ?? 0o644);
    }
  }
  for (const [path, handle] of Object.entries(assignment.spec.memory_inputs ?? {})) {
    refuseIfAborted(abort);
    const way = await deps.wayToRegion(assignment, { handle, size_bytes: 0 });
    const place = async (source: string) => {
      refuseIfAborted(abort);
      await directories.placeInput(directory, path, source, 0o644);
    };
    const where = { directory, signal: abort, roomBytes: () => directories.roomBytes() };
    await unlessAborted(abort, (await deps.regionFiles()).fetch(way, handle, where, place));
  }
  const tell = (message: string) => {
    const { taskId: task_id, attempt } = assignment;
    deps.send({ message_type: 'task_progress', data: { task_id, attempt, message } });
  };
  const { isolationLevel } = preparation;
  const fromMember = async () => {
    try {
      return await files.openImage(assignment.taskId, assignment.attempt);
    } catch (error) {
      if (toMusterError(error).code !== 'NOT_FOUND') throw error;
      return errorText(error);
    }
  };
  const how = archive ? { archive } : { fromMember };
  const { account = '' } = assignment;
  const source = { name: imageName ?? '', isolationLevel, abort, account, ...how };
  const image =
    imageName === undefined ? undefined : await unlessAborted(abort, driver.bring(source, tell));
  const secrets = await secretsOf(deps, assignment);
  refuseIfAborted(abort);
  const mounts = await mountsOf(deps, preparation);
  const launch = {
    ...launchOf(deps, preparation, image),
    ...(account !== '' && { account }),
    ...(secrets && { secrets }),
    ...(mounts && { mounts }),
  };
  await driver.launch(launch);
  // A signal that came while the driver was starting it may have found nothing to end.
  if (abort.aborted) await driver.signal(launch.key, 'SIGTERM');
  if (assignment.spec.stdin !== 'stream') return;
  const { taskId, attempt } = assignment;
  void feedStdin(deps, assignment, preparation.stopping).catch((error: unknown) => {
    log.debug('standard input ended early', {
      taskId,
      attempt,
      problem: toMusterError(error).message,
    });
  });
}

/** By where the program finds them. Asked for now, so that they are kept nowhere. */
async function secretsOf(
  { secretsOf: ask }: WorkerDeps,
  { spec: { secrets }, ...key }: Assignment,
): Promise<Launch['secrets']> {
  if (secrets === undefined) return undefined;
  const values = await ask(key);
  return Object.fromEntries(
    Object.entries(secrets).map(([name, place]) => [place, values[name] ?? '']),
  );
}

const cacheDirectory = '/work/.cache';

/** As the driver calls it: names of accounts may hold what no name of a folder can. */
export function cacheOf(account: string, name: string): string {
  return `${createHash('sha256').update(account).digest('hex').slice(0, 32)}.${name}`;
}

/** By where the program finds them. */
function cachesOf({ account = '', spec }: Assignment): Readonly<Record<string, string>> {
  return Object.fromEntries(
    (spec.caches ?? []).map((name) => [`${cacheDirectory}/${name}`, cacheOf(account, name)]),
  );
}

/** Looked up now: their owner has the last word. */
async function mountsOf(
  { sharedDirectory }: WorkerDeps,
  { assignment, isolationLevel }: Preparation,
): Promise<Launch['mounts']> {
  const { mounts } = assignment.spec;
  if (mounts === undefined) return undefined;
  const isWhole = isolationLevel >= isolationLevels.container;
  const found = Object.entries(mounts).map(
    async ([path, place]) => [place, await sharedDirectory(path, isWhole)] as const,
  );
  return Object.fromEntries(await Promise.all(found));
}

/** Who sends what an attempt needs may do so for ever: it can be ended meanwhile. */
async function unlessAborted<Result>(abort: AbortSignal, work: Promise<Result>): Promise<Result> {
  const { promise: aborted, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  abort.addEventListener('abort', stop, { once: true });
  try {
    refuseIfAborted(abort);
    const done = await Promise.race([work.then((result) => ({ result })), aborted]);
    refuseIfAborted(abort);
    if (done) return done.result;
    throw new Error('a race ends with one of the two');
  } finally {
    abort.removeEventListener('abort', stop);
  }
}

function refuseIfAborted(abort: AbortSignal): void {
  if (!abort.aborted) return;
  throw new MusterError('CONFLICT', 'it was ended before its process was started');
}

/** Tells programs that count processors how many threads to start, where it has reserved some. */
function cpuVariables(cpus: number | undefined): Readonly<Record<string, string>> {
  if (cpus === undefined) return {};
  const threads = String(Math.ceil(cpus));
  return {
    MUSTER_CPUS: String(cpus),
    // OpenMP, and with it OpenBLAS, MKL, BLIS, NumExpr and nproc.
    OMP_NUM_THREADS: threads,
    GOMAXPROCS: threads,
    RAYON_NUM_THREADS: threads,
    JULIA_NUM_THREADS: threads,
    PYTHON_CPU_COUNT: threads,
  };
}

/** Says a program where to listen: in its environment, and where its arguments name such a variable. */
function portVariables(ports: readonly Port[]): Readonly<Record<string, string>> {
  const [first] = ports;
  if (first === undefined) return {};
  const variables: Record<string, string> = { HOST: '127.0.0.1', PORT: String(first.container) };
  for (const { name, container } of ports) {
    variables[`MUSTER_PORT_${name.toUpperCase()}`] = String(container);
  }
  return variables;
}

interface Port {
  readonly name: string;
  /** As this node calls it. */
  readonly host: number;
  /** Where the program listens: the same, unless it has a network of its own. */
  readonly container: number;
}

function portsOf({ ports = {}, spec }: Assignment, hasOwnNetwork: boolean): readonly Port[] {
  return Object.entries(ports).map(([name, host]) => {
    const inside = hasOwnNetwork ? spec.ports?.[name]?.number : undefined;
    return { name, host, container: inside ?? host };
  });
}

function withPorts(argument: string, ports: Readonly<Record<string, string>>): string {
  return argument.replace(
    /\$(?:(PORT|MUSTER_PORT_[A-Z0-9_]+)\b|\{(PORT|MUSTER_PORT_[A-Z0-9_]+)\})/g,
    (text, plain: string | undefined, braced: string | undefined) =>
      ports[plain ?? braced ?? ''] ?? text,
  );
}

/** Names by paths, which are what a sandbox is made of. */
function placesOf(volumes: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(volumes).map(([name, path]) => [path, name]));
}

/**
 * Does what listens there need a way out of its network? Images are made for engines, where there always is
 * one.
 */
export function needsWayOut({ network, image }: TaskSpec): boolean {
  return network ?? image !== undefined;
}

function mayUseNetwork(spec: TaskSpec, isContainer: boolean, hasOwnNetwork: boolean): boolean {
  if (spec.ports === undefined) return spec.network ?? (spec.links !== undefined && isContainer);
  // In the network of this machine, who listens has to be reached.
  return isContainer || !hasOwnNetwork || needsWayOut(spec);
}

function launchOf(
  { baseEnv, nodeName, gpus }: WorkerDeps,
  preparation: Preparation,
  image: string | undefined,
): Launch {
  const { directory, isolationLevel, hasOwnNetwork } = preparation;
  const { taskId, attempt, spec, gpus: reserved = [] } = preparation.assignment;
  const access = gpus.access(reserved, isolationLevel >= isolationLevels.sandbox);
  const isContainer = isolationLevel >= isolationLevels.container;
  const ports = portsOf(preparation.assignment, hasOwnNetwork);
  // What is open to the network is the gateway's business.
  const portNames = portVariables(ports);
  const leaseMs = preparation.leaseLeftMs();
  if (leaseMs <= 0) {
    throw new MusterError('UNAVAILABLE', 'its lease ended before its process was started');
  }
  const { memory_bytes: memoryBytes, cpus, disk_bytes: diskBytes } = spec.resources ?? {};
  const { pids, output_bytes: outputBytes } = spec.limits ?? {};
  // The kernel sees a single file that is too large at once.
  const fileSizeBytes = spec.limits?.file_size_bytes ?? diskBytes;
  return {
    key: { taskId, attempt },
    directory,
    command: spec.command.map((argument) => withPorts(argument, portNames)),
    ...(image === undefined ? {} : { image }),
    ...(spec.entrypoint && { entrypoint: spec.entrypoint }),
    env: {
      // An image has a PATH of its own.
      ...(image === undefined && baseEnv),
      MUSTER_TASK: taskId,
      MUSTER_ATTEMPT_NUMBER: String(attempt),
      MUSTER_NODE: nodeName(),
      MUSTER_PROGRESS: posix.join(
        isolationLevel >= isolationLevels.sandbox ? '/' : directory,
        'work',
        progressFile,
      ),
      // Else what it prints is seen when it ends, or never.
      PYTHONUNBUFFERED: '1',
      // Where images have another home, too.
      ...(spec.caches && { XDG_CACHE_HOME: cacheDirectory }),
      ...cpuVariables(cpus),
      ...portNames,
      ...spec.env,
      // Last: what is reserved is not for the task to say. A container has no others.
      ...(!isContainer && access.env),
    },
    stdin: spec.stdin === 'stream' || spec.terminal === true,
    ...(spec.terminal && { terminal: true }),
    isolationLevel,
    network: mayUseNetwork(spec, isContainer, hasOwnNetwork),
    devices: access.devices,
    ...(spec.volumes && { volumes: placesOf(spec.volumes) }),
    ...(spec.caches && { caches: cachesOf(preparation.assignment) }),
    ...(spec.workdir !== undefined && { workdir: posix.resolve('/work', spec.workdir) }),
    ...(hasOwnNetwork && spec.ports && { ports }),
    ...(spec.links && { links: spec.links }),
    ...(isContainer && { gpus: reserved }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
    ...(cpus === undefined ? {} : { cpus }),
    ...(pids === undefined ? {} : { pids }),
    ...(fileSizeBytes === undefined ? {} : { fileSizeBytes }),
    ...(diskBytes === undefined ? {} : { diskBytes }),
    outputBytes: outputBytes ?? limits.outputBytesDefault,
    losesOldest: spec.lifetime === 'service',
    leased: spec.on_disconnect === 'exclusive',
    ...(Number.isFinite(leaseMs) ? { leaseMs } : {}),
  };
}
