/**
 * The problems that a service can have, each with its wording and its remedy. `diagnosis.ts` decides which
 * of them apply.
 */

import {
  type DiskFailure,
  diskFailureRemedy,
  diskFailureTexts,
} from '../../../domain/nodes/disk-failure.ts';
import { type Listeners, listenersText } from '../../../domain/tasks/listeners.ts';
import type { ExitCause } from '../../../domain/tasks/outcome.ts';
import type { OutputLoss } from '../../../domain/tasks/output-loss.ts';
import { isLoopback } from '../../../lib/ip-address.ts';
import { definedFields } from '../../../lib/pick.ts';
import { type PublishedPort, portText } from '../../gateway/model/routes.ts';
import type { PortFailure } from '../../gateway/model/status.ts';
import type { ServiceState } from './service.ts';

export const problemCodes = [
  'exited',
  'out_of_memory',
  'unhealthy',
  'start_failed',
  'image_not_found',
  'registry_login',
  'dependency_blocked',
  'node_offline',
  'unschedulable',
  'port_unavailable',
  'connection_refused',
  'output_lost',
  'mount_replaced',
  'disk_failed',
] as const;
export type ProblemCode = (typeof problemCodes)[number];

export interface Problem {
  readonly code: ProblemCode;
  /** The facts in `message`, for programs. */
  readonly values: Readonly<Record<string, string | number>>;
  /** Can quote the spec or the output of a replica. */
  readonly message: string;
  /** Every viewer can read it, so it quotes neither. */
  readonly summary: string;
  readonly remedy: string;
  /** Whether a command that waits for the service fails. */
  readonly isFatal: boolean;
}

/** The part of a diagnosis that alerts, metrics and the status of the cluster need. */
export interface ServiceHealth {
  readonly name: string;
  readonly state: ServiceState;
  /** Fatal ones come first. */
  readonly problems: readonly Problem[];
  /** The number of replicas that should be ready. It excludes completed and held ones. */
  readonly wanted: number;
  readonly ready: number;
  /** The service has worked before and should be running, but no replica is ready. */
  readonly isDown: boolean;
}

/** Whether the problem concerns a process that has started, which `docker compose up -d` does not report. */
export const isAfterStart = (code: ProblemCode): boolean =>
  code === 'exited' || code === 'out_of_memory' || code === 'unhealthy';

type Description = Omit<Problem, 'message' | 'isFatal'>;

export function unhealthy(service: string): Description {
  return {
    code: 'unhealthy',
    values: {},
    summary: 'its health check fails',
    remedy: `repair the service or its health check; see: muster logs ${service}`,
  };
}

/** Classifies a failed attempt. `cause` is absent if its node has reported no outcome. */
export function failureCodeOf(cause: ExitCause | null | undefined) {
  const { exit_code: exitCode = null, signal, reason_code: code, usage } = cause ?? {};
  if (code === 'unhealthy' || code === 'registry_login' || code === 'image_not_found') return code;
  if (code === 'not_started' || (exitCode === null && signal === undefined)) return 'start_failed';
  return usage?.oom_kills ? 'out_of_memory' : 'exited';
}

export function failedAttempt(service: string, cause: ExitCause | null | undefined): Description {
  const code = failureCodeOf(cause);
  if (code === 'unhealthy') return unhealthy(service);
  const { exit_code: exitCode, signal, suggestion } = cause ?? {};
  const suggested = suggestion ?? `correct the cause, and run: muster start ${service}`;
  // The summary omits the signal, because a node chooses that text.
  const how = signal === undefined ? `exited with status ${exitCode}` : 'was killed by a signal';
  const texts = {
    registry_login: ['its registry requires a login, or lacks the image', suggested],
    image_not_found: ['its image was not found', suggested],
    start_failed: ['a replica cannot start', suggested],
    out_of_memory: [
      'a replica has run out of memory',
      'raise the memory limit of the service, or reduce what the program uses',
    ],
    exited: [
      `the process ${how}`,
      `see muster logs ${service} --since 1h, or muster exec --debug ${service}`,
    ],
  } as const;
  const [summary, remedy] = texts[code];
  return {
    code,
    values: definedFields({ exit_code: exitCode ?? undefined, signal }),
    summary,
    remedy,
  };
}

export function dependencyBlocked(message: string): Problem {
  return {
    code: 'dependency_blocked',
    values: {},
    message,
    summary: 'it cannot start until a dependency is repaired',
    remedy: 'repair or start the dependency',
    isFatal: true,
  };
}

export function nodeOffline(
  node: { readonly id: string; readonly name: string },
  isShutDown: boolean,
): Problem {
  return {
    code: 'node_offline',
    values: { node: node.name, node_id: node.id },
    message: `node ${node.name} ${isShutDown ? 'has been shut down' : 'is not responding'}`,
    summary: `its node ${node.name} is not online`,
    remedy: `check that the machine is on and connected, and runs Muster; see: muster nodes show ${node.name}`,
    isFatal: false,
  };
}

/** Adds the way to start a service without the data that is on an unavailable node. */
export function withDataRemedy(problem: Problem, service: string): Problem {
  const escape = `to start it without its data, run: muster services restart ${service} --without-data`;
  return {
    ...problem,
    summary: `${problem.summary}, and it waits for its data; ${escape}`,
    remedy: `${problem.remedy}; ${escape}`,
  };
}

