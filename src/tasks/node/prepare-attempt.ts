/**
 * Prepares an attempt on a node: fetches inputs, image and secrets, builds the launch spec and
 * starts it.
 */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import { privilegedReasons } from '../../drivers/container/model/privileges.ts';
import { driverLimits } from '../../drivers/limits.ts';
import type { NetworkMode } from '../../drivers/network/model/network-mode.ts';
import type { ImageSource, Launch } from '../../drivers/ports.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { traceHeaders } from '../../lib/request-context.ts';
import { restoreLayout } from '../checkpoints/node.ts';
import { taskLimits } from '../limits.ts';
import type { Assignment } from '../model/assignment.ts';
import type { Fetched } from '../model/local-restart.ts';
import { rankCommand, rankVariables } from '../model/multi-node.ts';
import { setupIdentities, setupSpecOf, setupVariables } from '../model/setup.ts';
import { inputOfImage, isolationLevels, progressFile } from '../model/spec.ts';
import { wantsReceipt } from '../receipts/model/statement.ts';
import type { EnvironmentBuilder } from './environment-builder.ts';
import { feedStdin } from './feed-stdin.ts';
import { mountsOf, uploadsOf } from './launch-mounts.ts';
import type { TransferTimer } from './transfer-timer.ts';
import type { WorkerDeps } from './worker-deps.ts';

export interface Preparation {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly isolationLevel: number;
  readonly network: NetworkMode;
  /** The values of an earlier launch, which are not fetched again. */
  readonly fetched: Fetched;
  readonly timer: TransferTimer;
  /** Aborted when the attempt is stopped before its process has started. */
  readonly abort: AbortSignal;
  /** Aborted when the worker stops. */
  readonly stopping: AbortSignal;
  /** The remaining lease time, or Infinity if the attempt needs no lease. */
  leaseLeftMs(): number;
  readonly builder: EnvironmentBuilder;
  /** The network mode of the setup command. */
  readonly setupNetwork: NetworkMode;
  /** Calls `launch`, which starts the setup command. Rejects unless that command succeeds. */
  superviseSetup(launch: () => Promise<void>): Promise<void>;
}

/** Archives that are downloaded while an earlier one is being extracted. */
const prefetchedArchives = 3;

/** Fills the working directory. An input that is the task's image is returned instead. */
async function placeFiles(deps: WorkerDeps, preparation: Preparation) {
  const { directories, files } = deps;
  const { assignment, directory, abort, timer } = preparation;
  const { inputs = [], image: imageName } = assignment.spec;
  let archive: ImageSource['archive'];
  for (const input of [...inputs, ...uploadsOf(assignment)]) {
    throwIfAborted(abort);
    const fetch = () => files.fetchBlob(input.sha256, input.size_bytes);
    if (imageName !== undefined && input.path === inputOfImage(imageName)) {
      archive = {
        sha256: input.sha256,
        fetch: () => files.openBlob(input.sha256, input.size_bytes),
      };
    } else {
      const place = async () => {
        await unlessAborted(abort, fetch());
        const content = await files.openBlob(input.sha256, input.size_bytes);
        try {
          await unlessAborted(
            abort,
            directories.placeInput(directory, input.path, content, input.mode ?? 0o644),
          );
        } finally {
          content.destroy();
        }
      };
      await timer.measure('inputs', place, input.size_bytes);
    }
  }
  for (const [path, handle] of Object.entries(assignment.spec.memory_inputs ?? {})) {
    throwIfAborted(abort);
    const regionAccess = await deps.requestRegionAccess(assignment, { handle, size_bytes: 0 });
    const place = async (content: Readable) => {
      throwIfAborted(abort);
      await directories.placeInput(directory, path, content, 0o644);
    };
    const where = { signal: abort, headroomBytes: () => directories.headroomBytes() };
    await unlessAborted(
      abort,
      (await deps.regionFiles()).fetch(regionAccess, handle, where, place),
    );
  }
  return { archive, dependencyDigest: await extractSynced(deps, preparation) };
}

