/** Fixtures for services, and for their replicas in a test dispatcher. */

import { newRecord, type TestCluster } from '../../core/scheduler/testing/cluster.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { admitted } from '../../domain/testing.ts';
import type { ServiceRecord } from './model/service.ts';

/** By default, the stable service `web` with one replica. Its id is its name. */
export function serviceRecord(
  overrides: Partial<Omit<ServiceRecord, 'spec'>> & { readonly spec?: TaskSpec } = {},
): ServiceRecord {
  const { name = 'web', spec = { command: ['web'], lifetime: 'service' } } = overrides;
  return {
    id: name,
    name,
    owner: 'local',
    ownerId: 'local/0',
    createdAt: 0,
    replicas: 1,
    generation: 1,
    lastGeneration: 1,
    earlier: [],
    failure: null,
    isStopped: false,
    isProven: true,
    ...overrides,
    spec: admitted(spec),
  };
}

/** Submits a replica of the service, and starts it if it is placed. */
export function addReplica(cluster: TestCluster, service: ServiceRecord, taskId: string): void {
  const group = { kind: 'service', id: service.id, generation: service.generation } as const;
  cluster.handle({ type: 'submit', tasks: [{ ...newRecord(taskId, service.spec), group }] });
  cluster.commit();
  if (cluster.state(taskId) === 'assigned') cluster.start(taskId);
}
