/** The latest reports of the other controllers. */
import type { Clock } from '../../lib/ports/clock.ts';
import type { EtcdReplication, Follower } from './etcd-replication.ts';
import type { ControllerStatus } from './model/overview.ts';
import { isShared } from './model/shared-settings.ts';
import { pollWaitMs, type Report } from './peer-operations.ts';

const onlineMs = 3 * pollWaitMs;
/** How long a follower counts as present without a report. It sends none while it installs a snapshot. */
const presentMs = 120_000;

export class Followers {
  readonly #clock: Clock;
  /** Null if the store is in PostgreSQL. */
  readonly #etcd: EtcdReplication | null;
  readonly #latest = new Map<string, { readonly report: Report; readonly atMs: number }>();

  constructor(clock: Clock, etcd: EtcdReplication | null) {
    this.#clock = clock;
    this.#etcd = etcd;
  }

  record(nodeId: string, report: Report): void {
    this.#latest.set(nodeId, { report, atMs: this.#clock.now() });
  }

  forgetAllExcept(nodeIds: readonly string[]): void {
    for (const id of this.#latest.keys()) if (!nodeIds.includes(id)) this.#latest.delete(id);
  }

  isOnline(nodeId: string): boolean {
    return this.#ageMs(nodeId) < onlineMs;
  }

  /** Whether the controller is online, and operations on its files do not hang. */
  isResponsive(nodeId: string): boolean {
    return this.isOnline(nodeId) && this.#latest.get(nodeId)?.report.diskFault !== 'stalled';
  }

  /** @param own The leader's own keys and settings. */
  statusOf(nodeId: string, own: Pick<Report, 'keysDigest' | 'settings'>): ControllerStatus {
    const { report = null } = this.#latest.get(nodeId) ?? {};
    const isDifferent = (key: string) =>
      // During a rolling upgrade, a follower may not know every setting.
      report?.settings[key] !== undefined &&
      !(report.sharedSettings && isShared(key)) &&
      report.settings[key] !== own.settings[key];
    return {
      version: report?.version ?? null,
      isVoter: this.#etcd?.isVoter(nodeId) ?? true,
      isOnline: this.isOnline(nodeId),
      lagEntries: this.#etcd?.lagOf(report) ?? null,
      hasKeys: report?.keysDigest === own.keysDigest,
      address: report
        ? { ...report.address, other_https: [...(report.address.other_https ?? [])] }
        : null,
      isDiskUnprotected: report?.isDiskUnprotected ?? false,
      differingSettings: Object.keys(own.settings).filter(isDifferent),
      isEtcdStarting: report?.isEtcdReady === false && this.#etcd?.isVoter(nodeId) === true,
      problem: report?.problem ?? null,
    };
  }

  /** @param ageMsMax The follower counts as healthy only if its report is younger than this. */
  follower(id: string, ageMsMax = onlineMs): Follower {
    const { report = null } = this.#latest.get(id) ?? {};
    const ageMs = this.#ageMs(id);
    const hasReplica = this.#etcd?.lagOf(report) !== null;
    const isHealthy =
      ageMs < Math.min(onlineMs, ageMsMax) && hasReplica && report?.problem === null;
    return { id, report, isHealthy, isPresent: ageMs < presentMs };
  }

  #ageMs(nodeId: string): number {
    return this.#clock.now() - (this.#latest.get(nodeId)?.atMs ?? Number.NEGATIVE_INFINITY);
  }
}
