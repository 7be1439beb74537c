import { Count, nullable, optional, Type, type Wire } from '../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../platform/http/api/endpoint.ts';

const handle = Type.String({ pattern: '^[0-9a-fA-F]{16}$', description: '16 hexadecimal digits' });

export const NodeMemory = namedObject('NodeMemory', {
  node: Type.String({ description: 'name' }),
  is_gpu: Type.Boolean({ description: 'it is that of an NVIDIA card there' }),
  lent_bytes: Count,
  used_bytes: Count,
  regions: Type.Array(
    Type.Object({
      handle: nullable(Type.String({ description: 'null: it is somebody else’s' })),
      owner: nullable(Type.String({ description: 'null: a program on that node' })),
      label: Type.String(),
      size_bytes: Count,
      lease: Type.Enum(['connection', 'time', 'until_freed'], {
        description: 'when it is freed by itself',
      }),
      seconds: Type.Integer({ minimum: 0, description: 'until then, when that is a time' }),
      is_persistent: Type.Boolean({ description: 'it survives a reboot of the node' }),
      replicas: Type.Integer({ minimum: 1, description: 'how many nodes are to have it' }),
      replicas_now: Type.Integer({ minimum: 1, description: 'how many have all of it' }),
      is_backup: Type.Boolean({ description: 'another node answers for it' }),
    }),
    { description: 'at most a thousand' },
  ),
});
export type NodeMemoryView = Wire<typeof NodeMemory>;

export const MemoryAccess = namedObject('MemoryAccess', {
  node: Type.String({ description: 'name' }),
  node_id: Type.String({ description: 'in its certificate' }),
  host: Type.String(),
  port: Type.Integer(),
  ticket: Type.String({ description: 'for AUTH, within a minute' }),
  ca_pem: Type.String({ description: 'which signed the certificate of the node' }),
});
export type MemoryAccessView = Wire<typeof MemoryAccess>;

export const memory = defineEndpoints('memory', {
  list: endpoint({
    route: 'GET /memory',
    summary: 'Show which nodes lend memory to programs, and who has it',
    role: 'viewer',
    output: Type.Array(refTo(NodeMemory)),
  }),
  open: endpoint({
    route: 'POST /memory/access',
    summary: 'Find the memory of a node: that of a handle, or one with room',
    description:
      'What is done there travels in frames of its own, straight to that node: see docs/guides/remote-memory.md.',
    role: 'submitter',
    input: {
      ...optional({
        handle: handle,
        size_bytes: Type.Integer({
          minimum: 1,
          maximum: Number.MAX_SAFE_INTEGER,
          description: 'room for it',
        }),
        node: Type.String({ maxLength: 64, description: 'only this one' }),
        gpu: Type.Boolean({
          description: 'room in the memory of an NVIDIA card, which was tried out',
        }),
      }),
    },
    output: refTo(MemoryAccess),
    audit: ({ handle: region = '', node = '' }) => ({
      action: 'memory.open',
      // Who knows a handle and is its owner can use it: the log must not give it away whole.
      subject: region === '' ? node : `${region.slice(0, 8)}…`,
    }),
  }),
});
