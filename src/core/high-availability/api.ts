/** API schemas and endpoints for the cluster's controllers. */

import { clusterLimits } from '../../domain/cluster/limits.ts';
import { Count, nullable, Texts, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';

const NodeName = Type.String({ minLength: 1, maxLength: 64, description: 'node name or id' });

const ControllerState = Type.Object({
  id: Type.String(),
  name: Type.String(),
  leader: Type.Boolean({ description: 'whether this is the active controller' }),
  voter: Type.Boolean({
    description: 'whether it can take over automatically; a standby needs `muster promote`',
  }),
  online: Type.Boolean(),
  lag: nullable({ ...Count, description: 'number of journal entries that it has not applied yet' }),
  version: nullable(Type.String({ description: 'its version of Muster; null until it reports' })),
  https: Type.String({ description: 'host:port' }),
  problem: nullable(Type.String()),
});
export type ControllerStateView = Wire<typeof ControllerState>;

export const Controllers = namedObject('Controllers', {
  engine: Type.Enum(['sqlite', 'etcd', 'postgres'], {
    description: 'where the controllers share their state; sqlite for a single controller',
  }),
  controllers: Type.Array(ControllerState),
  survives_failure: Type.Boolean({
    description:
      'whether the cluster would recover automatically from the loss of any one controller',
  }),
  single_copy_files: nullable({
    ...Count,
    description:
      'number of task files that are still waiting for a second copy; null while they are being counted',
  }),
  stable_name: nullable(
    Type.String({ description: 'the mDNS name that resolves to the leader, such as home.local' }),
  ),
  warnings: Texts,
});
export type ControllersView = Wire<typeof Controllers>;

export const controllers = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /controllers',
    summary: 'List the controllers, with the leader and the replication lag',
    role: 'viewer',
    output: refTo(Controllers),
  }),
  add: endpoint({
    route: 'POST /controllers',
    summary: 'Make nodes controllers',
    description:
      'The nodes receive the CA key, the secrets key and the cluster state. The response waits up to 45 seconds for them to catch up.',
    role: 'admin',
    input: { nodes: Type.Array(NodeName, { minItems: 1, maxItems: clusterLimits.controllersMax }) },
    output: refTo(Controllers),
    audit: ({ nodes }) => ({ action: 'controller.add', subject: nodes.join(', ') }),
  }),
  remove: endpoint({
    route: 'DELETE /controllers/:id',
    summary: 'Remove the controller role from a node',
    description: 'The node stays in the cluster, and deletes its keys and its copy of the state.',
    role: 'admin',
    input: { id: NodeName },
    output: refTo(Controllers),
    audit: ({ id }) => ({ action: 'controller.remove', subject: id }),
  }),
  transfer: endpoint({
    route: 'POST /controllers/:id/transfer',
    summary: 'Make another controller the leader',
    description: 'The current leader responds, and then resigns.',
    role: 'admin',
    input: { id: NodeName },
    output: Type.Object({ id: Type.String(), name: Type.String() }),
    audit: ({ id }) => ({ action: 'controller.transfer', subject: id }),
  }),
});

export const Promotion = namedObject('Promotion', {
  dropped_controllers: { ...Texts, description: 'names of the controllers that lose their role' },
  last_contact: nullable(
    Type.String({
      description:
        'when this controller last matched the leader; null if it has not since its daemon started',
    }),
  ),
  newer_controllers: {
    ...Texts,
    description: 'names of reachable controllers whose copy of the state is newer',
  },
  missing_files: nullable({
    ...Count,
    description:
      'number of task files that this controller lacked at its last contact with the leader; null if unknown',
  }),
  backup: Type.Optional(
    Type.Object(
      {
        path: Type.String(),
        created_at: nullable(Type.String({ description: 'null if the file was renamed' })),
        newer_on: nullable(Type.String({ description: 'name of a node that has a newer backup' })),
      },
      { description: 'the backup from which a worker takes the state; absent on a controller' },
    ),
  ),
  unknown_nodes: Type.Optional({
    ...Texts,
    description:
      'names of nodes that joined after the backup and must join again; absent in a dry run',
  }),
  is_promoted: Type.Boolean({ description: 'false for a dry run' }),
});
export type PromotionView = Wire<typeof Promotion>;

const PromotionRequest = Type.Object({
  dry_run: Type.Optional(Type.Boolean({ description: 'only report what would be lost' })),
  force: Type.Optional(
    Type.Boolean({ description: 'promote even if a leader or controller is still running' }),
  ),
  recovery_key: Type.Optional(
    Type.String({ maxLength: 4096, description: 'required on a worker, except for a dry run' }),
  ),
  from: Type.Optional(
    Type.String({
      maxLength: 4096,
      pattern: '^/[^\\u0000]*$',
      description:
        'absolute path of an encrypted backup, or of a directory of them; default: the backups that this worker keeps',
    }),
  ),
});
export type PromotionRequest = Wire<typeof PromotionRequest>;

/** An endpoint of the local socket, which works without a leader. */
export const promotion = defineEndpoints('node', {
  promote: endpoint({
    route: 'POST /node/promote',
    summary: 'Make this node the only controller, after the others have been lost',
    description:
      'A controller continues with its copy of the state, and a worker with an encrypted backup. Later changes are lost.',
    role: 'local',
    input: PromotionRequest.properties,
    output: refTo(Promotion),
  }),
});
