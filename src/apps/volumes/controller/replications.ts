/**
 * Copies the data of applications to a second node at intervals, and promotes those copies. `planReplication`
 * makes the decisions, and this class collects its facts and runs its plans.
 *
 * Invariants: a replication has at most one activity at a time. Its record names a copy only after that copy
 * is on disk. No round replaces a copy unless `planRound` allows it.
 */

import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Events } from '../../../cluster/events/controller.ts';
import type { ControllersView } from '../../../core/high-availability/api.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import {
  type DataVersion,
  onePerPart,
  planRound,
  surplusOf,
} from '../../../execution/volumes/model/data-versions.ts';
import { type CopiedPath, partNamesOf } from '../../../execution/volumes/model/jobs.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { ownedByCluster } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { ServiceImages } from '../../services/controller/images.ts';
import { serviceLimits } from '../../services/limits.ts';
import { replicaSpec } from '../../services/model/service.ts';
import type { ReplicateRequest, ReplicationView } from '../api.ts';
import { asideName } from '../controller.ts';
import {
  type Application,
  type ApplicationRef,
  applicationOf,
  ownerKey,
  uncopiedStorageOf,
} from '../model/application.ts';
import { requireLocated } from '../model/part-names.ts';
import {
  afterPromotion,
  afterRound,
  type Copy,
  copyAgeMsMax,
  isLate,
  isRoutineRound,
  planReplication,
  type ReplicationFacts,
  type ReplicationRecord,
  replicationState,
} from '../model/replication.ts';
import { holdText, roundedDuration } from '../model/replication-text.ts';
import type { Content } from './copier.ts';
import type { MoveDeps, Moves } from './moves.ts';
import {
  type Operation,
  type OperationContext,
  type Tracker,
  untracked,
  type Warnings,
} from './operations.ts';
import { obstaclesTo } from './standby.ts';

export interface ReplicationDeps extends MoveDeps {
  images(this: void): Pick<ServiceImages, 'poll'>;
  readonly store: Store;
  readonly moves: Moves;
  /** When this daemon started, in wall-clock ms. */
  daemonStartedAt(this: void): number;
  readonly events: Pick<Events, 'record'>;
  controllerStates(this: void): ControllersView;
}

/** `complete` takes a final copy. The others use the last one. */
type PromotionMode = 'complete' | 'last-copy' | 'automatic';

interface Activity {
  readonly isRound: boolean;
  /** The activity is cancelled if one of these nodes goes offline. */
  readonly nodeIds: readonly string[];
  readonly abort: AbortController;
  /** Never rejects. */
  readonly ended: Promise<unknown>;
}

const checkMs = 1000;
const unusedCheckMs = 3_600_000;
const everyMsDefault = 300_000;
const roundRetryMs = 30_000;
const promotionRetryMs = 5000;
/** A registry is contacted for an image without a digest, so a ready image is checked only this often. */
const imageCheckMs = 3_600_000;

/** A request must end before its client gives up. */
const measureMsMax = 30_000;

export class VolumeReplications {
  readonly #deps: ReplicationDeps;
  readonly #activities = new Map<string, Activity>();
  /** By id, the monotonic times before which a round, a promotion or a check of images is not repeated. */
  readonly #delays = new Map<
    string,
    { round: number; promotion: number; images: number; versions: string }
  >();
  /** The nodes that have announced a stop. The set has the replications that have yet to try a hand-over. */
  readonly #departing = new Map<string, Set<string>>();
  #updates = Promise.resolve();
  #startedMs = 0;
  #loop: Repeater | undefined;

  constructor(deps: ReplicationDeps) {
    this.#deps = deps;
  }

  wake(): void {
    this.#loop?.wake();
  }