/** Names the ways to bring a replica and its data together, for a replica that does not fit their node. */
export function withMoveRemedy(problem: Problem, service: string, node: string): Problem {
  const remedy = `its data is on ${node}, so deploy it for that node, or run: muster volumes move ${service} NODE --stop`;
  return { ...problem, remedy: `${problem.remedy}; ${remedy}` };
}

export function unschedulable(taskId: string, message: string): Problem {
  return {
    code: 'unschedulable',
    values: { task_id: taskId },
    message,
    summary: 'no node can run it now',
    remedy: `give a node what the replica lacks, or add a node that fits; for the reason of each node, see: muster why ${taskId}`,
    isFatal: false,
  };
}

/** @param isFatal Whether the user has published the port, and the node runs a replica. */
export function portUnavailable(
  service: string,
  port: PublishedPort & { readonly error?: string; readonly isDirect?: true },
  failure: PortFailure,
  node: string,
  isFatal: boolean,
): Problem {
  const start = `muster start ${service}`;
  const sockets = `sudo ss -lnp${port.protocol ? 'u' : 't'} sport = :${port.port}`;
  const texts = {
    in_use: [
      'the port is already in use',
      `publish another port or address, or stop the other program and run: ${start}; to find that program, run on ${node}: ${sockets}`,
    ],
    recently_used: [
      'another program used the port within the last five minutes, and may only be restarting',
      `wait until the port opens by itself, or have an admin run: ${start}`,
    ],
    reserved: ['the port is reserved for Muster', 'publish another port'],
    needs_root: [
      'a port below 1024 requires a node that was started as root',
      'publish a port from 1024 up, or start the node as root',
    ],
    error: [port.error, `see: muster logs --node ${node}`],
  } as const;
  const [cause, remedy] = texts[failure];
  return {
    code: 'port_unavailable',
    values: { port: port.port, protocol: port.protocol ?? 'tcp', node, cause: failure },
    message: `cannot ${port.isDirect ? 'open the direct' : 'publish'} port ${portText(port)} on node ${node}: ${cause}`,
    summary: `${port.isDirect ? 'its direct' : 'a published'} port cannot open on node ${node}`,
    remedy,
    isFatal,
  };
}

/**
 * @param port The number on which the program should listen.
 * @param variable The environment variable with that number, if the node has chosen it.
 */
export function connectionRefused(
  service: string,
  port: number,
  node: string,
  listening: Listeners | undefined,
  variable: string | undefined,
): Problem {
  const sockets = listening && listenersText(listening);
  const wanted = variable ?? port;
  const where = sockets
    ? `; it listens on ${sockets}`
    : listening
      ? '; it listens on no TCP port'
      : '';
  const isLocalOnly = listening?.some((it) => it.port === port && isLoopback(it.address));
  const otherwise = sockets
    ? `publish the port on which the program listens, or make it listen on 0.0.0.0:${wanted}`
    : `make the program listen on port ${wanted}; see: muster logs ${service}`;
  return {
    code: 'connection_refused',
    values: definedFields({ port, node, listening: sockets }),
    message: `the replica on node ${node} refuses connections to port ${port}${variable ? ` (${variable})` : ''}${where}`,
    summary: `a replica on node ${node} refuses connections`,
    remedy: isLocalOnly
      ? `make the program listen on 0.0.0.0:${wanted} instead of a loopback address`
      : otherwise,
    isFatal: false,
  };
}

export function outputLost(node: string, loss: OutputLoss): Problem {
  const isFull = loss === 'disk_full';
  const cause = isFull
    ? `the disk of node ${node} is full`
    : `node ${node} cannot write to its disk`;
  const message = `its output is being dropped, because ${cause}`;
  return {
    code: 'output_lost',
    values: { node, cause: loss },
    message,
    summary: message,
    remedy: isFull
      ? `free some space; see: muster df --on ${node}`
      : `check the disk and the kernel log of ${node}`,
    isFatal: false,
  };
}

export function mountReplaced(
  service: string,
  node: string,
  { source, target }: { readonly source: string; readonly target: string },
): Problem {
  return {
    code: 'mount_replaced',
    values: { node, target },
    message: `${source} on node ${node} was replaced, or its disk was unmounted, and the replica still has the earlier directory at ${target}`,
    summary: `a directory that it mounts on node ${node} was replaced, or its disk was unmounted`,
    remedy: `check that the path has the right files, including any that the replica has written since, and run: muster restart ${service}`,
    isFatal: false,
  };
}

export function diskFailed(
  service: string,
  node: string,
  { source, target }: { readonly source: string; readonly target: string },
  failure: DiskFailure,
): Problem {
  return {
    code: 'disk_failed',
    values: { node, target, cause: failure },
    message: `the file system of ${source} on node ${node} ${diskFailureTexts[failure]}`,
    summary: `a file system that it mounts on node ${node} ${diskFailureTexts[failure]}`,
    remedy: `${diskFailureRemedy(node)}; finally, run: muster restart ${service}`,
    isFatal: false,
  };
}
