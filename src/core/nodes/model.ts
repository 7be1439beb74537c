/** Combines a node's stored record with the scheduler's live state. */

import { effectiveRoles } from '../../cluster/membership/identity/model/trust.ts';
import type { Gpu } from '../../domain/nodes/inventory.ts';
import { type Liveness, versionProblemText } from '../../domain/nodes/liveness.ts';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import type { Resources } from '../../domain/nodes/resources.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import { levelOfNumber } from '../../domain/runtimes/isolation.ts';
import type { NodeStatus } from '../scheduler/node-status.ts';
import type { SchedulerNode } from '../scheduler/scheduler-node.ts';

/** The capacity of a node that has not registered. */
const noResources = { milliCpus: 0, memoryBytes: 0 };

/** A node at its last contact with a controller (collection `last_seen`, by node id). */
export interface LastSeen {
  /** Wall-clock milliseconds. */
  readonly at: number;
  readonly capacity: Resources;
  readonly gpuCount: number;
  /** Older records lack the version and the tags. */
  readonly version?: string;
  readonly tags?: readonly string[];
  /** Absent if it had none. */
  readonly gpus?: readonly Gpu[];
  /** Absent if it shared nothing. */
  readonly shares?: Shares;
}

/** Returns undefined if the node has not registered with this controller. */
export function lastSeenOf(live: Readonly<SchedulerNode> | undefined): LastSeen | undefined {
  const at = live?.contact.lastContactWallMs ?? null;
  if (!live || at === null) return undefined;
  const { capacity, gpus, registration, lending } = live;
  const {
    directories = [],
    named_directories = {},
    served_directories = {},
  } = lending?.rules ?? {};
  return {
    at,
    capacity,
    gpuCount: gpus.count,
    ...(live.reportedGpus.length > 0 && { gpus: live.reportedGpus }),
    ...(directories.length > 0 && {
      shares: { directories, named_directories, served_directories },
    }),
    ...(registration && {
      version: registration.device_info.version,
      tags: registration.capabilities,
    }),
  };
}

/**
 * Combines a node's stored record with its live state.
 * @param stored Applies until the node registers with this controller.
 */
export function nodeStatus(
  record: NodeRecord,
  live: Readonly<SchedulerNode> | undefined,
  address: string | null,
  nowMs: number,
  stored: LastSeen | undefined,
): NodeStatus {
  const seen = lastSeenOf(live) ?? stored;
  const { state, cause } = stateOf(record, live, nowMs);
  const registration = live?.registration ?? null;
  return {
    id: record.id,
    name: record.name,
    state,
    cause,
    draining: record.draining,
    lending: live?.lending ?? null,
    ...(seen?.shares && { lastShares: seen.shares }),
    isUntrusted: record.isUntrusted ?? false,
    isLent: record.isLent === true,
    isEphemeral: record.isEphemeral === true,
    isOutbound: record.outbound !== undefined,
    roles: effectiveRoles(record),
    address,
    ...(live?.online && registration?.virtual_ip && { virtualIp: registration.virtual_ip }),
    gatewayPort: record.isUntrusted ? null : (registration?.gateway_port ?? null),
    ...versionOf(live, seen),
    ...(seen?.tags && { tags: seen.tags }),
    profile: registration && {
      platform: registration.device_info.platform,
      os: live?.os ?? '',
      architecture: registration.device_info.architecture,
      hostname: registration.device_info.hostname,
      drivers: registration.drivers,
      isolationLevels: registration.isolation_levels.map(levelOfNumber),
      microvm: registration.policy?.microvm,
      transferBytesPerSecond: registration.policy?.transfer_bytes_per_second,
    },
    capacity: seen?.capacity ?? noResources,
    gpuCount: seen?.gpuCount ?? 0,
    gpus: seen?.gpus ?? live?.reportedGpus ?? [],
    ...usageOf(live),
    metrics: metricsOf(live, state),
    machine: registration?.machine ?? null,
    ...(live?.fault && { fault: live.fault }),
    lastSeenAt: seen?.at ?? null,
    joinedAt: record.joinedAt,
    labels: record.labels ?? {},
    price: record.price ?? null,
  };
}

function versionOf(live: Readonly<SchedulerNode> | undefined, seen: LastSeen | undefined) {
  const rejected = live?.contact.rejected;
  if (rejected) return { version: rejected.version, versionProblem: rejected.problem };
  return { version: seen?.version ?? null };
}

/** A node that is not online has no uptime, because its machine may be off or may have rebooted. */
function metricsOf(
  live: Readonly<SchedulerNode> | undefined,
  state: Liveness['state'],
): NodeStatus['metrics'] {
  const metrics = live?.metrics ?? {};
  if (state === 'online') return metrics;
  const { uptime: _, ...others } = metrics;
  return others;
}

function usageOf(live: Readonly<SchedulerNode> | undefined) {
  return {
    reserved: live?.reserved ?? noResources,
    gpusHeld: live?.gpus.heldCount ?? 0,
    loads: live?.loads ?? [],
    holdersOf: (uuid: string) => live?.gpus.reservations.holdersOf(uuid) ?? [],
    attemptCount: live?.attemptCount ?? 0,
    replicaCount: live?.allocation.replicas.size ?? 0,
  };
}

function stateOf(
  record: NodeRecord,
  live: Readonly<SchedulerNode> | undefined,
  nowMs: number,
): Liveness {
  if (record.state === 'removed') return { state: 'removed', cause: 'removed from the cluster' };
  if (live === undefined) return { state: 'offline', cause: 'state not known yet' };
  const { state, cause } = live.contact.liveness(nowMs);
  if (live.versionProblem) return { state, cause: versionProblemText(live.versionProblem) };
  // Keep the cause that was recorded when the state changed. A cause can mention an elapsed time,
  // so a fresh one would differ on every call.
  return {
    state,
    cause: (state === live.contact.publishedState && live.contact.publishedCause) || cause,
  };
}