  start(): void {
    this.#startedMs = this.#deps.clock.now();
    const step = async () => {
      // The oldest copy is the first to get a turn.
      for (const { id } of this.#all.toSorted((a, b) => (a.copy?.at ?? 0) - (b.copy?.at ?? 0))) {
        await this.#fence(this.#get(id));
        if (this.#node(this.#get(id).fromId)?.online)
          await this.#update(id, { wasLate: isLate(this.#get(id), this.#deps.clock.wallNow()) });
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
  #update(
    id: string,
    change:
      | Partial<ReplicationRecord>
      | ((record: ReplicationRecord) => Partial<ReplicationRecord>),
  ): Promise<void> {
    const { volumes } = this.#deps;
    const updated = this.#updates.then(async () => {
      const record = this.#get(id);
      const next = { ...record, ...(typeof change === 'function' ? change(record) : change) };
      if (isDeepStrictEqual(next, record)) return;
      const isBookkeeping = isRoutineRound(record, next) && this.#restoredOf(record).length === 0;
      await volumes.commit([volumes.replications.put(id, next, { isBookkeeping })]);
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

  #applicationOf({ ref }: { readonly ref: ApplicationRef }): Application {
    return applicationOf(ref, this.#deps.services.all);
  }

  #find(name: string): ReplicationRecord | undefined {
    return (
      this.#all.find(({ ref }) => ref.name === name) ??
      this.#deps.applications.replicationsOf(
        this.#applicationOf({ ref: this.#deps.applications.require(name) }),
      )[0]
    );
  }

  #require(name: string): ReplicationRecord {
    const record = this.#find(name);
    if (record) return record;
    throw new MusterError('NOT_FOUND', `${name} is not replicated`, {
      suggestion: `run: muster volumes replicate ${name} --to NODE`,
    });
  }

  #authorise(caller: AuthenticatedCaller, record: ReplicationRecord): void {
    this.#deps.access.require(caller, 'volume.manage', record);
    this.#deps.applications.authorise(caller, this.#applicationOf(record));
  }

