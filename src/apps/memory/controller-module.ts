/** Controller module for remote memory: region placement, access checks and replica records. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Identities } from '../../cluster/accounts/controller/identities.ts';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import type { ClusterCa } from '../../cluster/membership/pki/controller.ts';
import type { Controllers } from '../../core/high-availability/controller.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { counted } from '../../lib/counted-names.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import { Collection, commitWith } from '../../platform/store/controller/collection.ts';
import { memory as memoryEndpoints, regions } from './api.ts';
import { Memory } from './controller/memory.ts';
import { type RegionClientAdapters, regionOperations } from './controller/regions.ts';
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
  { store, clock, log, regionClient }: ControllerContext & RegionClientAdapters,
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
    records: () => enrolment.listNodes(),
    caPem: () => ca.facts.ca_pem,
    soleController() {
      const [voter, ...others] = controllers.view().controllers.filter((each) => each.voter);
      return others.length === 0 ? (voter?.id ?? null) : null;
    },
  });
  /** The last report of each node with such regions. It is stored, because most removed nodes are offline. */
  const persistent = new Collection<DataOf<'persistent_regions'>>('persistent_regions');
  function storeReport(nodeId: string, report: DataOf<'persistent_regions'>): void {
    const known = persistent.get(nodeId);
    if (known ? canonicalJson(report) === canonicalJson(known) : report.count === 0) return;
    const step = report.count > 0 ? persistent.put(nodeId, report) : persistent.delete(nodeId);
    commitWith()
      .commit(store, [], [step])
      .catch((error: unknown) => {
        const problem = toMusterError(error).message;
        log.warn('could not store the number of persistent regions', { problem });
      });
  }
  const module: ControllerModule = {
    dependants: {
      node({ id }) {
        const { count = 0, names = [] } = persistent.get(id) ?? {};
        const shown = [...names.map(printable), ...(count > names.length ? ['…'] : [])].join(', ');
        const which = names.length > 0 ? `: ${shown}` : '; see `muster mem list`';
        const description = counted(count, 'persistent memory region') + which;
        return dependantsOf('loses', 'region', count > 0 ? [description] : []);
      },
    },
    async start() {
      await replicas.start();
      await persistent.load(store);
    },
    addEndpoints(endpoints) {
      const operations = memory.operations();
      endpoints.add(memoryEndpoints, operations);
      endpoints.add(regions, regionOperations({ regionClient }, operations.open));
    },
    linkHandlers: {
      persistent_regions: (report, nodeId) => storeReport(nodeId, report),
      auth_request: async (request, nodeId) => memory.callerOf(request, nodeId),
      local_memory_request: (request, nodeId) => memory.localAccessFor(request, nodeId),
      memory_route_request: (request) => memory.routeFor(request),
      replica_claim_request: (request, nodeId) => memory.claim(request, nodeId),
      replica_placement_request: (request, nodeId) => memory.backupFor(request, nodeId),
      region_access_request: (request, nodeId) => memory.accessFor(request, nodeId),
    },
    onNodeChanged({ id: nodeId, state }) {
      if (state !== 'removed') return;
      storeReport(nodeId, { count: 0 });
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
