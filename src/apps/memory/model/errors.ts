/** The texts of ERROR responses in the memory protocol. */
import { memoryLimits } from '../../../domain/memory/limits.ts';
import { type Allocation, leases, memoryErrors } from './frames.ts';

/** The default text for each error code. */
export const defaultErrorTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.NOMEM]: 'not enough lendable memory on this node',
  [memoryErrors.INVALID]: 'invalid request',
  [memoryErrors.CORRUPT]: 'the region is lost: allocate a new region',
  [memoryErrors.OVERFLOW]: 'the range extends past the end of the region',
  [memoryErrors.TIMEOUT]: 'the cluster did not respond in time: try again',
  [memoryErrors.NOTFOUND]: 'region not found on this node',
  [memoryErrors.DENIED]: "permission denied: ask the region's owner for a grant",
  [memoryErrors.QUOTA]: 'memory quota exceeded on this node',
  [memoryErrors.BUSY]: 'the node is busy: try again later',
};

/** The texts for errors of process and GPU commands. */
export const processTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.NOMEM]: 'no node has the resources that this process requires',
  [memoryErrors.INVALID]: 'invalid command or resource request',
  [memoryErrors.NOTFOUND]: 'process or GPU not found',
  [memoryErrors.DENIED]:
    "process commands require an API key and apply only to that key's processes",
};

/** The texts for errors of NODE_LIST. */
export const nodeListTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.DENIED]: 'listing nodes requires AUTH with an API key',
};

/** Error messages for a failed allocation on another node, for local clients without an API key. */
export const localPlacementTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.NOMEM]:
    'no node that matches the selector lends enough memory: see muster mem nodes',
  [memoryErrors.INVALID]: 'invalid size or node selector',
  [memoryErrors.DENIED]:
    'a client on a lent node needs an API key to use other nodes: set MUSTER_API_KEY',
};

/** Returns the text for a failed ALLOC or REALLOC, or undefined if the default text applies. */
export function allocationErrorText(
  code: number,
  allocation: Allocation,
  name: string | null,
): string | undefined {
  if (code === memoryErrors.NOMEM && allocation.isPersistent) return noSpaceText;
  if (code === memoryErrors.DENIED && name === null) return anonymousLeaseText;
  return code === memoryErrors.INVALID ? invalidAllocationText(allocation) : undefined;
}

function invalidAllocationText({ size, lease, seconds }: Allocation): string {
  if (size < 1) return 'the region size must be at least 1 byte';
  if (size > memoryLimits.memoryRegionBytesMax) {
    const gib = memoryLimits.memoryRegionBytesMax / 2 ** 30;
    return `the region size limit is ${gib} GiB: allocate several regions`;
  }
  if (lease === leases.time && seconds === 0) return 'a timed lease must last at least 1 second';
  if (lease === leases.connection)
    return 'a persistent or replicated region needs a timed or until-freed lease';
  return 'the lease must be 0 (connection), 1 (timed) or 2 (until freed)';
}

export const persistentAndReplicatedText =
  'a region cannot be both persistent and replicated: choose one';
export const gpuNotDurableText = 'a region in GPU memory cannot be persistent or replicated';
export const gpuRequirementsText =
  'GPU memory requires AUTH with an API key, and cannot be allocated in a BATCH';
export const placementRequirementsText =
  'placement by the cluster requires an API key or a local connection, and is not allowed in a BATCH';
export const anonymousLeaseText =
  'send AUTH first: without authentication, a region cannot outlive its connection';
export const forwardTooLargeText =
  'the region is on another node: forwarded reads and writes are limited to 1 MiB';
export const invalidGrantText =
  'a grant needs rights 0 (none), 1 (read), 2 (write) or 3 (both), and a name such as user:anna or key:ci';
export const storeFailedText =
  'the change was not persisted: the disk is full or not writable; it may stay visible until a reboot';
export const noBackupCapacityText =
  'no other node has capacity for a backup: allocate the region with one replica instead';
export const outcomeUnknownText =
  'the backup is unreachable and the cluster is not responding: the request may have taken effect';
/** The texts for replication errors other than lack of capacity. */
export const replicationErrorTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.TIMEOUT]: outcomeUnknownText,
  [memoryErrors.DENIED]:
    'the cluster has no record of this client on this node: reconnect with an API key or a new ticket',
};
export const gpuLostText =
  'the GPU that held this region was reset or removed, and the content is lost: free the region';
export const regionsLostText =
  'the region is lost, unless it was freed earlier: this node lost its regions in a reboot, a crash or a disk failure';
export const regionFreedText =
  'this region was freed, its lease has expired, or its connection was lost: to keep a region while its client is asleep or offline, allocate it with a timed lease';
export const regionCorruptText =
  'the region is corrupt on disk and its content is lost: free the region';
export const regionBusyText = 'the region is being loaded from disk or resized: try again shortly';
export const batchResizeText = 'a region larger than 64 KiB cannot be resized in a BATCH';
const noSpaceText = 'not enough lendable memory or disk space on this node';
export const invalidKeyText =
  'the API key is invalid or not allowed to use memory: it needs the submitter role';