/** Resolves with the digest of the synced files on which the setup command depends. */
async function extractSynced(
  { directories, files }: WorkerDeps,
  { assignment, directory, abort, timer }: Preparation,
): Promise<string> {
  const { sync, setup } = assignment.spec;
  const archives = sync?.archives ?? [];
  const downloads: Promise<string>[] = [];
  let entriesMax: number = taskLimits.syncEntriesMax;
  let digest = 0n;
  let dependsOnAll = false;
  for (const [index, { sha256, size_bytes: sizeBytes }] of archives.entries()) {
    for (const next of archives.slice(downloads.length, index + 1 + prefetchedArchives)) {
      const download = files.fetchBlob(next.sha256, next.size_bytes);
      // A failure is reported below, when the archive is needed.
      download.catch(() => {});
      downloads.push(download);
    }
    const extract = async () => {
      await unlessAborted(abort, Promise.resolve(downloads[index]));
      const content = await files.openBlob(sha256, sizeBytes);
      const options = { kind: 'sync', entriesMax, ...(setup !== undefined && { setup }) } as const;
      const extraction = directories.extract(directory, content, options);
      return await unlessAborted(abort, extraction).finally(() => content.destroy());
    };
    const extracted = await timer.measure('inputs', extract, sizeBytes);
    entriesMax = Math.max(0, entriesMax - extracted.entries);
    digest ^= BigInt(`0x${extracted.dependencyDigest}`);
    dependsOnAll ||= extracted.dependsOnAll;
  }
  return dependsOnAll ? archives.map(({ sha256 }) => sha256).join() : digest.toString(16);
}

/** Runs after the setup command, so that a checkpoint never becomes part of a cached environment. */
async function restoreCheckpoint(deps: WorkerDeps, preparation: Preparation): Promise<void> {
  const { directories, files } = deps;
  const { assignment, directory, abort, timer } = preparation;
  for (const file of await unlessAborted(abort, restoreLayout(deps, assignment, directory))) {
    const place = async () => {
      await unlessAborted(abort, files.fetchBlob(file.sha256, file.size_bytes));
      const content = await files.openBlob(file.sha256, file.size_bytes);
      const placed = directories.placeInput(directory, file.path, content, file.mode ?? 0o644);
      await unlessAborted(abort, placed).finally(() => content.destroy());
    };
    await timer.measure('inputs', place, file.size_bytes);
  }
}

