/** Controller module for remote memory: region placement, access checks and replica records. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Identities } from '../../cluster/accounts/controller/identities.ts';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import type { ClusterCa } from '../../cluster/membership/pki/controller.ts';
import type { Controllers } from '../../core/high-availability/controller.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { counted } from '../../lib/counted-names.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import { memory as memoryEndpoints } from './api.ts';
import { Memory } from './controller/memory.ts';
import { ReplicaRecords } from './controller/replica-records.ts';
import { memoryReports } from './controller/usage.ts';

interface MemoryModuleDeps {
  readonly access: Authoriser;
  readonly ca: ClusterCa;
  readonly controllers: Pick<Controllers, 'view'>;
  readonly enrolment: Enrolment;
  readonly identities: Identities;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly tasks: DispatcherView;
}

export function memoryModule(
  { store, clock, log }: ControllerContext,
  { access, ca, controllers, enrolment, identities, nodeDirectory, links, tasks }: MemoryModuleDeps,
) {
  const replicas = new ReplicaRecords(store);
  const memory = new Memory({
    access,
    tasks,
    nodeDirectory,
    links,
    identities,
    replicas,
    clock,
    record: (nodeId) => enrolment.node(nodeId),
    caPem: () => ca.facts.ca_pem,
    soleController() {
      const [voter, ...others] = controllers.view().controllers.filter((each) => each.voter);
      return others.length === 0 ? (voter?.id ?? null) : null;
    },
  });
  /** The last report of each node. It outlasts the link, because most removed nodes are offline. */
  const persistentCounts = new Map<string, number>();
  const module: ControllerModule = {
    dependants: {
      node({ id }) {
        const count = persistentCounts.get(id) ?? 0;
        const description = `${counted(count, 'persistent memory region')}; see \`muster mem list\``;
        return dependantsOf('loses', 'region', count > 0 ? [description] : []);
      },
    },
    start: () => replicas.start(),
    addEndpoints: (endpoints) => endpoints.add(memoryEndpoints, memory.operations()),
    linkHandlers: {
      persistent_regions: ({ count }, nodeId) => void persistentCounts.set(nodeId, count),
      auth_request: async (request, nodeId) => memory.callerOf(request, nodeId),
      local_memory_request: (request, nodeId) => memory.localAccessFor(request, nodeId),
      memory_route_request: (request) => memory.routeFor(request),
      replica_claim_request: (request, nodeId) => memory.claim(request, nodeId),
      replica_placement_request: (request, nodeId) => memory.backupFor(request, nodeId),
      region_access_request: (request, nodeId) => memory.accessFor(request, nodeId),
    },
    onNodeChanged({ id: nodeId, state }) {
      if (state !== 'removed') return;
      persistentCounts.delete(nodeId);
      replicas
        .forget((id) => enrolment.node(id)?.state === 'active')
        .catch((error: unknown) => {
          const problem = toMusterError(error).message;
          log.warn('could not delete the replica records of removed nodes', { problem });
        });
    },
  };
  const reports = () => memoryReports({ nodeDirectory, links, clock }, { includesGpus: true });
  return { ...module, reports };
}
