/**
 * Copies the data of applications to a second node at intervals, and promotes those copies.
 *
 * A promotion stops the services, takes a final copy if it can, commits the new location, and then has the
 * new node turn its copy into volumes. That last step is repeated until it succeeds, also by another leader.
 *
 * Invariants: a replication has at most one activity at a time. Its record names a copy only after that copy
 * is on disk. No replica starts between the stop and the activation. Unless it is forced, a promotion without
 * the source takes effect only after the lease of every replica has expired. No round replaces a copy
 * unless `planRound` allows it.
 */

import { hash, randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Events } from '../../../cluster/events/controller.ts';
import type { ControllersView } from '../../../core/high-availability/api.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import {
  type DataVersion,
  planRound,
  surplusOf,
} from '../../../execution/volumes/model/data-versions.ts';
import type { CopiedPath } from '../../../execution/volumes/model/jobs.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { ownedByCluster } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Services } from '../../services/controller/services.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import { replicaSpec } from '../../services/model/service.ts';
import { checkServiceRemoval } from '../../services/projects/admission.ts';
import { pathVolumeName } from '../../services/projects/model/names.ts';
import type { ReplicateRequest, ReplicationView } from '../api.ts';
import type { VolumeRecord } from '../controller.ts';
import {
  type Anchor,
  type Application,
  applicationOf,
  copyAgeMsMax,
  failoverRefusal,
  hasLocalData,
  isCopied,
  ownerKey,
  type ReplicationRecord,
  replicationState,
  stopOrder,
  withMovedPaths,
} from '../model/replication.ts';
import { holdText, roundedDuration, witnessWarning } from '../model/replication-text.ts';
import { type ImageDeps, obstaclesTo, prepareImage } from './standby.ts';
import type { Operation, TransferDeps, VolumeTransfers, Warnings } from './transfers.ts';
import { WriterLeases } from './writer-leases.ts';

export interface ReplicationDeps extends TransferDeps, Omit<ImageDeps, 'queue'> {
  readonly store: Store;
  readonly services: Services;
  readonly transfers: VolumeTransfers;
  readonly granted: Pick<GrantedAccess, 'hostPathRefusal'>;
  readonly events: Pick<Events, 'record'>;
  controllerStates(this: void): ControllersView;
}

/** `complete` takes a final copy. The others use the last one. */
type PromotionMode = 'complete' | 'last-copy' | 'forced' | 'automatic';

interface Activity {
  readonly isRound: boolean;
  /** The activity is cancelled if one of these nodes goes offline. */
  readonly nodeIds: readonly string[];
  readonly abort: AbortController;
  /** Never rejects. */
  readonly ended: Promise<unknown>;
}

const [checkMs, unusedCheckMs] = [1000, 3_600_000];
const everyMsDefault = 300_000;
/** A failed round is retried after this delay, unless it has paused the writers for the longest time. */
const roundRetryMs = 30_000;
const promotionRetryMs = 5000;
/** A registry is contacted for an image without a digest, so a ready image is checked only this often. */
const imageCheckMs = 3_600_000;

export class VolumeReplications {
  readonly #deps: ReplicationDeps;
  readonly #activities = new Map<string, Activity>();
  /** By id, the monotonic times before which a round, a promotion or a check of images is not repeated. */
  readonly #delays = new Map<
    string,
    { round: number; promotion: number; images: number; versions: string }
  >();
  readonly #leases: WriterLeases;
  #updates = Promise.resolve();
  #startedMs = 0;
  #loop: Repeater | undefined;