/** Fetches the inputs and starts the process. Rejects if the attempt is aborted or cannot start. */
export async function prepareAttempt(deps: WorkerDeps, preparation: Preparation): Promise<Fetched> {
  const { directories, files, driver, transferCap } = deps;
  const { assignment, directory, abort, fetched, timer } = preparation;
  const { spec } = assignment;
  const { image: imageName } = spec;
  const { archive, dependencyDigest } = await placeFiles(deps, preparation);
  const reportProgress = (message: string) => {
    const { taskId: task_id, attempt } = assignment;
    deps.send({ message_type: 'task_progress', data: { task_id, attempt, message } });
  };
  const { isolationLevel } = preparation;
  const fetchFromPeerNode = async () => {
    try {
      return await files.openImage(assignment.taskId, assignment.attempt);
    } catch (error) {
      if (toMusterError(error).code !== 'NOT_FOUND') throw error;
      return errorText(error);
    }
  };
  const { build } = assignment.spec;
  const origin = archive ? { archive, ...(build && { build }) } : { fetchFromPeerNode };
  const { account = '' } = assignment;
  const capped = transferCap && { pace: (bytes: number) => transferCap.pace(bytes) };
  const source = { name: imageName ?? '', isolationLevel, abort, account, ...origin, ...capped };
  const pull = () => unlessAborted(abort, driver.pullImage(source, reportProgress));
  const image =
    imageName === undefined ? undefined : (fetched.image ?? (await timer.measure('image', pull)));
  const secrets = fetched.secrets ?? (await secretsOf(deps, assignment));
  const launch = async (prepared: Preparation) => {
    throwIfAborted(abort);
    const mounts = await mountsOf(deps, assignment, isolationLevel);
    const settings = {
      ...launchOf(deps, prepared, image),
      ...(account !== '' && { account }),
      ...(secrets && { secrets }),
      ...mounts,
    };
    await driver.launch(settings);
    // If the attempt was stopped during the launch, signal it again: the first signal may have
    // arrived before the process existed.
    if (abort.aborted) await driver.signal(settings.key, 'SIGTERM');
  };
  if (spec.setup !== undefined) {
    const facts = {
      account,
      role: assignment.role,
      isolationLevel,
      imageId: image,
      dependencyDigest,
    };
    const setup = {
      ...preparation,
      assignment: { ...assignment, spec: setupSpecOf(spec) },
      network: preparation.setupNetwork,
    };
    await preparation.builder.provide({
      ...{ directory, abort, reportProgress },
      identities: setupIdentities(spec, facts),
      runSetup: () => preparation.superviseSetup(() => launch(setup)),
      async resetDirectory() {
        await directories.create(assignment);
        await placeFiles(deps, preparation);
      },
    });
  }
  if (image !== undefined && wantsReceipt(spec)) await directories.saveImageId(directory, image);
  if (spec.checkpoint) await restoreCheckpoint(deps, preparation);
  await launch(preparation);
  if (assignment.spec.stdin === 'stream') startFeeding(deps, preparation);
  return { ...(image !== undefined && { image }), ...(secrets && { secrets }) };
}

function startFeeding(deps: WorkerDeps, { assignment, stopping }: Preparation): void {
  const { taskId, attempt } = assignment;
  void feedStdin(deps, assignment, stopping).catch((error: unknown) => {
    deps.log.debug('standard input ended early', {
      taskId,
      attempt,
      problem: toMusterError(error).message,
    });
  });
}

/** Fetches the secret values, keyed by environment variable or file path. */
async function secretsOf(
  { secretsOf: fetchSecrets }: WorkerDeps,
  { spec: { secrets }, ...key }: Assignment,
): Promise<Launch['secrets']> {
  if (secrets === undefined) return undefined;
  const values = await fetchSecrets(key);
  return Object.fromEntries(
    Object.entries(secrets).map(([name, place]) => [place, values[name] ?? '']),
  );
}

const cacheDirectory = '/work/.cache';

/**
 * The driver's name for a cache. The account is hashed, because it may not be a valid directory
 * name.
 */
export function cacheOf(account: string, name: string): string {
  return `${createHash('sha256').update(account).digest('hex').slice(0, 32)}.${name}`;
}

/** Cache names by mount path. */
function cachesOf({ account = '', spec }: Assignment): Readonly<Record<string, string>> {
  return Object.fromEntries(
    (spec.caches ?? []).map((name) => [`${cacheDirectory}/${name}`, cacheOf(account, name)]),
  );
}

/**
 * Waits for `work`, but rejects as soon as the signal aborts, because a remote sender can prolong a
 * transfer indefinitely.
 */
