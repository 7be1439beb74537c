/** Endpoints for the replicas and the self-test of the responding node. They work without a controller. */

import { SelfTest } from '../../domain/runtimes/self-test.ts';
import { Count, nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { localReplicaStates } from './model/local-restart.ts';

const LocalReplica = namedObject('LocalReplica', {
  task_id: Type.String(),
  attempt: Count,
  service: nullable(Type.String()),
  state: Type.Enum([...localReplicaStates], {
    description: '`waiting` means that the node will restart the replica',
  }),
  restarts: Type.Integer({
    minimum: 0,
    description: 'number of restarts by the node while it had no controller',
  }),
  reason: nullable(Type.String({ description: 'why the replica is not serving' })),
});
export type LocalReplicaView = Wire<typeof LocalReplica>;

const LocalReplicas = namedObject('LocalReplicas', {
  is_connected: Type.Boolean({ description: 'whether the node is connected to a controller' }),
  replicas: Type.Array(refTo(LocalReplica)),
});
export type LocalReplicasView = Wire<typeof LocalReplicas>;

const OutputChunk = namedObject('OutputChunk', {
  offset: Type.Integer({ minimum: 0, description: 'byte offset of the chunk in the stream' }),
  base64: Type.String({ description: 'empty at the current end of the stream' }),
});

export const localReplicas = defineEndpoints('node', {
  selfTest: endpoint({
    route: 'GET /node/self-test',
    summary: 'Show the latest results of the self-test of this node',
    description: 'The result is null if the node is not a worker, or is still starting.',
    role: 'local',
    input: {
      storage: Type.Optional(
        Type.Boolean({
          description: 'true: also try a task, backups, replication and served shares',
        }),
      ),
    },
    output: nullable(SelfTest),
  }),
  list: endpoint({
    route: 'GET /node/replicas',
    summary: 'List the replicas on this node',
    role: 'local',
    output: refTo(LocalReplicas),
  }),
  output: endpoint({
    route: 'GET /node/replicas/:id/output',
    summary: 'Read a chunk of the output of a replica on this node',
    role: 'local',
    input: {
      id: Type.String({ maxLength: 64, description: 'complete task ID' }),
      stream: Type.Enum(['stdout', 'stderr']),
      offset: Type.Optional(Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })),
      tail_bytes: Type.Optional(
        Type.Integer({
          minimum: 0,
          maximum: Number.MAX_SAFE_INTEGER,
          description: 'start at most this many bytes before the end',
        }),
      ),
    },
    output: refTo(OutputChunk),
  }),
});