  constructor(deps: ReplicationDeps) {
    this.#deps = deps;
    this.#leases = new WriterLeases({
      ...deps,
      records: () => this.#all,
      applicationOf: (record) => this.#applicationOf(record),
      update: (id, change) => this.#update(id, change),
      controllerIds: () =>
        deps
          .controllerStates()
          .controllers.flatMap(({ id, voter, leader }) => (voter || leader ? id : [])),
    });
  }

  wake(): void {
    this.#loop?.wake();
  }

  start(): void {
    this.#startedMs = this.#deps.clock.now();
    const step = async () => {
      await this.#leases.sync();
      // The oldest copy is the first to get a turn.
      for (const { id } of this.#all.toSorted((a, b) => (a.copy?.at ?? 0) - (b.copy?.at ?? 0))) {
        await this.#fence(this.#get(id));
        this.#advance(this.#get(id))?.catch(() => undefined);
      }
      return this.#all.length > 0 ? checkMs : unusedCheckMs;
    };
    this.#loop = repeat(this.#deps.clock, step, () => checkMs);
  }

  async stop(): Promise<void> {
    await this.#loop?.stop();
  }

  get #all(): readonly ReplicationRecord[] {
    return this.#deps.volumes.replications.all().map(([, record]) => record);
  }

  #get(id: string): ReplicationRecord {
    const record = this.#deps.volumes.replications.get(id);
    if (record === undefined)
      throw new MusterError('CONFLICT', 'the replication has been turned off');
    return record;
  }

  /** Updates take turns, because each one writes the whole record. */
  #update(id: string, change: Partial<ReplicationRecord>): Promise<void> {
    const { volumes } = this.#deps;
    const updated = this.#updates.then(async () => {
      const next = { ...this.#get(id), ...change };
      if (!isDeepStrictEqual(next, this.#get(id)))
        await volumes.commit([volumes.replications.put(id, next)]);
    });
    this.#updates = updated.catch(() => undefined);
    return updated;
  }

  #delaysOf(id: string) {
    const delays = this.#delays.get(id) ?? { round: 0, promotion: 0, images: 0, versions: '' };
    this.#delays.set(id, delays);
    return delays;
  }

  #node(id: string) {
    return this.#deps.queue.dispatcher.node(id);
  }

  #applicationOf({ anchor }: { readonly anchor: Anchor }): Application {
    return applicationOf(anchor, this.#deps.services.all);
  }

  #replicasOf({ services }: Pick<Application, 'services'>) {
    return services.flatMap(({ id }) => this.#deps.queue.dispatcher.tasksInGroup(id));
  }

  #anchorOf(name: string): Anchor {
    const { volumes, services } = this.#deps;
    const found = {
      volume: volumes.find(name),
      project: services.findProject(name),
      service: services.find(name),
    };
    const [anchor, ...others] = (['volume', 'project', 'service'] as const).flatMap((kind) =>
      found[kind] ? { kind, name } : [],
    );
    if (anchor) {
      const covered = this.#applicationOf({ anchor }).services;
      for (const other of others) {
        const missed = this.#applicationOf({ anchor: other }).services.filter(
          (it) => !covered.includes(it),
        );
        if (!missed.some(({ spec }) => hasLocalData(spec))) continue;
        throw new MusterError(
          'CONFLICT',
          `${name} is both a ${anchor.kind} and a ${other.kind} with other data`,
          {
            suggestion: 'name another volume or service of the application that you mean',
          },
        );
      }
      return anchor;
    }
    throw noSuch(
      'volume',
      name,
      [...volumes.all, ...services.projects].map((one) => one.name),
    );
  }

  /** The replications that have a service or a volume of the application. */
  #covering({ services, volumes }: Application): readonly ReplicationRecord[] {
    return this.#all.filter((record) => {
      const other = this.#applicationOf(record);
      return (
        services.some((one) => other.services.includes(one)) ||
        volumes.some((one) => other.volumes.includes(one))
      );
    });
  }

  #find(name: string): ReplicationRecord | undefined {
    return (
      this.#all.find(({ anchor }) => anchor.name === name) ??
      this.#covering(this.#applicationOf({ anchor: this.#anchorOf(name) }))[0]
    );
  }

  #require(name: string): ReplicationRecord {
    const record = this.#find(name);
    if (record) return record;
    throw new MusterError('NOT_FOUND', `${name} is not replicated`, {
      suggestion: `run: muster volumes replicate ${name} --to NODE`,
    });
  }

  #partsOf({ volumes, services }: Application) {
    return [...volumes.flatMap((name) => this.#deps.volumes.find(name) ?? []), ...services];
  }

  #authorise(caller: AuthenticatedCaller, record: ReplicationRecord): void {
    const { access, volumes, tasks } = this.#deps;
    const application = this.#applicationOf(record);
    for (const owned of [
      record,
      ...application.volumes.flatMap((name) => volumes.find(name) ?? []),
    ])
      access.require(caller, 'volume.manage', owned);
    for (const service of application.services) {
      access.require(caller, 'service.manage', service);
      checkServiceRemoval(this.#deps, service.name, { caller });
      // A promotion turns host paths into volumes, which their owner can export.
      if (hostMountsOf(service.spec).length > 0)
        tasks.checkCommandAccess(caller, { ...service, nodeId: record.fromId });
    }
  }

  list(): readonly ReplicationView[] {
    return this.#all.map((record) => this.#view(record));
  }

  show(name: string): ReplicationView {
    return this.#view(this.#require(name));
  }

  #view(record: ReplicationRecord): ReplicationView {
    const { anchor, fromId, toId, copy, failover, error, hold } = record;
    const { services, volumes, paths } = this.#applicationOf(record);
    const wallMs = this.#deps.clock.wallNow();
    return {
      name: anchor.name,
      from: this.#node(fromId)?.name ?? null,
      is_source_online: this.#node(fromId)?.online ?? false,
      to: this.#node(toId)?.name ?? null,
      services: services.map(({ name }) => name),
      volumes,
      paths: paths.map(({ source }) => source),
      every_ms: record.everyMs,
      failover,
      state: replicationState(record, wallMs),
      error: hold ? holdText(anchor.name, hold) : error,
      copied_at: copy && isoTime(copy.at),
      age_ms: copy && Math.max(0, Math.round(wallMs - copy.at)),
      age_ms_max: copyAgeMsMax(record),
      pause_ms: copy?.pauseMs ?? null,
      last_promotion: record.promotion,
    };
  }

  /** The nodes that have data of the application. */
  homesOf(application: Application): readonly string[] {
    const { volumes, services } = this.#deps;
    const ofServices = application.services.flatMap((service) => {
      const { member, project, dataNode, spec } = service;
      if (member?.isColocated) return services.findProject(project?.name ?? '')?.nodeId ?? [];
      const placed = this.#replicasOf({ services: [service] }).find(({ isPlaced }) => isPlaced);
      return hasLocalData(spec) ? (dataNode?.nodeId ?? placed?.record.nodeId ?? []) : [];
    });
    return [
      ...new Set([
        ...application.volumes.flatMap((name) => volumes.find(name)?.nodeId ?? []),
        ...ofServices,
      ]),
    ];
  }

  /** The mounts of the host paths that are copied, each with the error if its service may not use it now. */
  #mountsOf(record: ReplicationRecord) {
    return this.#applicationOf(record).services.flatMap((service) =>
      hostMountsOf(service.spec)
        .filter(isCopied)
        .map((mount) => ({
          ...mount,
          service,
          refusal: this.#deps.granted.hostPathRefusal(service, service.spec, mount, record.fromId),
        })),
    );
  }

  /**
   * The sources that have a version. Uploaded files have none, because each deployment replaces them.
   * @param parts The outermost host paths, with their names in the copy.
   */
  #versionedOf(record: ReplicationRecord, parts: readonly CopiedPath[]) {
    const { volumes, services } = this.#deps;
    const uploaded = services.projects.flatMap(({ copies }) => copies);
    const names = this.#applicationOf(record).volumes.filter(
      (name) => volumes.findUsed(name)?.nodeId === record.fromId && !uploaded.includes(name),
    );
    const mounts = this.#mountsOf(record);
    const paths = mounts.flatMap(({ source, project, refusal }) => {
      const { name } = parts.find((part) => isInside(source, part.source)) ?? {};
      const isWritten = mounts.some((one) => one.source === source && one.writable);
      return name && !refusal
        ? { name, source, is_read_only: !isWritten, ...(project && { project }) }
        : [];
    });
    return { names, paths: [...new Map(paths.map((path) => [path.source, path])).values()] };
  }

  /**
   * What a round copies now. Throws CONFLICT if the application cannot be copied at one instant, and
   * PERMISSION_DENIED if a service may not use one of its host paths.
   */
  #contentOf(record: ReplicationRecord) {
    const { volumes } = this.#deps;
    const { id, anchor, owners, fromId } = record;
    const application = this.#applicationOf(record);
    const refusal = (details: string) =>
      new MusterError('CONFLICT', `${anchor.name} cannot be replicated`, { details });
    const foreign = this.#partsOf(application).find((part) => !owners.includes(ownerKey(part)));
    if (foreign)
      throw refusal(
        `${foreign.name} has another owner; an operator must run muster volumes replicate ${anchor.name}`,
      );
    const away = this.homesOf(application).find((nodeId) => nodeId !== fromId);
    if (away)
      throw refusal(
        `a part of it is on ${this.#node(away)?.name ?? 'a removed node'}; move its data to one node`,
      );
    const other = this.#covering(application).find((one) => one.id !== id);
    if (other)
      throw refusal(`the replication of ${other.anchor.name} covers it too; turn off one of them`);
    for (const mount of this.#mountsOf(record)) if (mount.refusal) throw mount.refusal;
    const names = application.volumes.filter((name) => volumes.findUsed(name));
    const paths = application.paths.map(({ source, project }) => {
      let name = pathVolumeName(project ?? anchor.name, source);
      for (let count = 2; volumes.find(name); count++)
        name = pathVolumeName(project ?? anchor.name, `${source} ${count}`);
      return { name, source, ...(project && { project }) };
    });
    if (names.length + paths.length === 0)
      throw refusal('it has no volume or bind mount with data');
    const accounts = application.services
      .filter(({ spec }) => hostMountsOf(spec).length > 0)
      .map(({ owner }) => this.#deps.accountOf(owner));
    return { names, paths, accounts };
  }

  /** The volumes and paths of the application that the copy lacks. */
  #uncopied(record: ReplicationRecord): readonly string[] {
    const { volumes, paths } = this.#applicationOf(record);
    return [
      ...volumes.filter(
        (name) => this.#deps.volumes.findUsed(name) && !record.copy?.volumes.includes(name),
      ),
      ...paths.flatMap(({ source }) =>
        record.copy?.paths.some((it) => it.source === source) ? [] : source,
      ),
    ];
  }

  #assertMovable(record: ReplicationRecord): void {
    const obstacles = obstaclesTo(this.#applicationOf(record), record, this.#deps.queue.dispatcher);
    if (obstacles.length === 0) return;
    throw new MusterError('CONFLICT', `${record.anchor.name} is tied to its node`, {
      details: obstacles.join('; '),
      suggestion: 'change that and deploy again, or protect the data with muster volumes backup',
    });
  }

  /** Saves the settings, and starts a round. */
  async replicate(
    { id: name, to, accept_source: acceptsSource = false, ...settings }: ReplicateRequest,
    { caller, commit }: Call,
  ): Promise<Operation> {
    const { transfers, copier, volumes, store, clock, controllerStates } = this.#deps;
    const known = this.#find(name);
    // Reject an ambiguous name even if it has a replication, which may be that of another user.
    const named = this.#anchorOf(name);
    const anchor = known?.anchor ?? named;
    const application = this.#applicationOf({ anchor });
    const parts = this.#partsOf(application);
    const [[first], [homeId]] = [parts, this.homesOf(application)];
    if (!first || !homeId)
      throw new MusterError('CONFLICT', `${name} has no volume or bind mount with data`);
    const toId = to === undefined ? known?.toId : transfers.storageNode(to);
    if (toId === undefined)
      throw new MusterError('INVALID_ARGUMENT', 'name the node for the copies with --to');
    const record: ReplicationRecord = {
      ...{
        id: randomUUID(),
        anchor,
        owner: first.owner,
        ownerId: first.ownerId,
        fromId: homeId,
        toId,
      },
      ...{ createdAt: clock.wallNow(), startedAt: clock.wallNow(), isFenced: false },
      ...{ copy: null, error: null, activating: null, promotion: null },
      ...known,
      owners: [...new Set(parts.map(ownerKey))],
      everyMs: settings.every_ms ?? known?.everyMs ?? everyMsDefault,
      pauseMsMax: settings.max_pause_ms ?? known?.pauseMsMax ?? serviceLimits.copyPauseMsDefault,
      failover: settings.failover ?? known?.failover ?? 'manual',
    };
    const { id, fromId } = record;
    this.#authorise(caller, record);
    if (toId === fromId)
      throw new MusterError('INVALID_ARGUMENT', `${name} is on ${to}; name another node`);
    if (this.#node(toId)?.isEphemeral)
      throw new MusterError('INVALID_ARGUMENT', `${to} is ephemeral; name a permanent node`);
    if (toId !== record.toId) {
      throw new MusterError('CONFLICT', `${name} is already replicated to another node`, {
        suggestion: `first run: muster volumes replicate ${name} --off`,
      });
    }
    if (settings.failover === 'auto' && !controllerStates().survives_failure) {
      throw new MusterError(
        'CONFLICT',
        'automatic failover needs controllers that survive the loss of a machine',
        {
          suggestion: 'run three with muster controllers add, or omit --failover auto',
        },
      );
    }
    if (!known && this.#all.length >= serviceLimits.replicationsMax)
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        `a cluster can have ${serviceLimits.replicationsMax} replications`,
      );
    this.#contentOf(record);
    for (const nodeId of [fromId, toId]) copier.assertAble(nodeId, record.failover);
    for (const one of [anchor.name, ...application.volumes]) transfers.assertNotBusy(one);
    this.#assertNotPromoting(record);
    this.#assertMovable(record);
    await commit.commit(store, [], [volumes.replications.put(id, record)]);
    this.#delays.delete(id);
    const operation = transfers.start('replication', anchor.name, () =>
      this.#run(id, true, [fromId, toId], async (signal) => {
        if (record.failover === 'manual') await this.#unfence(known);
        const omissions = await this.#copy(id, signal, { acceptsSource });
        while (!(await this.#prepareImages(id))) signal.throwIfAborted();
        await this.#update(id, { error: null });
        while (!(await this.#fence(this.#get(id)))) {
          signal.throwIfAborted();
          await new Promise<void>((resolve) => clock.after(checkMs / 4, resolve));
        }
        const isAlone = record.failover === 'manual' && this.#leases.dependsOnCopy(this.#get(id));
        return isAlone ? [...omissions, witnessWarning] : omissions;
      }),
    );
    this.#loop?.wake();
    return operation;
  }

  #assertNotPromoting({ id, anchor, activating, fromId }: ReplicationRecord): void {
    if ((activating !== null && this.#node(fromId)) || this.#activities.get(id)?.isRound === false)
      throw new MusterError('CONFLICT', `the promotion of ${anchor.name} is still running`);
  }

  /** Rejects if the node was lost after a promotion to it, and before its first copy. */
  #assertNotStranded({ anchor, fromId, copy, promotion }: ReplicationRecord): void {
    const from = this.#node(fromId);
    if (copy !== null || promotion === null || from?.online !== false) return;
    throw new MusterError(
      'CONFLICT',
      `${anchor.name} has moved to ${from.name}, which went offline before its first copy`,
      {
        suggestion: `start that node; if it is lost, run muster nodes remove ${from.name}, and muster volumes lists the earlier files as set aside`,
      },
    );
  }

  /** Sets aside each part of the copy that its source does not continue. Rejects if the copy is held. */
  async #releaseCopy(record: ReplicationRecord): Promise<Warnings> {
    const { copier, stopping } = this.#deps;
    const { id, anchor, fromId, toId, copy } = record;
    const refusal = (details: string, suggestion?: string) =>
      new MusterError('CONFLICT', `the copy of ${anchor.name} may be the only one that is left`, {
        details,
        suggestion,
      });
    const copied = this.#node(toId)?.online
      ? await copier.copiedVersions(id, toId, stopping)
      : (copy?.versions ?? []);
    if (copied.length === 0) return [];
    const { names, paths } = this.#versionedOf(record, [{ name: 'path', source: '/' }]);
    const written = await copier
      .sourceVersions(fromId, { names, paths: paths.filter((it) => !it.is_read_only) }, stopping)
      .catch((error: unknown) => {
        throw refusal(
          errorText(error),
          `repair its node, or first run: muster volumes promote ${anchor.name} --last-copy`,
        );
      });
    const readOnly = await copier
      .sourceVersions(fromId, { names: [], paths: paths.filter((it) => it.is_read_only) }, stopping)
      .catch(() => []);
    const plan = planRound({
      copied,
      current: [...written, ...readOnly],
      restored: this.#restoredOf(record),
      acceptsSource: false,
    });
    if (plan.type === 'hold') throw refusal(holdText(anchor.name, { ...plan, isMissing: false }));
    const kept = [...plan.setAside, ...plan.rotated];
    if (kept.length === 0) return [];
    if (!this.#node(toId)?.online)
      throw refusal(
        'a part of it must be set aside, and its node is not online',
        'start that node, or remove it if it is lost',
      );
    this.#assertNotPromoting(this.#get(id));
    this.#activities
      .get(id)
      ?.abort.abort(new MusterError('CONFLICT', 'the replication has been turned off'));
    return await this.#run(id, true, [toId], (signal) =>
      Array.fromAsync(kept, (version) => this.#setAside(id, version, signal)),
    );
  }

  async turnOff(name: string, { caller, commit }: Call): Promise<Warnings> {
    const { volumes, staleCopies, store } = this.#deps;
    const record = this.#require(name);
    const { id, fromId, toId } = record;
    this.#authorise(caller, record);
    this.#assertNotStranded(record);
    const warnings = this.#node(toId) ? await this.#releaseCopy(record) : [];
    this.#assertNotPromoting(this.#get(id));
    const disposals = [fromId, toId].map((nodeId) =>
      volumes.stepToDispose({ name: id, nodeId, disposal: 'copy' }),
    );
    this.#activities
      .get(id)
      ?.abort.abort(new MusterError('CONFLICT', 'the replication has been turned off'));
    await commit.commit(store, [], [volumes.replications.delete(id), ...disposals]);
    this.#delays.delete(id);
    staleCopies.wake();
    this.wake();
    await this.#unfence(record);
    // A source that still had the lease would pause the services in the next outage.
    await this.#leases.deliver(fromId);
    return warnings;
  }

  promote(
    caller: AuthenticatedCaller,
    name: string,
    usesLastCopy = false,
    isForced = false,
  ): Operation {
    const record = this.#require(name);
    this.#authorise(caller, record);
    this.#assertNotStranded(record);
    this.#assertNotPromoting(record);
    if (!usesLastCopy && !this.#node(record.fromId)?.online) {
      throw new MusterError(
        'UNAVAILABLE',
        `the node of ${name} is not online, so no final copy is possible`,
        {
          suggestion: 'pass --last-copy to lose the writes since the last copy',
        },
      );
    }
    if (!usesLastCopy) return this.#startPromotion(record, 'complete');
    return this.#startPromotion(record, isForced ? 'forced' : 'last-copy');
  }

  /** Replaces the replicas that need a lease and have none. Resolves with whether none of those is left. */
  async #fence(record: ReplicationRecord): Promise<boolean> {
    const { id, failover, fromId, copy, isFenced } = record;
    if (failover === 'manual') {
      await this.#update(id, { isFenced: false });
      return true;
    }
    const from = this.#node(fromId);
    // Do not interrupt the services before a copy has shown that replication works.
    if (!from?.online || (copy === null && !isFenced)) return isFenced;
    const services = this.#applicationOf(record).services.filter((it) =>
      record.owners.includes(ownerKey(it)),
    );
    const unleased = this.#replicasOf({ services }).filter(
      (it) => it.record.spec.on_disconnect !== 'exclusive',
    );
    await this.#update(id, { isFenced: unleased.length === 0, leaseMs: from.contact.leaseMs });
    for (const task of unleased.filter((it) => it.record.cancelReason === null))
      await this.#deps.queue
        .cancel(task.id, 'replaced by a replica with a lease, for automatic failover')
        .catch(() => undefined);
    return unleased.length === 0;
  }

  /** Replaces the replicas that had a lease only for the former settings. */
  async #unfence(former: ReplicationRecord | undefined): Promise<void> {
    if (former?.failover !== 'auto') return;
    const services = this.#applicationOf(former).services.filter(
      (it) => replicaSpec(it).on_disconnect !== 'exclusive',
    );
    const leased = this.#replicasOf({ services }).filter(
      (it) => it.record.spec.on_disconnect === 'exclusive',
    );
    await Promise.allSettled(
      leased.map(({ id }) => this.#deps.queue.cancel(id, 'automatic failover was turned off')),
    );
  }

  /** Starts the activity that is due, if there is one. */
  #advance(record: ReplicationRecord): Promise<unknown> | undefined {
    const { clock, volumes, transfers } = this.#deps;
    const { id, anchor, fromId, toId, copy, everyMs } = record;
    const activity = this.#activities.get(id);
    const lost = activity?.nodeIds.find((nodeId) => !this.#node(nodeId)?.online);
    if (lost)
      activity?.abort.abort(
        new MusterError('UNAVAILABLE', `the node ${this.#node(lost)?.name ?? lost} is not online`),
      );
    if (activity) return undefined;
    const [from, to, delays] = [this.#node(fromId), this.#node(toId), this.#delaysOf(id)];
    const mayPromote = clock.now() >= delays.promotion && !transfers.isBusy(anchor.name);
    if (record.activating !== null)
      return from?.online && mayPromote
        ? this.#run(id, false, [fromId], (signal) => this.#activate(id, signal))
        : undefined;
    if (!to?.online) return undefined;
    const isOpen = mayPromote && !to.draining && to.closedReason === null;
    if (!from?.online) {
      // The scheduler does not know how long a previous leader's lease was, and assumes a longer one.
      const scheduledMs =
        from?.hasRegistered === false && record.leaseMs
          ? from.contact.lastContactMs + record.leaseMs
          : from?.contact.leaseUntilMs;
      // The scheduler forgets a removed node only after the leases of its attempts have expired.
      const untilMs = Math.max(scheduledMs ?? 0, this.#startedMs + (record.leaseMs ?? 0));
      const hasExpired = clock.now() >= untilMs + defaultTiming.exclusiveMarginMs;
      if (record.failover === 'manual' || !hasExpired || !isOpen) return undefined;
      const refusal = failoverRefusal(record, clock.wallNow());
      if (refusal === null) {
        this.#deps.queue.leaseExpired(fromId, untilMs);
        return this.#startPromotion(record, 'automatic').ended;
      }
      return this.#update(id, {
        error: `no automatic failover, because ${refusal}; see muster volumes promote ${anchor.name}`,
      });
    }
    if (from.draining && isOpen) return this.#startPromotion(record, 'complete').ended;
    const isCurrent =
      copy !== null &&
      !record.hold &&
      Math.abs(clock.wallNow() - copy.at) < everyMs &&
      this.#uncopied(record).length === 0;
    const isLocked = this.#applicationOf(record).volumes.some((name) =>
      volumes.locations.locks.has(name),
    );
    const busy = [...this.#activities.values()].filter(
      ({ nodeIds }) => nodeIds.includes(fromId) || nodeIds.includes(toId),
    );
    if (
      isCurrent ||
      isLocked ||
      clock.now() < delays.round ||
      busy.length >= serviceLimits.replicationRoundsMax
    )
      return undefined;
    return this.#run(id, true, [fromId, toId], async (signal) => {
      await this.#copy(id, signal);
      this.#assertMovable(this.#get(id));
      await this.#prepareImages(id);
      await this.#update(id, { error: null });
    });
  }

  /** Runs `work` after the current activity, and records its failure. */
  #run<Result>(
    id: string,
    isRound: boolean,
    nodeIds: readonly string[],
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const { clock, stopping, log } = this.#deps;
    const earlier = this.#activities.get(id);
    const abort = new AbortController();
    abort.signal.addEventListener('abort', () => earlier?.abort.abort(abort.signal.reason));
    const result = (async () => {
      await earlier?.ended;
      try {
        return await work(AbortSignal.any([stopping, abort.signal]));
      } catch (thrown) {
        stopping.throwIfAborted();
        const cause = toMusterError(abort.signal.aborted ? abort.signal.reason : thrown);
        const { everyMs, anchor, fromId } = this.#get(id);
        const isSlow = isRound && cause.code === 'TIMEOUT';
        const delays = this.#delaysOf(id);
        if (isRound)
          delays.round = clock.now() + (isSlow ? everyMs : Math.min(everyMs, roundRetryMs));
        // A failed move from a drained node may have stopped the services, so it is repeated less often.
        else
          delays.promotion =
            clock.now() + (this.#node(fromId)?.draining ? 2 * roundRetryMs : promotionRetryMs);
        const error = printable(errorText(cause)) + (isSlow ? '; raise --max-pause' : '');
        log.warn('replication failed', { name: anchor.name, problem: error });
        await this.#update(id, { error });
        throw new MusterError(cause.code, error);
      } finally {
        if (this.#activities.get(id)?.abort === abort) this.#activities.delete(id);
      }
    })();
    this.#activities.set(id, { isRound, nodeIds, abort, ended: result.catch(() => undefined) });
    return result;
  }

  /** Runs one round. Rejects with CONFLICT if the copy is held. */
  async #copy(
    id: string,
    signal: AbortSignal,
    { isFinal = false, acceptsSource = false } = {},
  ): Promise<Warnings> {
    const { copier, transfers } = this.#deps;
    const record = this.#get(id);
    const content = this.#contentOf(record);
    for (const nodeId of [record.fromId, record.toId])
      copier.assertAble(transfers.storageNode(nodeId));
    const round = (async () => {
      const { versioned, warnings } = await this.#protectCopy(
        record,
        content.paths,
        acceptsSource,
        signal,
      );
      const source = { ...record, ...content, isFinal, versioned };
      return { warnings, copy: await copier.round(source, record.toId, record.copy, signal) };
    })();
    for (const name of content.names)
      transfers.rounds.set(
        name,
        round.catch(() => undefined),
      );
    const { copy, warnings } = await round.finally(() => {
      for (const name of content.names) transfers.rounds.delete(name);
    });
    await this.#leases.deliver(record.fromId);
    await this.#update(id, { copy });
    return [...warnings, ...copy.omissions];
  }

  #restoredOf(record: ReplicationRecord): readonly string[] {
    const copiedAt = record.copy?.at ?? record.startedAt;
    return this.#applicationOf(record).volumes.filter(
      (name) => (this.#deps.volumes.find(name)?.replacedAt ?? 0) > copiedAt,
    );
  }

  /** Applies `planRound`, so that the round that follows replaces only data that the source continues. */
  async #protectCopy(
    record: ReplicationRecord,
    parts: readonly CopiedPath[],
    acceptsSource: boolean,
    signal: AbortSignal,
  ) {
    const { copier } = this.#deps;
    const { id, anchor, fromId, toId } = record;
    const held = async (reason: string, isMissing: boolean) => {
      const hold = { reason: printable(reason), isMissing };
      await this.#update(id, { hold });
      return new MusterError('CONFLICT', holdText(anchor.name, hold));
    };
    const sources = this.#versionedOf(record, parts);
    const copied = await copier.copiedVersions(id, toId, signal);
    const current = await copier
      .sourceVersions(fromId, sources, signal)
      .catch(async (error: unknown) => {
        const { code, message } = toMusterError(error);
        // A path that a deployment has just added is missing until its service starts.
        const isLost =
          code === 'NOT_FOUND' && copied.length > 0 && this.#uncopied(record).length === 0;
        throw isLost ? await held(message, true) : error;
      });
    const plan = planRound({ copied, current, restored: this.#restoredOf(record), acceptsSource });
    if (plan.type === 'hold') throw await held(plan.reason, false);
    const warnings = await Array.fromAsync(plan.setAside, (it) => this.#setAside(id, it, signal));
    for (const version of plan.rotated) {
      warnings.push(await this.#setAside(id, version, signal, { isRotated: true }));
      await this.#discardSurplus(record, version, signal);
    }
    if (record.hold) await this.#update(id, { hold: undefined });
    return {
      warnings,
      versioned: {
        ...sources,
        advance: { from: current, renewed: plan.setAside.map(({ part }) => part) },
      },
    };
  }

  async #discardSurplus(
    { id, toId }: ReplicationRecord,
    { source }: DataVersion,
    signal: AbortSignal,
  ) {
    const { volumes, jobs, transfers, staleCopies } = this.#deps;
    const rotated = volumes.all
      .filter(
        (it) =>
          it.rotatedBy?.id === id &&
          it.rotatedBy.source === source &&
          it.nodeId === toId &&
          !it.replacedAt,
      )
      .toSorted((a, b) => a.createdAt - b.createdAt);
    if (surplusOf(rotated, () => 0).length === 0) return;
    const sizes = await jobs.measure(
      toId,
      rotated.map(({ name }) => name),
      signal,
    );
    for (const volume of surplusOf(rotated, ({ name }) => sizes.get(name) ?? 0)) {
      const { name } = volume;
      const application = this.#applicationOf({ anchor: { kind: 'volume', name } });
      const users = [
        ...volumes.locations.usersOf(name),
        ...application.services,
        ...this.#covering(application),
      ];
      if (users.length === 0 && !transfers.isBusy(name) && volumes.find(name) === volume)
        await volumes.discard(volume);
    }
    staleCopies.wake();
  }

  /**
   * Turns a part of the copy into a volume, and returns a warning that names it. It can be repeated.
   * A rotated part is duplicated, so that normal use never leaves a copy that cannot be promoted.
   */
  async #setAside(
    id: string,
    version: DataVersion,
    signal: AbortSignal,
    { isRotated = false } = {},
  ): Promise<string> {
    const { volumes, jobs, clock, log } = this.#deps;
    const record = this.#get(id);
    const { copy, toId: nodeId } = record;
    const { part, source } = version;
    const key = [id, version, copy?.at ?? record.startedAt, isRotated];
    const suffix = hash('sha256', JSON.stringify(key)).slice(0, 8);
    const name = `${part.slice(0, 46)}-aside-${suffix}`;
    // Only operators may read data whose service, volume or grant is gone.
    const [user] = this.#mountsOf(record).filter(
      (mount) =>
        !mount.refusal &&
        copy?.paths.some((path) => path.name === part && path.source === mount.source),
    );
    const known = user?.service ?? volumes.find(source);
    const { owner, ownerId } =
      known && record.owners.includes(ownerKey(known)) ? known : ownedByCluster;
    const volume = volumes.find(name) ?? {
      name,
      nodeId,
      owner,
      ownerId,
      createdAt: clock.wallNow(),
      setAsideFrom: part,
      ...(isRotated && { rotatedBy: { id, source } }),
    };
    if (volume.setAsideFrom !== part || volume.nodeId !== nodeId)
      throw new MusterError(
        'CONFLICT',
        `cannot set the copy aside, because the volume ${name} exists`,
      );
    await volumes.place(volume);
    await jobs.run(
      { nodeId, job: { action: 'set-aside', id, part, to: name, is_duplicate: isRotated } },
      signal,
    );
    if (!isRotated)
      await this.#update(id, {
        copy: copy && {
          ...copy,
          volumes: copy.volumes.filter((one) => one !== part),
          paths: copy.paths.filter((one) => one.name !== part),
        },
      });
    log.warn('a copy was set aside', { name: record.anchor.name, volume: name });
    return `the earlier copy of ${source} is kept as the volume ${name}`;
  }

  /** Resolves with whether the destination has all images. */
  async #prepareImages(id: string): Promise<boolean> {
    const { clock } = this.#deps;
    const [record, delays] = [this.#get(id), this.#delaysOf(id)];
    const { services } = this.#applicationOf(record);
    const versions = services.map((it) => `${it.id}.${it.generation}`).join();
    if (delays.versions === versions && clock.now() < delays.images) return true;
    let isReady = true;
    for (const service of services)
      isReady = (await prepareImage(this.#deps, service, record.toId)) && isReady;
    if (isReady) Object.assign(delays, { versions, images: clock.now() + imageCheckMs });
    return isReady;
  }

  #startPromotion({ id, anchor, fromId, toId }: ReplicationRecord, mode: PromotionMode): Operation {
    return this.#deps.transfers.start('promotion', anchor.name, () => {
      if (mode !== 'complete')
        this.#activities.get(id)?.abort.abort(new MusterError('CONFLICT', 'a promotion has begun'));
      return this.#run(id, false, mode === 'complete' ? [fromId, toId] : [toId], (signal) =>
        this.#promote(id, mode, signal),
      );
    });
  }

  /** Returns the volumes as they will be after a promotion. Throws if the copy cannot be promoted. */
  #planPromotion(id: string) {
    const { volumes, clock } = this.#deps;
    const record = this.#get(id);
    const { anchor, copy, toId: nodeId } = record;
    const application = this.#applicationOf(record);
    const content = this.#contentOf(record);
    if (copy === null)
      throw new MusterError('CONFLICT', `there is no complete copy of ${anchor.name} yet`);
    const paths = copy.paths.filter(({ name }) => content.paths.some((one) => one.name === name));
    if (this.#uncopied(record).length > 0 || paths.length < content.paths.length) {
      throw new MusterError(
        'CONFLICT',
        `${anchor.name} has storage that was added after the last copy`,
        {
          details: `remove the services that use it, or wait for their node: ${this.#uncopied(record).join(', ')}`,
        },
      );
    }
    const ofPaths = paths.map((path): VolumeRecord => {
      const user = application.services.find(({ spec }) =>
        hostMountsOf(spec).some(({ source }) => source === path.source),
      );
      const { owner, ownerId } = user ?? record;
      const isWritten = application.paths.some(
        ({ source, writable }) => writable && source === path.source,
      );
      const about = { name: path.name, nodeId, owner, ownerId, createdAt: clock.wallNow() };
      return {
        ...about,
        ...(user?.project && { project: user.project }),
        ...(isWritten && { movedFrom: path }),
      };
    });
    const moved = [
      ...application.volumes
        .flatMap((name) => volumes.find(name) ?? [])
        .map((it) => ({ ...it, nodeId })),
      ...ofPaths,
    ];
    const names = moved.flatMap(({ name, isUnused }) => (isUnused ? [] : name));
    return { record, copy, application, paths, moved, names };
  }

  async #promote(id: string, mode: PromotionMode, signal: AbortSignal): Promise<Warnings> {
    const { volumes, services, transfers, copier, jobs, staleCopies, queue, stopping } = this.#deps;
    const { locations } = volumes;
    const { anchor, fromId, toId } = this.#get(id);
    this.#contentOf(this.#get(id));
    copier.assertAble(transfers.storageNode(toId));
    // On request, the last copy is promoted even if a service cannot start, because that recovers the data.
    if (mode === 'complete' || mode === 'automatic') this.#assertMovable(this.#get(id));
    if (mode === 'complete') {
      const to = this.#node(toId);
      if (to?.draining || to?.closedReason)
        throw new MusterError('CONFLICT', `the node ${to.name} is drained or not lent`);
      while (!(await this.#prepareImages(id))) signal.throwIfAborted();
      // This round only shortens the final one, which needs no pause.
      await this.#copy(id, signal).catch((error: unknown) => {
        if (toMusterError(error).code !== 'TIMEOUT' || this.#get(id).copy === null) throw error;
      });
    }
    const { moved, names, record } = this.#planPromotion(id);
    using _ = this.#leases.revoke(id);
    const from = this.#node(fromId);
    const [wasOnline, contactMs] = [
      mode !== 'automatic' && from?.online,
      from?.contact.lastContactWallMs,
    ];
    const assertStillAway = () => {
      if (
        mode !== 'complete' &&
        !wasOnline &&
        (from?.online || from?.contact.lastContactWallMs !== contactMs)
      )
        throw new MusterError('CONFLICT', 'the node has returned, so the failover was cancelled');
    };
    const awaitLease = async () => {
      const application = this.#applicationOf(record);
      if (
        mode !== 'last-copy' ||
        record.isFenced ||
        from?.online ||
        application.services.length === 0
      )
        return;
      await this.#leases.untilExpired(this.#get(id), signal);
    };
    await awaitLease();
    assertStillAway();
    await jobs.run(
      { nodeId: toId, job: { action: 'activate', id, names, is_check: true } },
      signal,
    );
    for (const volume of moved) await staleCopies.makeRoom(volume);
    const replicas = () => this.#replicasOf(this.#applicationOf({ anchor })).map((task) => task.id);
    for (const { name } of moved) {
      const user =
        locations.locks.get(name) ??
        locations.usersOf(name).find((task) => !replicas().includes(task));
      if (user)
        throw new MusterError(
          'CONFLICT',
          `the volume ${name} is in use by ${user}; wait for it, or cancel it`,
        );
    }
    volumes.promoting.add(id);
    for (const { name } of moved) locations.locks.set(name, 'a promotion');
    try {
      const reason = `stopped for the promotion of ${anchor.name}`;
      const application = this.#applicationOf({ anchor });
      // A service may write to its database while it stops, and the final copy must have those writes.
      for (const group of mode === 'complete' ? stopOrder(application.services) : []) {
        const remaining = () => this.#replicasOf({ services: group }).map((task) => task.id);
        await transfers.stopAll(remaining, reason, signal);
      }
      await transfers.stopAll(replicas, reason, signal);
      if (mode === 'complete') await this.#copy(id, signal, { isFinal: true });
      // The source may have been cut off before it received the cancellations.
      if (wasOnline) await awaitLease();
      assertStillAway();
      const warnings = await this.#commitPromotion(id, mode, names);
      await this.#activate(id, signal);
      return warnings;
    } finally {
      volumes.promoting.delete(id);
      for (const { name } of moved) locations.locks.delete(name);
      if (!stopping.aborted) {
        services.replan();
        queue.volumesChanged();
      }
    }
  }

  /** Moves the volumes and services, and reverses the direction of the replication. */
  async #commitPromotion(
    id: string,
    mode: PromotionMode,
    checked: readonly string[],
  ): Promise<Warnings> {
    const { volumes, services, transfers, events, clock, log, queue } = this.#deps;
    const { record, copy, application, paths, moved, names } = this.#planPromotion(id);
    const { anchor, fromId, toId } = record;
    if (!isDeepStrictEqual(names, checked) || this.#replicasOf(application).length > 0)
      throw new MusterError(
        'CONFLICT',
        `${anchor.name} was changed during its promotion; try again`,
      );
    const [from = 'a removed node', to = toId] = [fromId, toId].map(
      (nodeId) => this.#node(nodeId)?.name,
    );
    const at = clock.wallNow();
    const loss =
      mode === 'complete'
        ? 'no writes were lost'
        : `the writes after ${isoTime(copy.at)} were lost (at most ${roundedDuration(at - copy.at)})`;
    const promotion = `${anchor.name} moved from ${from} to ${to}; ${loss}`;
    const obstacles = obstaclesTo(application, record, queue.dispatcher);
    const reversed = {
      fromId: toId,
      toId: fromId,
      startedAt: at,
      copy: null,
      error: null,
      hold: undefined,
      witnessIds: undefined,
    };
    await volumes.commit([
      volumes.replications.put(id, { ...record, ...reversed, activating: names, promotion }),
      ...moved.flatMap((volume) =>
        volumes.stepsToPlace(volume, mode === 'complete' && !volume.isUnused),
      ),
      ...services.stepsToMove(
        application.services.map((service) => withMovedPaths(service, paths)),
        toId,
      ),
    ]);
    this.#delays.delete(id);
    log.warn('a copy was promoted', { promotion });
    events.record([
      {
        kind: 'cluster',
        what: 'volume_promoted',
        node: to,
        nodeId: toId,
        taskId: null,
        cause: promotion,
        at,
      },
    ]);
    return [
      ...obstacles,
      ...paths.map(
        ({ name, source }) =>
          `${source} on ${from} is no longer used; its files are now in the volume ${name}`,
      ),
      ...(mode === 'complete' ? [] : transfers.setAsideWarnings(names)),
    ];
  }

  async #activate(id: string, signal: AbortSignal): Promise<void> {
    const { jobs, services, staleCopies } = this.#deps;
    const { fromId, activating } = this.#get(id);
    await jobs.run(
      { nodeId: fromId, job: { action: 'activate', id, names: activating ?? [], is_check: false } },
      signal,
    );
    await this.#update(id, { activating: null, error: null });
    services.replan();
    staleCopies.wake();
  }
}