async function unlessAborted<Result>(abort: AbortSignal, work: Promise<Result>): Promise<Result> {
  const { promise: aborted, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  abort.addEventListener('abort', stop, { once: true });
  try {
    throwIfAborted(abort);
    const done = await Promise.race([work.then((result) => ({ result })), aborted]);
    throwIfAborted(abort);
    if (done) return done.result;
    throw new Error('unreachable: the race settled without a result or an abort');
  } finally {
    abort.removeEventListener('abort', stop);
  }
}

function throwIfAborted(abort: AbortSignal): void {
  if (!abort.aborted) return;
  throw new MusterError('CONFLICT', 'the attempt was stopped before its process started');
}

/** Environment variables that size common thread pools to the attempt's CPU reservation. */
function cpuVariables(cpus: number | undefined): Readonly<Record<string, string>> {
  if (cpus === undefined) return {};
  const threads = String(Math.ceil(cpus));
  return {
    MUSTER_CPUS: String(cpus),
    // Read by OpenMP, OpenBLAS, MKL, BLIS, NumExpr and nproc.
    OMP_NUM_THREADS: threads,
    GOMAXPROCS: threads,
    RAYON_NUM_THREADS: threads,
    JULIA_NUM_THREADS: threads,
    PYTHON_CPU_COUNT: threads,
  };
}

/** The environment variables from which OpenTelemetry SDKs read the parent span. */
function traceVariables({ trace }: Assignment): Readonly<Record<string, string>> {
  const headers = Object.entries(trace ? traceHeaders(trace) : {});
  return Object.fromEntries(headers.map(([name, value]) => [name.toUpperCase(), value]));
}

/**
 * Environment variables that specify where to listen. They are also expanded in command arguments.
 */
function portVariables(ports: readonly Port[], host: string): Readonly<Record<string, string>> {
  const [first] = ports;
  if (first === undefined) return {};
  const variables: Record<string, string> = { HOST: host, PORT: String(first.container) };
  for (const { name, container } of ports) {
    variables[`MUSTER_PORT_${name.toUpperCase()}`] = String(container);
  }
  return variables;
}

interface Port {
  readonly name: string;
  /** The port on the node. */
  readonly host: number;
  /**
   * The port that the program listens on. It equals `host` unless the attempt has its own network.
   */
  readonly container: number;
  readonly isPublished?: boolean;
}

function portsOf({ ports = {}, spec }: Assignment, hasOwnNetwork: boolean): readonly Port[] {
  return Object.entries(ports).map(([name, host]) => {
    const inside = hasOwnNetwork ? spec.ports?.[name]?.number : undefined;
    const isPublished = spec.ports?.[name]?.publish !== undefined;
    return { name, host, container: inside ?? host, ...(isPublished && { isPublished }) };
  });
}

function withPorts(argument: string, ports: Readonly<Record<string, string>>): string {
  return argument.replace(
    /\$(?:(PORT|MUSTER_PORT_[A-Z0-9_]+)\b|\{(PORT|MUSTER_PORT_[A-Z0-9_]+)\})/g,
    (text, plain: string | undefined, braced: string | undefined) =>
      ports[plain ?? braced ?? ''] ?? text,
  );
}

function launchOf(
  { baseEnv, nodeName, gpus }: WorkerDeps,
  preparation: Preparation,
  image: string | undefined,
): Launch {
  const { directory, isolationLevel, network } = preparation;
  const hasOwnNetwork = network !== 'host';
  const { taskId, attempt, spec, existingVolumes, gpus: reserved = [] } = preparation.assignment;
  const { rendezvous } = preparation.assignment;
  const access = gpus.access(reserved, isolationLevel >= isolationLevels.sandbox);
  const isContainer = isolationLevel === isolationLevels.container;
  const isMicrovm = isolationLevel === isolationLevels.microvm;
  const ports = portsOf(preparation.assignment, hasOwnNetwork);
  // Programs listen on loopback. Only the gateway exposes them to the network.
  // The members of a project also connect to each other. Those with fixed ports get no variables,
  // because an image that reads `PORT` or `HOST` must behave as it does under Docker Compose.
  const { project_network: project } = spec;
  const isFixed = Object.values(spec.ports ?? {}).every(({ number }) => number !== undefined);
  const portNames =
    project && isFixed ? {} : portVariables(ports, project || isMicrovm ? '0.0.0.0' : '127.0.0.1');
  const leaseMs = preparation.leaseLeftMs();
  if (leaseMs <= 0) {
    throw new MusterError('UNAVAILABLE', "the attempt's lease expired before its process started");
  }
  const { disk_bytes: diskBytes } = spec.resources ?? {};
  const defaults = isMicrovm ? { memory_bytes: driverLimits.microvmMemoryBytesDefault } : {};
  const { memory_bytes: memoryBytes, cpus } = { ...defaults, ...spec.resources, ...spec.limits };
  const listeners = ports.map(({ name, container: port }) => {
    return { port, protocol: spec.ports?.[name]?.protocol ?? 'tcp' };
  });
  const work = posix.join(isolationLevel >= isolationLevels.sandbox ? '/' : directory, 'work');
  const { pids, output_bytes: outputBytes } = spec.limits ?? {};
  // Cap the file size at the disk limit, so that the kernel stops an oversized file immediately.
  const fileSizeBytes = spec.limits?.file_size_bytes ?? diskBytes;
  // An image has its own working directory, which does not contain the synced files.
  const startsInWork = image !== undefined && (spec.sync ?? spec.setup) !== undefined;
  const workdir = spec.workdir ?? (startsInWork ? '.' : undefined);
  return {
    key: { taskId, attempt },
    directory,
    command: rankCommand(
      spec,
      spec.command.map((argument) => withPorts(argument, portNames)),
    ),
    ...(image === undefined ? {} : { image }),
    ...(spec.entrypoint && { entrypoint: spec.entrypoint }),
    ...(spec.container && { container: spec.container }),
    // Only the build of an image is privileged, not the container that runs it.
    ...(privilegedReasons({ ...spec, build: undefined }).length > 0 && { privileged: true }),
    env: {
      // An image defines its own PATH.
      ...(image === undefined && baseEnv),
      MUSTER_TASK: taskId,
      MUSTER_ATTEMPT_NUMBER: String(attempt),
      MUSTER_NODE: nodeName(),
      MUSTER_PROGRESS: posix.join(work, progressFile),
      ...(spec.checkpoint && { MUSTER_CHECKPOINT: posix.join(work, spec.checkpoint.path) }),
      // Otherwise Python buffers its output, which then appears only at exit, or never.
      PYTHONUNBUFFERED: '1',
      // Set explicitly, because an image may use a different home directory.
      ...(spec.caches && { XDG_CACHE_HOME: cacheDirectory }),
      // A cache is a separate mount, so uv cannot create hard links to it.
      ...(spec.caches?.includes('uv') && { UV_LINK_MODE: 'copy' }),
      ...setupVariables(spec),
      ...cpuVariables(cpus),
      ...traceVariables(preparation.assignment),
      ...portNames,
      ...(rendezvous && rankVariables(spec, rendezvous)),
      ...spec.env,
      // The GPU variables come last, so that a task cannot override its GPU reservation. A
      // container does not need them, because it sees only its own GPUs.
      ...(!isContainer && access.env),
    },
    stdin: spec.stdin === 'stream' || spec.terminal === true,
    ...(spec.terminal && { terminal: true }),
    isolationLevel,
    network,
    devices: access.devices,
    ...(existingVolumes && { existingVolumes }),
    ...(image !== undefined && spec.lifetime === 'service' && { keepsImageVolumes: true }),
    ...(spec.caches && { caches: cachesOf(preparation.assignment) }),
    ...(workdir !== undefined && { workdir: posix.resolve('/work', workdir) }),
    ...(hasOwnNetwork && spec.ports && { ports }),
    ...(isMicrovm && spec.ports && { listeners }),
    ...(spec.links && { links: spec.links }),
    ...(project && { project: { ...project, internal: network === 'none' } }),
    ...(isContainer && { gpus: reserved }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
    ...(cpus === undefined ? {} : { cpus }),
    ...(pids === undefined ? {} : { pids }),
    ...(fileSizeBytes === undefined ? {} : { fileSizeBytes }),
    ...(diskBytes === undefined ? {} : { diskBytes }),
    outputBytes: outputBytes ?? taskLimits.outputBytesDefault,
    losesOldest: spec.lifetime === 'service',
    leased: spec.on_disconnect === 'exclusive',
    ...(Number.isFinite(leaseMs) ? { leaseMs } : {}),
  };
}
