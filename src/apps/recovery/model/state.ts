/** The records that describe services and volumes, and their merge into an older store. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { publishedPortsOf } from '../../services/model/published-ports.ts';
import { gatewaySettingsOf, type ServiceRecord } from '../../services/model/service.ts';
import { hasLocalData } from '../../volumes/model/application.ts';

export interface StateVersion {
  readonly generation: number;
  readonly sequence: number;
}

export const noVersion: StateVersion = { generation: 0, sequence: 0 };

export function isNewerState(version: StateVersion, than: StateVersion): boolean {
  return (version.generation - than.generation || version.sequence - than.sequence) > 0;
}

/** A restore may be meant to undo a removal, so a merge deletes nothing from these collections. */
const keptCollections = ['projects', 'secrets'];
export const stateCollections = [
  ...keptCollections,
  ...['services', 'grants', 'volumes', 'stale-volumes', 'volume_replications', 'volume_backups'],
  'volume_activations',
];

export interface ServiceState {
  /** By `COLLECTION/ID`. */
  readonly documents: Map<string, unknown>;
  /** The unfinished replicas, by task id. */
  readonly replicas: Map<string, TaskRecord>;
}

function serviceAt({ documents }: ServiceState, key: string): ServiceRecord | undefined {
  if (!key.startsWith('services/')) return undefined;
  // Only a controller writes this collection.
  return documents.get(key) as ServiceRecord | undefined;
}

function claimsOf(service: ServiceRecord | undefined): readonly (string | number)[] {
  if (service === undefined) return [];
  return [
    ...publishedPortsOf(service.spec).map(({ port }) => port),
    ...gatewaySettingsOf(service).domains,
  ];
}

/**
 * Returns the documents and replicas to write. An undefined document is deleted.
 * @param isChanged Whether a document or replica has changed since the recovery. Such a change stays, unless
 *   it would run an older version of a service.
 */
export function mergeState(
  stored: ServiceState,
  newer: ServiceState,
  isChanged: (key: string) => boolean,
  wallMs: number,
): ServiceState {
  const documents = new Map<string, unknown>();
  const serviceIds = new Set<string>();
  const keys = [...new Set([...stored.documents.keys(), ...newer.documents.keys()])];
  const claimed = new Set(keys.flatMap((key) => claimsOf(serviceAt(newer, key))));
  for (const key of keys) {
    const old = serviceAt(stored, key);
    const next = serviceAt(newer, key);
    const isUpdate = old && next?.id === old.id && next.lastGeneration > old.lastGeneration;
    if (isChanged(key) && !isUpdate) continue;
    for (const service of [old, next]) if (service) serviceIds.add(service.id);
    if (old && !next && !claimsOf(old).some((it) => claimed.has(it)))
      documents.set(key, { ...old, isStopped: true });
    else if (next && !next.isProven && (next.dataVolume || hasLocalData(next.spec)))
      documents.set(key, { ...next, recoveredGeneration: next.generation });
    else if (newer.documents.has(key) || !keptCollections.some((it) => key.startsWith(`${it}/`)))
      documents.set(key, newer.documents.get(key));
  }
  const isMerged = ([, { group }]: [string, TaskRecord]) => serviceIds.has(group?.id);
  const isCurrent = ([id, { attempt }]: [string, TaskRecord]) =>
    !isChanged(id) || attempt > (stored.replicas.get(id)?.attempt ?? Infinity);
  const replicas = new Map([...newer.replicas].filter(isMerged).filter(isCurrent));
  const reason = 'the replica was replaced after the backup';
  for (const [id, task] of [...stored.replicas].filter(isMerged)) {
    if (newer.replicas.has(id)) continue;
    const mayRun = isChanged(id) && (task.state === 'assigned' || task.state === 'running');
    const end = !mayRun && ({ state: 'cancelled', reason, endedAt: wallMs } as const);
    replicas.set(id, { ...task, cancelReason: reason, ...end });
  }
  return { documents, replicas };
}

/** By key, the version of each service and the nodes of its data. It replaces a state that is too large. */
export type Outline = Readonly<Record<string, string>>;

export function outlineOf(state: ServiceState): Outline {
  const nodeOf = (key: string) =>
    // Only a controller writes the volumes.
    (state.documents.get(key) as { nodeId?: string } | undefined)?.nodeId;
  const outline: Record<string, string> = {};
  for (const key of state.documents.keys()) {
    const service = serviceAt(state, key);
    if (service === undefined) continue;
    const { id, generation, spec, dataNode, dataVolume } = service;
    const volumes = [...mountedVolumesOf(spec), ...(dataVolume ? [dataVolume.name] : [])];
    const nodes = new Set(volumes.map((name) => nodeOf(`volumes/${name}`)));
    outline[key] = [id, generation, dataNode?.nodeId, ...nodes].join();
  }
  return outline;
}

/** Like `mergeState`, without the newer records: it can only stop the services that are outdated. */
export function mergeOutline(
  stored: ServiceState,
  newer: Outline,
  isRedeployed: (key: string) => boolean,
): ServiceState {
  const documents = new Map<string, unknown>();
  for (const [key, line] of Object.entries(outlineOf(stored))) {
    const service = serviceAt(stored, key);
    if (service && line !== newer[key] && !isRedeployed(key))
      documents.set(key, { ...service, isStopped: true, outdatedGeneration: service.generation });
  }
  return { documents, replicas: new Map() };
}
