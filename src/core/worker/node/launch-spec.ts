/** Translates an assignment into the launch that a driver executes. */

import { createHash, hash } from 'node:crypto';
import { posix } from 'node:path';
import { noProject } from '../../../domain/nodes/shares.ts';
import { gpuRuntimeOf } from '../../../domain/runtimes/gpu-runtimes.ts';
import { type IsolationLevel, isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { NetworkMode } from '../../../domain/runtimes/network-mode.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { shareVariables } from '../../../domain/tasks/gpu-variables.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { progressFile, uploadsDirectory } from '../../../domain/tasks/mount-points.ts';
import { interfaceVariables, peersOf, rankVariables } from '../../../domain/tasks/multi-node.ts';
import { withSecretCommand } from '../../../domain/tasks/secret-words.ts';
import { setupVariables } from '../../../domain/tasks/setup.ts';
import type { Launch } from '../../../execution/ports.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import type { Sha256 } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import { definedFields, lookUp } from '../../../lib/pick.ts';
import type { RecentResults } from '../../../lib/recent-results.ts';
import { traceHeaders } from '../../../lib/request-context.ts';
import { usesNetwork } from '../../scheduler/placement/node-policy.ts';
import { withProgramCheck } from '../model/program-check.ts';
import { inputVersionsOf, replicaVersionOf } from '../model/replica-version.ts';
import type { Prepared } from './attempt-hook.ts';
import { type LaunchMounts, mountsOf } from './launch-mounts.ts';
import { rankCommand } from './mpi.ts';
import type { WorkerDeps } from './worker-deps.ts';

interface LaunchRequest {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly isolationLevel: IsolationLevel;
  /** See `Launch.confinement`. */
  readonly isConfined: boolean;
  readonly network: NetworkMode;
  readonly fetched: Prepared;
  /** Lets the attempts of a bundle resolve their shared directories once. */
  readonly recentMounts: RecentResults<LaunchMounts>;
  /** The remaining lease time, or Infinity if the attempt needs no lease. */
  leaseLeftMs(): number;
}

/** Rejects if a shared directory is not available, or if the attempt's lease has expired. */
export async function launchSpecOf(deps: WorkerDeps, request: LaunchRequest): Promise<Launch> {
  const { assignment, isolationLevel } = request;
  const { account = '', series, bundle, bundleWaitMs, shareRights, spec, hostPaths } = assignment;
  const {
    image,
    secrets,
    trees,
    watchedTree,
    inputs,
    login,
    hasProgram,
    packageTree,
    installsPackages,
    path = [],
  } = request.fetched;
  if (assignment.gpus?.length)
    await deps.gpus.tests?.assertPassed(
      assignment.gpus,
      gpuRuntimeOf(isolationLevel, image !== undefined),
    );
  const key = bundle && spec.mounts && JSON.stringify([bundle, spec.mounts, spec.files, hostPaths]);
  const mounts = await request.recentMounts.get(key, () =>
    mountsOf(deps, assignment, isolationLevel),
  );
  const cluster =
    request.network !== 'none' && isSandboxed(isolationLevel) && (await deps.clusterAccess());
  const network = isSandboxed(isolationLevel) ? request.network : 'host';
  const proxy = network === 'none' ? {} : await deps.proxyEnv?.(assignment, network === 'host');
  const unsealed = secrets && { ...assignment, spec: withSecretCommand(spec, secrets) };
  const launch = processSpecOf(
    deps,
    unsealed ? { ...request, assignment: unsealed } : request,
    image,
  );
  return {
    ...launch,
    env: {
      ...launch.env,
      ...proxy,
      ...(path.length > 0 && { PATH: [...path, launch.env['PATH']].join(':') }),
    },
    ...(request.isConfined && { confinement: usesNetwork(spec) ? 'online' : 'offline' }),
    ...(account !== '' && { account }),
    ...(shareRights && { shareRights }),
    ...(series !== undefined && { series }),
    ...(bundle !== undefined && { bundle }),
    ...(bundleWaitMs && { bundleWaitMs }),
    ...(inputs && { inputs }),
    ...(secrets && { secrets }),
    ...(trees && { trees }),
    ...(watchedTree && { watchedTree }),
    ...(packageTree && { packageTree }),
    ...(installsPackages && { installsPackages }),
    ...(login && { login }),
    ...(hasProgram && { hasProgram }),
    ...(assignment.role !== 'admin' && { hidesLocalEtc: true }),
    ...(assignment.rendezvous && { peers: peersOf(assignment.rendezvous) }),
    ...(cluster && { cluster }),
    ...(!request.fetched.isForSetup && !installsPackages && replicaOf(assignment)),
    ...mounts,
  };
}

const sha256: Sha256 = (data) => hash('sha256', data, 'buffer');

/** A project's container keeps its files in its own layer. */
function replicaOf({
  serviceId: service,
  spec,
}: Assignment): Pick<Launch, 'replica' | 'containerId'> {
  if (service === undefined || spec.container_id !== undefined) return {};
  const version = replicaVersionOf(spec, sha256);
  const ignored = [
    progressFile,
    uploadsDirectory,
    ...(spec.checkpoint ? [spec.checkpoint.path] : []),
  ];
  const { data_volume: volume, layer_id: containerId } = spec;
  return {
    replica: {
      service,
      version,
      ignored,
      inputs: inputVersionsOf(spec, sha256),
      ...(volume && { volume }),
    },
    ...(containerId && { containerId }),
  };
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

function peerVariables({ assignment: { spec, rendezvous, gpus = [] }, fetched }: LaunchRequest) {
  if (!rendezvous) return {};
  return fetched.login
    ? interfaceVariables(rendezvous.interface, rendezvous.addresses)
    : rankVariables(spec, rendezvous, gpus.length);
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
      lookUp(ports, plain ?? braced) ?? text,
  );
}

function processSpecOf(
  { baseEnv, nodeName, gpus }: WorkerDeps,
  request: LaunchRequest,
  image: string | undefined,
): Launch {
  const { directory, isolationLevel, network } = request;
  const hasOwnNetwork = network !== 'host';
  const { taskId, attempt, spec, gpus: reserved = [] } = request.assignment;
  const { givenBack = 0 } = request.assignment;
  const access = gpus.access(reserved, isSandboxed(isolationLevel) && !spec.container?.privileged);
  const { isEngine, guest } = runtimeFor(isolationLevel);
  // Only the build of an image is privileged, not the container that runs it.
  const isPrivileged = privilegedReasons({ ...spec, build: undefined }).length > 0;
  // The owner has given such a container its devices, which may include a GPU.
  const isOpenContainer = isEngine && isPrivileged && reserved.length === 0;
  const ports = portsOf(request.assignment, hasOwnNetwork);
  // Programs listen on loopback. Only the gateway exposes them to the network.
  // The members of a project also connect to each other. Those with fixed ports get no variables,
  // because an image that reads `PORT` or `HOST` must behave as it does under Docker Compose.
  const { project_network: project } = spec;
  const isFixed = Object.values(spec.ports ?? {}).every(({ number }) => number !== undefined);
  const portNames =
    project && isFixed ? {} : portVariables(ports, project || guest ? '0.0.0.0' : '127.0.0.1');
  const leaseMs = request.leaseLeftMs();
  if (leaseMs <= 0) {
    throw new MusterError('UNAVAILABLE', "the attempt's lease expired before its process started");
  }
  const limits = limitsOf(request);
  const listeners = ports.map(({ name, container: port }) => {
    return { port, protocol: spec.ports?.[name]?.protocol ?? 'tcp' };
  });
  const work = posix.join(isSandboxed(isolationLevel) ? '/' : directory, 'work');
  return {
    key: { taskId, attempt },
    directory,
    command: rankCommand(
      spec,
      withProgramCheck(request.assignment).map((argument) => withPorts(argument, portNames)),
    ),
    ...(image === undefined ? {} : { image }),
    ...(spec.entrypoint && { entrypoint: spec.entrypoint }),
    ...(spec.container && { container: spec.container }),
    ...(isPrivileged && { privileged: true }),
    ...(spec.host_access && spec.host_access.project !== noProject && { hasHostAccess: true }),
    env: {
      // An image defines its own PATH.
      ...(image === undefined && baseEnv),
      // Muster's own variables follow, because conda's compilers set HOST, for example.
      ...request.fetched.packageEnv,
      MUSTER_TASK: taskId,
      MUSTER_ATTEMPT_NUMBER: String(attempt - givenBack),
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
      ...cpuVariables(limits.cpus),
      ...shareVariables(spec, access.memoryBytes ?? 0),
      ...traceVariables(request.assignment),
      ...portNames,
      ...peerVariables(request),
      ...request.fetched.env,
      ...spec.env,
      // The GPU variables come last, so that a task cannot override its GPU reservation.
      ...(isOpenContainer ? {} : access.env),
      // If NVIDIA's runtime is the engine's default, it would add the GPUs that the image names.
      ...(isEngine &&
        !isOpenContainer &&
        'NVIDIA_VISIBLE_DEVICES' in access.env && { NVIDIA_VISIBLE_DEVICES: 'void' }),
    },
    stdin: spec.stdin === 'stream' || spec.terminal === true,
    ...(spec.terminal && { terminal: true }),
    isolationLevel,
    network,
    devices: access.devices,
    ...storageOf(request, image),
    ...(hasOwnNetwork && spec.ports && { ports }),
    ...(guest && spec.ports && { listeners }),
    ...(spec.links && { links: spec.links }),
    ...(project && { project: { ...project, internal: network === 'none' } }),
    ...limits,
    isService: spec.lifetime === 'service',
    leased: spec.on_disconnect === 'exclusive',
    ...(Number.isFinite(leaseMs) ? { leaseMs } : {}),
  };
}

/** The working directory, and the files that outlive the attempt. */
function storageOf({ assignment }: LaunchRequest, image: string | undefined) {
  const { spec, existingVolumes } = assignment;
  // An image has its own working directory, which does not contain the synced files.
  const startsInWork = image !== undefined && (spec.sync ?? spec.setup) !== undefined;
  const workdir = spec.workdir ?? (startsInWork ? '.' : undefined);
  return {
    ...(existingVolumes && { existingVolumes }),
    ...(image !== undefined &&
      workdir === undefined &&
      hasRelativeCheckpoint(spec) && { hasRelativeCheckpoint: true }),
    ...(image !== undefined && spec.lifetime === 'service' && { keepsImageVolumes: true }),
    ...(spec.container_id && { containerId: spec.container_id }),
    ...(spec.caches && { caches: cachesOf(assignment) }),
    ...(workdir !== undefined && { workdir: posix.resolve('/work', workdir) }),
  };
}

function limitsOf({ assignment: { spec }, isolationLevel }: LaunchRequest) {
  const { guest } = runtimeFor(isolationLevel);
  const { disk_bytes: diskBytes } = spec.resources ?? {};
  const defaults = guest ? { memory_bytes: guest.memoryBytesDefault } : {};
  const { memory_bytes: memoryBytes, cpus } = { ...defaults, ...spec.resources, ...spec.limits };
  const { pids, output_bytes: outputBytes } = spec.limits ?? {};
  // Cap the file size at the disk limit, so that the kernel stops an oversized file immediately.
  const fileSizeBytes = spec.limits?.file_size_bytes ?? diskBytes;
  return {
    ...definedFields({ memoryBytes, cpus, pids, fileSizeBytes, diskBytes }),
    outputBytes:
      outputBytes ??
      (spec.lifetime === 'service'
        ? taskLimits.serviceOutputBytesDefault
        : taskLimits.outputBytesDefault),
  };
}

/** Whether the task has a checkpoint, and neither its command nor its variables name the absolute path. */
function hasRelativeCheckpoint({ checkpoint, command, env }: Assignment['spec']): boolean {
  if (!checkpoint) return false;
  const text = JSON.stringify([command, env]);
  return !text.includes('MUSTER_CHECKPOINT') && !text.includes(`/work/${checkpoint.path}`);
}
