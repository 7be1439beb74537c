/** Handlers for the endpoints of the replicas on this node. */

import { limitationText } from '../../../domain/runtimes/limitation.ts';
import type { SelfTest, StorageTest } from '../../../domain/runtimes/self-test.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { DriverCapabilities } from '../../../execution/ports.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { localReplicas } from '../api.ts';
import type { Worker } from './worker.ts';

/** The node's view of its own work. */
export interface LocalWork {
  /** Null before the worker starts, and on a node without the worker role. */
  readonly worker: Pick<Worker, 'replicas' | 'readLog' | 'capabilities' | 'gpuTests'> | null;
  readonly testStorage?: (() => Promise<StorageTest[]>) | undefined;
  readonly isConnected: boolean;
  readonly hiddenOnPath?: readonly string[] | undefined;
}

export function selfTestOf(found: DriverCapabilities): SelfTest {
  return {
    isolation_levels: [...found.isolationLevels],
    has_own_uids: found.ownUid,
    ...(found.canConfine && { can_confine: true }),
    limits: found.limits,
    network_features: [
      ...(found.networkFeatures ?? []),
      ...(found.hasEngineNetworks ? ['engine'] : []),
    ],
    oci_features: [...(found.ociFeatures ?? [])],
    notes: found.limitations.map(limitationText),
    limitations: [...found.limitations],
  };
}

export function localReplicaOperations(
  local: () => LocalWork,
): Operations<typeof localReplicas, unknown> {
  return {
    async selfTest({ storage }) {
      const { worker, testStorage, hiddenOnPath = [] } = local();
      if (!worker?.capabilities) return null;
      const found = {
        ...selfTestOf(worker.capabilities),
        gpus: worker.gpuTests,
        ...(hiddenOnPath.length > 0 && { hidden_on_path: [...hiddenOnPath] }),
      };
      return storage && testStorage ? { ...found, storage: await testStorage() } : found;
    },
    list() {
      const { worker, isConnected } = local();
      const replicas = (worker?.replicas() ?? []).map(({ assignment, ...status }) => ({
        task_id: assignment.taskId,
        attempt: assignment.attempt,
        service: assignment.spec.name ?? null,
        ...status,
      }));
      return { is_connected: isConnected, replicas };
    },
    async output({ id, stream, offset = 0, tail_bytes: tailBytes }) {
      const { worker } = local();
      const replica = worker?.replicas().find(({ assignment }) => assignment.taskId === id);
      if (!worker || !replica) {
        throw new MusterError('NOT_FOUND', 'the replica is not on this node', {
          details: id,
          suggestion: 'run the command again when the controller is reachable',
        });
      }
      const range = { offsetBytes: offset, tailBytes, ended: null };
      const { offsetBytes, body } = await worker.readLog(replica.assignment, stream, range);
      const chunks: Buffer[] = [];
      let bytes = 0;
      // Without an encoding, the body yields buffers.
      for await (const chunk of body as AsyncIterable<Buffer>) {
        chunks.push(chunk);
        bytes += chunk.length;
        if (bytes >= taskLimits.tailBytesMax) break;
      }
      return { offset: offsetBytes, base64: Buffer.concat(chunks).toString('base64') };
    },
  };
}
