/** Describes a pool's future worker as a node, so that the placement rules decide what fits the pool. */

import { networkFeatures } from '../../../domain/runtimes/network-mode.ts';
import { ociFeatures } from '../../../domain/runtimes/oci-features.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type Candidate, noResources } from '../../scheduler/placement/candidate.ts';
import { features } from '../../scheduler/placement/demand.ts';
import { NodeGpus } from '../../scheduler/placement/node-gpus.ts';
import { wallTimeMarginMs } from './allocation.ts';
import type { PoolOffer } from './definition.ts';

export function shapeOf(pool: string, offer: PoolOffer, isUntrusted: boolean): Candidate {
  const { architecture, sandbox, wall_time_ms: wallTimeMs, gpu_memory_bytes: gpuBytes } = offer;
  const gpus = new NodeGpus();
  gpus.recordMeasurement(
    Array.from({ length: offer.gpus }, (_, id) => ({
      id,
      uuid: `${pool}-${id}`,
      model: '',
      // A node with an AMD GPU has this tag, so a pool of such nodes declares it.
      vendor: offer.tags.includes('rocm') ? 'amd' : 'nvidia',
      // With an unknown size, a task can reserve a whole GPU but not a part of its memory.
      ...(gpuBytes === null ? { is_memory_unified: true } : { memory_total_bytes: gpuBytes }),
    })),
  );
  return {
    id: `pool ${pool}`,
    name: `pool ${pool}`,
    labels: new Set([`pool=${pool}`]),
    online: true,
    draining: false,
    isUntrusted,
    isLent: true,
    isOutbound: true,
    isEphemeral: true,
    isPool: true,
    // Subtract the margin twice, to also allow for the time that a worker takes to start.
    ...(wallTimeMs !== null && { remainingMs: wallTimeMs - 2 * wallTimeMarginMs(wallTimeMs) }),
    closedReason: null,
    capacity: { milliCpus: offer.cpus * 1000, memoryBytes: offer.memory_bytes },
    reserved: noResources,
    memoryFreeBytes: Number.POSITIVE_INFINITY,
    // Assume only the disk space that the pool declares, because a worker that cannot run its task
    // counts as a failure.
    diskFreeBytes: Math.max(taskLimits.diskFreeBytesMin, offer.disk_bytes ?? 0),
    gpus,
    platform: 'linux',
    os: 'linux',
    architecture,
    tags: new Set([...offer.tags, 'linux', architecture, 'worker']),
    drivers: new Set(['exec']),
    features: new Set(features),
    isolationLevels: new Set(sandbox ? ['sandbox'] : ['none']),
    policy: sandbox
      ? {
          min_role: 'submitter',
          host_network: 'permitted',
          allow_unisolated: false,
          network_features: [...networkFeatures],
          oci_features: [...ociFeatures],
        }
      : {
          min_role: 'submitter',
          host_network: 'everyone',
          allow_unisolated: true,
          network_features: [],
        },
    attemptCount: 0,
    wasLastAttemptLost: false,
  };
}
