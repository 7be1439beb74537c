/** API schemas and endpoints for remote memory. */

import { memoryLimits } from '../../domain/memory/limits.ts';
import { Count, nullable, optional, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  listEndpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { memoryAccessFields } from './model/link-messages.ts';

const handle = Type.String({ pattern: '^[0-9a-fA-F]{16}$', description: '16 hexadecimal digits' });
const regionBytes = { minimum: 1, maximum: Number.MAX_SAFE_INTEGER };
const selector = Type.String({
  maxLength: memoryLimits.memorySelectorLengthMax,
  description: 'node name or selector, such as `cpus>=4 rack:2`',
});
const replicas = Type.Integer({
  minimum: 1,
  maximum: 2,
  description: 'number of replicas that the new region will have',
});
const gpu = Type.Boolean({
  description: 'allocate in the memory of an NVIDIA GPU that passed its self-test',
});
const warning = Type.Optional(
  Type.String({
    description: 'set if a new replicated region needs a copy on the only controller',
  }),
);

/** The handle lets its owner access the region, so the audit log records only a prefix. */
const auditedHandle = (region: string) => `${region.slice(0, 8)}…`;

export const NodeMemory = namedObject('NodeMemory', {
  node: Type.String({ description: 'name' }),
  is_gpu: Type.Boolean({ description: 'whether this is NVIDIA GPU memory' }),
  lent_bytes: Count,
  used_bytes: Count,
  regions: Type.Array(
    Type.Object({
      handle: nullable(
        Type.String({ description: 'null if the region belongs to another account' }),
      ),
      owner: nullable(Type.String({ description: 'null for a local process on that node' })),
      label: Type.String(),
      size_bytes: Count,
      lease: Type.Enum(['connection', 'time', 'until_freed'], {
        description: 'determines when the region is freed automatically',
      }),
      seconds: Type.Integer({ minimum: 0, description: 'time until a `time` lease expires' }),
      is_persistent: Type.Boolean({
        description: 'whether the region survives a reboot of the node',
      }),
      replicas: Type.Integer({ minimum: 1, description: 'desired number of replicas' }),
      replicas_in_sync: Type.Integer({
        minimum: 1,
        description: 'number of replicas that hold all the data',
      }),
      is_backup: Type.Boolean({ description: 'whether another node is the primary' }),
    }),
    { description: 'at most 1000 regions' },
  ),
});
export type NodeMemoryView = Wire<typeof NodeMemory>;

const MemoryNode = namedObject('MemoryNode', {
  node: Type.String({ description: 'name' }),
  node_id: Type.String(),
  host: Type.String({ description: 'address of the memory server' }),
  port: Type.Integer(),
  trusted: Type.Boolean(),
  lent_bytes: Count,
  free_bytes: Type.Integer({ minimum: 0, description: 'lent memory that no region uses' }),
  cpus: Type.Number({ description: 'CPUs that the node offers to tasks' }),
  gpus: Type.Integer({ minimum: 0, description: 'GPUs that the node offers to tasks' }),
  last_seen_at: Type.String({ description: 'ISO 8601' }),
});
export type MemoryNodeView = Wire<typeof MemoryNode>;

export const MemoryAccess = namedObject('MemoryAccess', {
  ...memoryAccessFields,
  warning,
});
export type MemoryAccessView = Wire<typeof MemoryAccess>;

export const memory = defineEndpoints('memory', {
  list: endpoint({
    route: 'GET /memory',
    summary: 'List the nodes that lend memory, and their regions',
    role: 'viewer',
    output: Type.Array(refTo(NodeMemory)),
  }),
  search: listEndpoint({
    route: 'GET /memory/search',
    summary: 'List one page of the online nodes that can lend memory, and their regions',
    description: 'The controller queries only the nodes on the page, which are ordered by name.',
    role: 'viewer',
    input: optional({
      node: Type.String({ maxLength: 128, description: 'text that the node name contains' }),
    }),
    output: Type.Object({
      node: Type.String({ description: 'name' }),
      memories: Type.Array(refTo(NodeMemory), {
        description: 'main memory and GPU memory; empty if the node lends none or did not respond',
      }),
    }),
  }),
  nodes: endpoint({
    route: 'GET /memory/nodes',
    summary: 'List the online nodes that lend main memory, with their free memory',
    role: 'viewer',
    output: Type.Array(refTo(MemoryNode)),
  }),
  open: endpoint({
    route: 'POST /memory/access',
    summary: 'Get access to the node that holds a region, or to one with free memory',
    description:
      'The client then connects directly to that node. For the protocol, see docs/reference/memory-protocol.md.',
    role: 'submitter',
    input: {
      ...optional({
        handle,
        size_bytes: Type.Integer({ ...regionBytes, description: 'free memory required' }),
        node: selector,
        replicas,
        allow_untrusted: Type.Boolean({
          description:
            'also consider untrusted nodes, which can read and change the region but not replicate it',
        }),
        gpu,
        gpu_id: Type.Integer({
          minimum: 0,
          description: 'with `gpu`: use only the GPU that has this id on its node',
        }),
      }),
    },
    output: refTo(MemoryAccess),
    audit: ({ handle: region = '', node = '' }) => ({
      action: 'memory.open',
      subject: region === '' ? node : auditedHandle(region),
    }),
  }),
});

export const regions = defineEndpoints('memory', {
  allocate: endpoint({
    route: 'POST /memory/regions',
    summary: 'Allocate a region',
    description: 'Reading and writing it need the memory protocol.',
    role: 'submitter',
    creates: true,
    input: {
      size_bytes: Type.Integer(regionBytes),
      ...optional({
        lease_ms: Type.Integer({
          minimum: 1,
          description: 'free it after this time; default: never',
        }),
        label: Type.String({ maxLength: 64 }),
        node: selector,
        persist: Type.Boolean({ description: 'keep a copy on disk, which survives a reboot' }),
        replicas,
        gpu,
      }),
    },
    output: Type.Object({ handle, node: Type.String({ description: 'name' }), warning }),
    audit: ({ label = '' }) => ({ action: 'memory.allocate', subject: label }),
  }),
  free: endpoint({
    route: 'POST /memory/regions/free',
    summary: 'Free a region and wipe its contents',
    role: 'submitter',
    input: { handle },
    output: Type.Object({ handle }),
    audit: (input) => ({ action: 'memory.free', subject: auditedHandle(input.handle) }),
  }),
});