  /** Handles `node_departure`. Resolves with whether no application is left to move. */
  async onDeparture(nodeId: string, handsOver: boolean): Promise<boolean> {
    const own = this.#all.filter(({ fromId }) => fromId === nodeId);
    const automatic = own.filter(({ failover }) => handsOver && failover === 'auto');
    const untried = this.#departing.get(nodeId) ?? new Set(automatic.map(({ id }) => id));
    if (this.#all.some(({ fromId, toId }) => [fromId, toId].includes(nodeId)))
      this.#departing.set(nodeId, untried);
    for (const { id } of own)
      await this.#update(id, ({ fromId }) => (fromId === nodeId ? { hasDeparted: true } : {}));
    this.wake();
    return !automatic.some(
      ({ id, toId, hold }) =>
        this.#activities.get(id)?.isRound === false ||
        (untried.has(id) && !hold && this.#acceptsWork(toId)),
    );
  }

  /** A daemon has registered that is not about to stop. */
  onReturn(nodeId: string): void {
    this.#departing.delete(nodeId);
    for (const { id, fromId, hasDeparted } of this.#all)
      if (fromId === nodeId && hasDeparted)
        this.#update(id, { hasDeparted: false, error: null }).catch(() => undefined);
  }

  #acceptsWork(nodeId: string): boolean {
    const node = this.#node(nodeId);
    return (
      node?.online === true &&
      !node.draining &&
      node.closedReason === null &&
      !this.#departing.has(nodeId)
    );
  }

  /** Ends the alert about possible losses. The data that was set aside stays. */
  async acknowledge(name: string, { caller, commit }: Call): Promise<void> {
    const { volumes, store } = this.#deps;
    const record = this.#require(name);
    this.#authorise(caller, record);
    await commit.commit(
      store,
      [],
      [volumes.replications.put(record.id, { ...record, losses: {} })],
    );
  }

  list(): readonly ReplicationView[] {
    return this.#all.map((record) => this.#view(record));
  }

  show(name: string): ReplicationView {
    return this.#view(this.#require(name));
  }

  #view(record: ReplicationRecord): ReplicationView {
    const { ref, fromId, toId, copy, failover, error, hold } = record;
    const { services, volumes, paths } = this.#applicationOf(record);
    const wallMs = this.#deps.clock.wallNow();
    return {
      name: ref.name,
      from: this.#node(fromId)?.name ?? null,
      owner: record.owner,
      is_source_online: this.#node(fromId)?.online ?? false,
      to: this.#node(toId)?.name ?? null,
      services: services.map(({ name }) => name),
      volumes,
      paths: paths.map(({ source }) => source),
      every_ms: record.everyMs,
      failover,
      state: replicationState(record, wallMs, this.#node(toId)?.online ?? false),
      live: record.live ?? [],
      max_pause_ms: record.pauseMsMax,
      losses: Object.values(record.losses ?? {}),
      is_away: services.some(({ location }) =>
        location?.movedPaths.some(({ homeId }) => homeId === toId),
      ),
      error: hold ? holdText(ref.name, hold) : error,
      copied_at: copy && isoTime(copy.at),
      age_ms: copy && Math.max(0, Math.round(wallMs - copy.at)),
      age_ms_max: copyAgeMsMax(record),
      pause_ms: copy?.pauseMs ?? null,
      last_promotion: record.promotion,
    };
  }

  #mountsOf(record: ReplicationRecord) {
    return this.#deps.applications.mountsOf(this.#applicationOf(record), record.fromId);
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
  #contentOf(record: ReplicationRecord): Content {
    const { id, ref, owners, fromId } = record;
    const application = this.#applicationOf(record);
    const refusal = (details: string) =>
      new MusterError('CONFLICT', `${ref.name} cannot be replicated`, { details });
    const foreign = this.#deps.applications
      .recordsOf(application)
      .find((part) => !owners.includes(ownerKey(part)));
    if (foreign)
      throw refusal(
        `${foreign.name} has another owner; an admin must run muster volumes replicate ${ref.name}`,
      );
    const other = this.#deps.applications.replicationsOf(application).find((one) => one.id !== id);
    if (other)
      throw refusal(`the replication of ${other.ref.name} covers it too; turn off one of them`);
    const content = this.#deps.applications.contentOf(ref, application, fromId, record.live);
    if (partNamesOf(content).length === 0)
      throw refusal(
        `it has no volume or bind mount with data${record.copy ? `; if it was removed, run \`muster volumes replicate ${ref.name} --off\`, which sets the copy aside` : ''}`,
      );
    return content;
  }

  /** Saves the settings, and starts a round. */
  async replicate(
    { id: name, to, accept_source: acceptsSource = false, ...settings }: ReplicateRequest,
    { caller, commit }: Call,
  ): Promise<Operation> {
    const { transfers, copier, volumes, store, clock, controllerStates } = this.#deps;
    const known = this.#find(name);
    // Reject an ambiguous name even if it has a replication, which may be that of another user.
    const named = this.#deps.applications.require(name);
    const ref = known?.ref ?? this.#lasting(named);
    const application = this.#applicationOf({ ref });
    const parts = this.#deps.applications.recordsOf(application);
    const [first] = parts;
    const [homeId] = this.#deps.applications.nodesOf(application);
    if (!first || !homeId)
      throw new MusterError('CONFLICT', `${name} has no volume or bind mount with data`);
    const toId = to === undefined ? known?.toId : transfers.storageNode(to);
    if (toId === undefined)
      throw new MusterError('INVALID_ARGUMENT', 'name the node for the copies with --to');
    const record: ReplicationRecord = {
      id: randomUUID(),
      ref,
      owner: first.owner,
      ownerId: first.ownerId,
      fromId: homeId,
      toId,
      createdAt: clock.wallNow(),
      startedAt: clock.wallNow(),
      isFenced: false,
      copy: null,
      error: null,
      promotion: null,
      ...known,
      owners: [...new Set(parts.map(ownerKey))],
      ...(settings.live && { live: settings.live }),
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
    for (const word of settings.live ?? [])
      requireLocated(word, this.#deps.applications.namesOf(application));
    this.#contentOf(record);
    for (const nodeId of [fromId, toId]) copier.assertAble(nodeId, record.failover);
    if (!known) await this.#requireSpace(record);
    for (const one of [ref.name, ...application.volumes])
      this.#deps.operations.assertNotBusy(one, application, record);
    this.#assertNotPromoting(record);
    this.#deps.moves.assertMovable(record);
    await commit.commit(store, [], [volumes.replications.put(id, record)]);
    this.#delays.delete(id);
    const subject = {
      kind: 'replication',
      name: ref.name,
      by: record,
      covers: application,
    } as const;
    const operation = this.#deps.operations.start(subject, (context) =>
      this.#runFor(context, id, true, [fromId, toId], async (tracker) => {
        const { signal } = tracker;
        if (record.failover === 'manual') await this.#unfence(known);
        const { warnings } = await this.#copy(id, tracker, { acceptsSource });
        tracker.begin('fetching the images');
        while (!(await this.#prepareImages(id))) signal.throwIfAborted();
        await this.#update(id, { error: null });
        while (!(await this.#fence(this.#get(id)))) {
          signal.throwIfAborted();
          await new Promise<void>((resolve) => clock.after(checkMs / 4, resolve));
        }
        const uncopied = uncopiedStorageOf(application.services, this.#node(fromId)?.shares);
        return [
          ...warnings,
          ...uncopied.map(
            (it) => `${it} is not replicated, so a failover works only while it is available`,
          ),
        ];
      }),
    );
    this.#loop?.wake();
    return operation;
  }

  /** The volume of a moved path disappears on its return, so its replication is named after its user. */
  #lasting(ref: ApplicationRef): ApplicationRef {
    const [user] = this.#applicationOf({ ref }).services;
    if (ref.kind !== 'volume' || !user || !this.#deps.volumes.find(ref.name)?.movedPath) return ref;
    return user.project
      ? { kind: 'project', name: user.project.name }
      : { kind: 'service', name: user.name };
  }

  #assertNotPromoting({ id, ref }: ReplicationRecord): void {
    if (this.#deps.volumes.activations.get(id) || this.#activities.get(id)?.isRound === false)
      throw new MusterError('CONFLICT', `the promotion of ${ref.name} is still running`);
  }

  /** Rejects if the node was lost after a promotion to it, and before its first copy. */
  #assertNotStranded({ ref, fromId, copy, promotion }: ReplicationRecord): void {
    const from = this.#node(fromId);
    if (copy !== null || promotion === null || from?.online !== false) return;
    throw new MusterError(
      'CONFLICT',
      `${ref.name} has moved to ${from.name}, which went offline before its first copy`,
      {
        suggestion: `start that node; if it is lost, run muster nodes remove ${from.name} --accept-loss, and muster volumes lists the earlier files as set aside`,
      },
    );
  }

  /** Sets aside each part of the copy that its source does not continue. Rejects if the copy is held. */
  async #releaseCopy(record: ReplicationRecord): Promise<Warnings> {
    const { copier, stopping } = this.#deps;
    const { id, ref, fromId, toId, copy } = record;
    const refusal = (details: string, suggestion?: string) =>
      new MusterError('CONFLICT', `the copy of ${ref.name} may be the only one that is left`, {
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
          `repair its node, or first run: muster volumes promote ${ref.name} --last-copy`,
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
    if (plan.type === 'hold') throw refusal(holdText(ref.name, { ...plan, isMissing: false }));
    const kept = onePerPart([...plan.setAside, ...plan.rotated]);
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
    return warnings;
  }

  /** @param to The node that the caller was shown. Another promotion reverses the direction. */
  promote(caller: AuthenticatedCaller, name: string, usesLastCopy = false, to?: string): Operation {
    const record = this.#require(name);
    this.#authorise(caller, record);
    if (to !== undefined && to !== this.#node(record.toId)?.name)
      throw new MusterError('CONFLICT', `the copy of ${name} is not on ${to}`, {
        suggestion: 'it may have been promoted meanwhile; see: muster volumes replicate',
      });
    this.#assertNotStranded(record);
    this.#assertNotPromoting(record);
    if (!usesLastCopy && !this.#node(record.fromId)?.online) {
      throw new MusterError(
        'UNAVAILABLE',
        `the node of ${name} is not online, so no final copy is possible`,
        {
          suggestion:
            'make sure that the node is switched off, and pass --last-copy to lose the writes since the last copy',
        },
      );
    }
    return this.#startPromotion(record, usesLastCopy ? 'last-copy' : 'complete');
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
    const unleased = this.#deps.applications
      .replicasOf({ services })
      .filter((it) => it.record.spec.on_disconnect !== 'exclusive');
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
    const leased = this.#deps.applications
      .replicasOf({ services })
      .filter((it) => it.record.spec.on_disconnect === 'exclusive');
    await Promise.allSettled(
      leased.map(({ id }) => this.#deps.queue.cancel(id, 'automatic failover was turned off')),
    );
  }

  /** Starts the activity that is due, if there is one. */
  #advance(record: ReplicationRecord): Promise<unknown> | undefined {
    const { id, ref, fromId, toId } = record;
    const activity = this.#activities.get(id);
    const lost = activity?.nodeIds.find((nodeId) => !this.#node(nodeId)?.online);
    if (lost)
      activity?.abort.abort(
        new MusterError('UNAVAILABLE', `the node ${this.#node(lost)?.name ?? lost} is not online`),
      );
    if (activity) return undefined;
    const plan = planReplication(record, this.#factsOf(record));
    switch (plan.type) {
      case 'wait':
        return undefined;
      case 'refuse':
        return this.#update(id, {
          error: `no automatic failover, because ${plan.reason}; to continue from the copy, run \`muster volumes promote ${ref.name}\``,
        });
      case 'fail-over':
        this.#deps.queue.leaseExpired(fromId, this.#leaseEndMs(record));
        return this.#startPromotion(record, 'automatic').ended;
      case 'hand-over':
        this.#departing.get(fromId)?.delete(id);
        return this.#startPromotion(record, 'complete').ended;
      case 'copy':
        return this.#run(id, true, [fromId, toId], async (signal) => {
          await this.#copy(id, untracked(signal));
          this.#deps.moves.assertMovable(this.#get(id));
          await this.#prepareImages(id);
          await this.#update(id, { error: null });
        });
    }
  }

  /** When the leases of the replicas on the source end, on the monotonic clock. */
  #leaseEndMs({ fromId, leaseMs }: ReplicationRecord): number {
    const from = this.#node(fromId);
    // The scheduler does not know how long a previous leader's lease was, and assumes a longer one.
    const scheduledMs =
      from?.hasRegistered === false && leaseMs
        ? from.contact.lastContactMs + leaseMs
        : from?.contact.leaseUntilMs;
    // The scheduler forgets a removed node only after the leases of its attempts have expired.
    return Math.max(scheduledMs ?? 0, this.#startedMs + (leaseMs ?? 0));
  }

  #factsOf(record: ReplicationRecord): ReplicationFacts {
    const { clock, applications, moves, daemonStartedAt } = this.#deps;
    const { id, ref, fromId, toId } = record;
    const from = this.#node(fromId);
    const delays = this.#delaysOf(id);
    const nowMs = clock.now();
    const isHeld = applications.isHeld(this.#applicationOf(record));
    const rounds = [...this.#activities.values()].filter(
      ({ nodeIds }) => nodeIds.includes(fromId) || nodeIds.includes(toId),
    );
    return {
      wallMs: clock.wallNow(),
      startedAt: daemonStartedAt(),
      source: {
        isOnline: from?.online ?? false,
        isLeaving: from?.draining === true || this.#departing.get(fromId)?.has(id) === true,
        hasRegistered: from?.hasRegistered ?? true,
        hasLeaseExpired: nowMs >= this.#leaseEndMs(record) + defaultTiming.exclusiveMarginMs,
      },
      standby: {
        isOnline: this.#node(toId)?.online ?? false,
        acceptsWork: this.#acceptsWork(toId),
      },
      isCovered: moves.uncopied(record).length === 0,
      mayCopy:
        !isHeld &&
        nowMs >= delays.round &&
        rounds.length < serviceLimits.replicationRoundsMax &&
        !this.#departing.has(toId),
      mayPromote:
        !isHeld &&
        nowMs >= delays.promotion &&
        !this.#deps.operations.isBusy(ref.name, this.#applicationOf(record), record),
    };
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
        const { everyMs, ref, fromId, overruns } = this.#get(id);
        const isSlow = isRound && cause.code === 'TIMEOUT';
        const delays = this.#delaysOf(id);
        if (isRound) delays.round = clock.now() + Math.min(everyMs, roundRetryMs);
        // A failed move from a drained node may have stopped the services, so it is repeated less often.
        else
          delays.promotion =
            clock.now() + (this.#node(fromId)?.draining ? 2 * roundRetryMs : promotionRetryMs);
        const error =
          printable(errorText(cause)) +
          (isSlow
            ? '; rounds are now less frequent: raise --max-pause, or copy large media with --live'
            : '');
        log.warn('replication failed', { name: ref.name, problem: error });
        await this.#update(id, {
          error,
          ...(isSlow && { overruns: { count: (overruns?.count ?? 0) + 1, at: clock.wallNow() } }),
        });
        throw new MusterError(cause.code, error);
      } finally {
        if (this.#activities.get(id)?.abort === abort) this.#activities.delete(id);
      }
    })();
    this.#activities.set(id, { isRound, nodeIds, abort, ended: result.catch(() => undefined) });
    return result;
  }

  /** Like `#run`, for an operation, whose cancellation aborts the activity. */
  #runFor(
    context: OperationContext,
    id: string,
    isRound: boolean,
    nodeIds: readonly string[],
    work: (context: OperationContext) => Promise<Warnings>,
  ): Promise<Warnings> {
    const result = this.#run(id, isRound, nodeIds, (signal) => work({ ...context, signal }));
    const activity = this.#activities.get(id);
    const abort = () => activity?.abort.abort(context.signal.reason);
    context.signal.addEventListener('abort', abort);
    return result.finally(() => context.signal.removeEventListener('abort', abort));
  }

  /** Rejects a new replication whose copy cannot fit. Its first round reports all other problems. */
  async #requireSpace(record: ReplicationRecord): Promise<void> {
    const { copier, applications, clock } = this.#deps;
    const timeout = new AbortController();
    const cancel = clock.after(measureMsMax, () => timeout.abort());
    try {
      await copier.requireSpace(this.#contentOf(record), record.toId, untracked(timeout.signal));
    } catch (error) {
      if (toMusterError(error).code === 'RESOURCE_EXHAUSTED') throw error;
    } finally {
      cancel();
    }
    if (applications.replicationsOf(this.#applicationOf(record)).length > 0)
      throw new MusterError('CONFLICT', `${record.ref.name} is already replicated; try again`);
  }

  /** Runs one round. Rejects with CONFLICT if the copy is held. */
  async #copy(
    id: string,
    tracker: Tracker,
    { isFinal = false, acceptsSource = false } = {},
  ): Promise<{ readonly copy: Copy; readonly warnings: Warnings }> {
    const { copier, transfers, applications } = this.#deps;
    const record = this.#get(id);
    if (!isFinal && applications.isHeld(this.#applicationOf(record)))
      throw new MusterError('CONFLICT', `another operation has stopped ${record.ref.name}`);
    const content = this.#contentOf(record);
    for (const nodeId of [record.fromId, record.toId])
      copier.assertAble(transfers.storageNode(nodeId));
    const round = (async () => {
      const { versioned, warnings } = await this.#protectCopy(
        record,
        content.paths,
        acceptsSource,
        tracker.signal,
      );
      const source = { ...record, ...content, isFinal, versioned };
      const copy = await copier.round(source, record.toId, record.copy, tracker);
      await this.#update(id, (current) => afterRound(current, copy));
      return { copy, warnings: [...warnings, ...copy.omissions] };
    })();
    const sources = [...content.names, ...content.paths.map(({ source }) => source)];
    const ended = round.catch(() => undefined);
    for (const source of sources) transfers.rounds.set(source, ended);
    return await round.finally(() => {
      for (const source of sources) transfers.rounds.delete(source);
    });
  }

  #restoredOf(record: ReplicationRecord): readonly string[] {
    const copiedAt = record.copy?.at ?? record.startedAt;
    const imported = this.#applicationOf(record).volumes.filter(
      (name) => (this.#deps.volumes.find(name)?.replacedAt ?? 0) > copiedAt,
    );
    return [...imported, ...(record.restored ?? [])];
  }

  /** Applies `planRound`, so that the round that follows replaces only data that the source continues. */
  async #protectCopy(
    record: ReplicationRecord,
    parts: readonly CopiedPath[],
    acceptsSource: boolean,
    signal: AbortSignal,
  ) {
    const { copier } = this.#deps;
    const { id, ref, fromId, toId } = record;
    const held = async (reason: string, isMissing: boolean) => {
      const hold = { reason: printable(reason), isMissing };
      await this.#update(id, { hold });
      return new MusterError('CONFLICT', holdText(ref.name, hold));
    };
    const sources = this.#versionedOf(record, parts);
    const copied = await copier.copiedVersions(id, toId, signal);
    const current = await copier
      .sourceVersions(fromId, sources, signal)
      .catch(async (error: unknown) => {
        const { code, message } = toMusterError(error);
        // A path that a deployment has just added is missing until its service starts.
        const isLost =
          code === 'NOT_FOUND' &&
          copied.length > 0 &&
          this.#deps.moves.uncopied(record).length === 0;
        throw isLost ? await held(message, true) : error;
      });
    const plan = planRound({ copied, current, restored: this.#restoredOf(record), acceptsSource });
    if (plan.type === 'hold') throw await held(plan.reason, false);
    const warnings = await Array.fromAsync(plan.setAside, (it) => this.#setAside(id, it, signal));
    for (const version of plan.rotated) {
      const kept = await this.#setAside(id, version, signal, { isRotated: true });
      warnings.push(kept);
      // An emptied inbox looks like a wiped database, so the owner must decide.
      if (!version.is_read_only)
        await this.#update(id, ({ losses }) => ({
          losses: {
            ...losses,
            [version.source]: printable(`${version.source} was emptied; ${kept}`),
          },
        }));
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
    const { volumes, jobs, staleCopies } = this.#deps;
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
      const application = this.#applicationOf({ ref: { kind: 'volume', name } });
      const users = [
        ...volumes.locations.usersOf(name),
        ...application.services,
        ...this.#deps.applications.replicationsOf(application),
      ];
      if (
        users.length === 0 &&
        !this.#deps.operations.isBusy(name) &&
        volumes.find(name) === volume
      )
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
    const name = asideName(part, JSON.stringify(key));
    // Only admins may read data whose service, volume or grant is gone.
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
    const job = { action: 'set-aside', id, part, to: name } as const;
    if (isRotated) {
      const { source: top = source } = copy?.paths.find((it) => it.name === part) ?? {};
      const duplicate = (isInside(source, top) && source.slice(top.length + 1)) || '.';
      // The copy keeps its files until this succeeds, so the volume is recorded only once it has them.
      await jobs.run({ nodeId, job: { ...job, duplicate } }, signal);
      await volumes.place(volume);
    } else {
      await volumes.place(volume);
      await jobs.run({ nodeId, job }, signal);
    }
    if (!isRotated)
      await this.#update(id, {
        copy: copy && {
          ...copy,
          volumes: copy.volumes.filter((one) => one !== part),
          paths: copy.paths.filter((one) => one.name !== part),
        },
      });
    log.warn('a copy was set aside', { name: record.ref.name, volume: name });
    return `the earlier copy of ${source} is kept as the volume ${name}`;
  }

  /** Resolves with whether the destination has all images. */
  async #prepareImages(id: string): Promise<boolean> {
    const { clock } = this.#deps;
    const record = this.#get(id);
    const delays = this.#delaysOf(id);
    const { services } = this.#applicationOf(record);
    const versions = services.map((it) => `${it.id}.${it.generation}`).join();
    if (delays.versions === versions && clock.now() < delays.images) return true;
    let isReady = true;
    for (const service of services)
      isReady = (await this.#deps.images().poll({ service }, record.toId)) === null && isReady;
    if (isReady) Object.assign(delays, { versions, images: clock.now() + imageCheckMs });
    return isReady;
  }

  #startPromotion(record: ReplicationRecord, mode: PromotionMode): Operation {
    const { id, ref, fromId, toId } = record;
    const subject = { name: ref.name, by: record, covers: this.#applicationOf(record) };
    return this.#deps.operations.start({ kind: 'promotion', ...subject }, (context) => {
      if (mode !== 'complete')
        this.#activities.get(id)?.abort.abort(new MusterError('CONFLICT', 'a promotion has begun'));
      return this.#runFor(
        context,
        id,
        false,
        mode === 'complete' ? [fromId, toId] : [toId],
        (own) => this.#promote(id, mode, own),
      );
    });
  }

  /** Has the standby fetch the images and most of the changes, while the services still run. */
  async #prepareHandOver(id: string, tracker: Tracker): Promise<void> {
    const { toId, overruns } = this.#get(id);
    if (!this.#acceptsWork(toId))
      throw new MusterError(
        'CONFLICT',
        `the node ${this.#node(toId)?.name} is drained, stopping or not lent`,
      );
    tracker.begin('fetching the images');
    while (!(await this.#prepareImages(id))) tracker.signal.throwIfAborted();
    if (overruns) return;
    await this.#copy(id, tracker).catch((error: unknown) => {
      // The final round needs no pause.
      if (toMusterError(error).code !== 'TIMEOUT') throw error;
    });
  }

  async #promote(id: string, mode: PromotionMode, context: OperationContext): Promise<Warnings> {
    const { volumes, transfers, copier, moves, queue, events, clock, log } = this.#deps;
    const record = this.#get(id);
    const { ref, fromId, toId } = record;
    const isComplete = mode === 'complete';
    this.#contentOf(record);
    copier.assertAble(transfers.storageNode(toId));
    // On request, the last copy is promoted even if a service cannot start, because that recovers the data.
    if (mode !== 'last-copy') moves.assertMovable(record);
    if (isComplete) await this.#prepareHandOver(id, context);
    else if (record.copy === null)
      throw new MusterError('CONFLICT', `there is no complete copy of ${ref.name} yet`);
    const from = this.#node(fromId);
    const mayBeOnline = mode !== 'automatic' && from?.online;
    const contactMs = from?.contact.lastContactWallMs;
    const obstacles = obstaclesTo(this.#applicationOf(record), record, queue.dispatcher);
    const confirm = (copy: Copy) => {
      if (!mayBeOnline && (from?.online || from?.contact.lastContactWallMs !== contactMs))
        throw new MusterError('CONFLICT', 'the node has returned, so the failover was cancelled');
      this.#contentOf(this.#get(id));
      return [
        volumes.replications.put(id, this.#promoted(this.#get(id), isComplete ? null : copy)),
      ];
    };
    const finalCopy = async () => (await this.#copy(id, context, { isFinal: true })).copy;
    try {
      const relocation = { ...this.#get(id), finalCopy: isComplete ? finalCopy : null, confirm };
      return [...obstacles, ...(await moves.relocate(relocation, context))];
    } finally {
      // The promotion is in effect once it is stored, even if its activation must be repeated.
      const { promotion: cause, fromId: nodeId } = this.#get(id);
      if (nodeId === toId && cause !== null) {
        this.#delays.delete(id);
        log.warn('a copy was promoted', { promotion: cause });
        const node = this.#node(nodeId)?.name ?? nodeId;
        events.record([
          {
            kind: 'cluster',
            what: 'volume_promoted',
            node,
            nodeId,
            taskId: null,
            cause,
            at: clock.wallNow(),
          },
        ]);
      }
    }
  }

  /** @param outdated The promoted copy, unless it is a final one. */
  #promoted(record: ReplicationRecord, outdated: Copy | null): ReplicationRecord {
    const at = this.#deps.clock.wallNow();
    const [from = 'a removed node', to = record.toId] = [record.fromId, record.toId].map(
      (id) => this.#node(id)?.name,
    );
    const moved = `${record.ref.name} moved from ${from} to ${to}`;
    if (outdated === null) return afterPromotion(record, at, `${moved}; no writes were lost`, null);
    const promotion = `${moved}; the writes after ${isoTime(outdated.at)} were lost (at most ${roundedDuration(at - outdated.at)})`;
    const places = [
      ...this.#applicationOf(record).paths.flatMap(({ source, writable }) =>
        writable ? source : [],
      ),
      'the volumes that muster volumes list shows as set aside',
    ];
    return afterPromotion(
      record,
      at,
      promotion,
      `${promotion}. If the disk of ${from} is intact, look for them in ${places.join(', or in ')}`,
    );
  }
}
