/** What a change does to a service, for its plan and its history. */

import { diffFields, type FieldChange } from '../../../domain/changes/field-diff.ts';
import { comparableSpec, specLosses } from '../../../domain/changes/spec-changes.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { describeAccess } from '../../gateway/model/access-text.ts';
import { serviceLimits } from '../limits.ts';
import { imageArchiveOf } from './kept-images.ts';
import { gatewaySettingsOf, type ServiceRecord } from './service.ts';

function comparable(service: ServiceRecord, hasDigest: boolean): object {
  const { auth, sticky, domains, models, idle_ms: idleMs } = gatewaySettingsOf(service);
  return {
    ...comparableSpec(service.spec),
    image_digest: hasDigest ? service.image?.replace(/.*@/, '') : undefined,
    replicas: service.isEach ? 'each node' : service.replicas,
    stopped: service.isStopped || undefined,
    per_replica_volumes: service.hasPerReplicaVolumes ? true : undefined,
    stateless: service.isStateless ? true : undefined,
    project: service.project?.name,
    auth: auth && describeAccess(auth),
    sticky: sticky || undefined,
    domains: domains.length > 0 ? domains : undefined,
    models: models.length > 0 ? models : undefined,
    idle_ms: idleMs,
  };
}

/**
 * Returns both sides of a change for `diffFields`. The digest of a new image name is omitted, because a plan
 * does not look it up. `version` shows that the replicas are replaced, even if no other field changes.
 */
export function comparedServices(stored: ServiceRecord | undefined, next: ServiceRecord) {
  const hasDigest = stored?.spec.image === next.spec.image;
  return [
    stored && { ...comparable(stored, hasDigest), version: stored.generation },
    { ...comparable(next, hasDigest), version: stored && next.generation },
  ] as const;
}

/** The controller does not know which inputs a replica has changed, so the warning is conditional. */
export function keptInputWarning(
  { name, dataVolume }: ServiceRecord,
  changes: readonly FieldChange[],
): string | undefined {
  const sendsFiles = changes.some(
    ({ field, after }) => after !== null && /^(inputs|input_directories|sync)\./.test(field),
  );
  if (!dataVolume || !sendsFiles) return undefined;
  return `if ${name} has changed one of these files, it keeps its own copy; to use the new one, run: muster exec ${name} -- tee FILE <FILE && muster services restart ${name}`;
}

interface WithImage {
  readonly spec: TaskSpec;
  readonly image?: string | null | undefined;
}

/** Whether the service would run another image, which may migrate its data. */
export function changesImage(stored: WithImage | undefined, next: WithImage): boolean {
  const identityOf = ({ spec, image }: WithImage) => {
    const archive = imageArchiveOf(spec);
    return canonicalJson([spec.image, image, spec.build, archive?.sha256].map((it) => it ?? null));
  };
  return stored ? identityOf(stored) !== identityOf(next) : next.spec.image !== undefined;
}

/**
 * Names the variables and secrets that change, without their values. Empty for a new service.
 * @param replaced The secrets that get another value.
 */
export function changedSettings(
  stored: ServiceRecord | undefined,
  next: TaskSpec,
  replaced: readonly string[] = [],
) {
  if (stored === undefined) return [];
  const changedIn = (field: 'env' | 'secrets') =>
    diffFields(stored.spec[field], next[field]).map((it) => it.field);
  const variables = changedIn('env');
  const secrets = [...new Set([...changedIn('secrets'), ...replaced])];
  return variables.length + secrets.length > 0
    ? [{ service: stored.name, variables, secrets }]
    : [];
}

export const signInLoss = ({ name }: ServiceRecord): string => `the sign-in of ${name}`;

export function serviceLosses(
  stored: ServiceRecord | undefined,
  next: ServiceRecord,
  allowsStorageChange = false,
): string[] {
  if (stored === undefined) return [];
  return [
    ...specLosses(stored.name, stored.spec, next.spec, allowsStorageChange),
    ...(stored.dataVolume && !next.dataVolume
      ? [`the use of the data in the volume ${stored.dataVolume.name}, which is not deleted`]
      : []),
    ...(stored.gateway?.auth && !next.gateway?.auth ? [signInLoss(stored)] : []),
  ];
}

export interface HistoryEntry {
  /** Wall-clock ms. */
  readonly at: number;
  /** Null for an automatic rollback. */
  readonly by: string | null;
  readonly service: string;
  readonly action: 'create' | 'update' | 'remove';
  readonly changes: readonly FieldChange[];
}

/** The services of a project share one history, which therefore includes the removed ones. */
export const historyKeyOf = ({ name, project }: Pick<ServiceRecord, 'name' | 'project'>): string =>
  project ? `project:${project.name}` : `service:${name}`;

const entryFieldsMax = 50;
const entryTextLengthMax = 200;

/** Describes a stored change, or returns undefined if the configuration stays the same. */
export function recordedChange(
  stored: ServiceRecord | undefined,
  next: ServiceRecord,
): Omit<HistoryEntry, 'at' | 'by'> | undefined {
  if (stored === undefined) return { service: next.name, action: 'create', changes: [] };
  const all = diffFields(...comparedServices(stored, next));
  if (all.length === 0) return undefined;
  const cut = (text: string) =>
    text.length > entryTextLengthMax
      ? `${text.slice(0, entryTextLengthMax).toWellFormed()}…`
      : text;
  const changes = all.slice(0, entryFieldsMax).map(({ field, before, after }) => ({
    field: cut(field),
    before: before && cut(before),
    after: after && cut(after),
  }));
  if (all.length > changes.length)
    changes.push({
      field: 'other fields',
      before: null,
      after: String(all.length - changes.length),
    });
  return { service: next.name, action: 'update', changes };
}

/** Drops the oldest entries, which are last, to stay within the limit. */
export function boundedHistory(entries: readonly HistoryEntry[]): HistoryEntry[] {
  let bytes = 0;
  return entries.filter((entry, at) => {
    bytes += JSON.stringify(entry).length;
    return at === 0 || bytes <= serviceLimits.changeHistoryBytesMax;
  });
}
