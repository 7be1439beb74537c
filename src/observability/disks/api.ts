/** The endpoints that show and free a node's disk space. */
import { FileSystems } from '../../domain/nodes/inventory.ts';
import { Count, nullable, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { type DiskKind, diskKinds, pruneEffects } from './model/kinds.ts';

const Item = Type.Object({
  kind: Type.Unsafe<DiskKind>(Type.Enum(diskKinds)),
  name: nullable(Type.String()),
  bytes: Count,
  is_unused: Type.Boolean({
    description: 'true for a volume that no service, schedule or task refers to',
  }),
});

const NodeDisk = namedObject('NodeDisk', {
  node: Type.String(),
  usage: nullable(
    Type.Object(
      {
        total_bytes: Count,
        free_bytes: Count,
        file_systems: FileSystems,
        items: Type.Array(Item, { description: 'largest first' }),
      },
      { description: 'null while the node is still working; repeat `GET /nodes/{id}/disk`' },
    ),
  ),
});
export type NodeDiskView = Wire<typeof NodeDisk>;

export const disks = defineEndpoints('nodes', {
  disk: endpoint({
    route: 'GET /nodes/:id/disk',
    summary: 'Show what fills the disk of a node',
    role: 'admin',
    input: { id: Id },
    output: refTo(NodeDisk),
  }),
  prune: endpoint({
    route: 'POST /nodes/:id/prune',
    summary: 'Delete what a node can download or build again',
    description: pruneEffects,
    role: 'admin',
    input: { id: Id },
    output: refTo(NodeDisk),
    audit: ({ id }) => ({ action: 'node.prune', subject: id }),
  }),
});
