/**
 * Handlers for the task endpoints, the ownership checks on task specs, and idempotent submission.
 */

import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Authoriser } from '../../access/controller.ts';
import type { Call } from '../../accounts/controller/audit.ts';
import type { Grants } from '../../accounts/controller/grants.ts';
import { type Identities } from '../../accounts/controller/identities.ts';
import type { Access, GrantKind, Resource } from '../../accounts/model/grants.ts';
import { type ApiRole, hasRole } from '../../accounts/model/roles.ts';
import type { Enrolment } from '../../cluster/enrolment/controller/enrolment.ts';
import type { NodeDirectory } from '../../cluster/nodes/controller/directory.ts';
import { type IsolationLevel, isSandboxed } from '../../drivers/model/isolation.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { derivedTaskIds, isGroupId } from '../../lib/ids.ts';
import { sortRows } from '../../lib/list-query.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Owned } from '../../lib/principals.ts';
import type { RequestContext } from '../../lib/request-context.ts';
import type { Events } from '../../observability/events/controller.ts';
import { taskEvent } from '../../observability/events/model/event-log.ts';
import {
  type AuthenticatedCaller,
  requireRole,
  requireStillAuthorised,
} from '../../platform/http/api/caller.ts';
import { type Operations, sliceOf } from '../../platform/http/api/endpoint.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { checkOwnerQuota } from '../../platform/store/controller/collection.ts';
import type { Paged, Store, TaskFilter, TaskPage } from '../../platform/store/ports.ts';
import { noSuchSecret, type Secrets } from '../../services/secrets/controller.ts';
import type { Volumes } from '../../services/volumes/controller.ts';
import { type tasks as endpoints, type TaskView, waitMsMax } from '../api/tasks.ts';
import type { Groups } from '../arrays/controller/arrays.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import { taskLimits } from '../limits.ts';
import { checkSpec } from '../model/check-spec.ts';
import { withImpliedNetwork } from '../model/multi-node.ts';
import { placementRole } from '../model/placement/demand.ts';
import { hostNetworkSuggestion } from '../model/placement/explanation.ts';
import { roleRefusal } from '../model/placement/node-policy.ts';
import type { TaskRecord } from '../model/records.ts';
import { resolveDependencyNames } from '../model/scheduler/dependencies.ts';
import type { FileRef, TaskSpec, VolumeMount } from '../model/spec.ts';
import {
  activeStates,
  endedStates,
  isTerminal,
  type TaskState,
  taskStates,
  taskTransitions,
} from '../model/states.ts';
import { blobsOf, mountedVolumesOf, volumesOf } from '../model/storage-spec.ts';
import { findTask } from './find-task.ts';
import type { TaskNotifications } from './notifications.ts';
import { adminReason, checkPrivilegedAccess, checkPrivilegedNetwork } from './privileged-access.ts';
import { checkProjectAccess } from './project-access.ts';
import type { Queue } from './queue.ts';
import { filesOf, type Retention } from './retention.ts';
import {
  type Reference,
  referencesOf,
  type servicesUse,
  specUsers,
  type TaskCreators,
  volumeAccessNeeded,
} from './spec-references.ts';
import {
  estimateView,
  type NodeNames,
  taskDetailView,
  taskView,
  withoutSecrets,
} from './task-views.ts';
import type { Uploads } from './uploads.ts';

type FileSizes = Map<string, number | undefined>;

export interface TaskOperationsDeps extends TaskCreators {
  readonly access: Authoriser;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Queue;
  readonly enrolment: Pick<Enrolment, 'node' | 'listNodes'>;
  readonly identities: Pick<
    Identities,
    'roleOfOwner' | 'isSamePerson' | 'heldSince' | 'roleOfAnyOwner'
  >;
  readonly grants: Pick<Grants, 'allows' | 'hasWithdrawn'>;
  readonly store: Store;
  readonly uploads: Pick<Uploads, 'stat' | 'submitted'>;
  readonly clock: Clock;
  readonly events: Events;
  readonly retention: Retention;
  readonly checkpoints: Pick<Checkpoints, 'find' | 'isResumable' | 'view' | 'remove'>;
  readonly secrets: Pick<Secrets, 'find'>;
  readonly volumes: Pick<Volumes, 'find' | 'all'>;
  readonly groups: Pick<Groups, 'all' | 'find' | 'unfinished'>;
  readonly notifications: Pick<TaskNotifications, 'checkChannels'>;
}

/** Validates, authorises and executes task requests. */
export class TaskOperations {
  readonly #deps: TaskOperationsDeps;
  readonly #once: SubmitOnce;

  constructor(deps: TaskOperationsDeps) {
    this.#deps = deps;
    this.#once = new SubmitOnce(deps);
  }

  /**
   * Submits one task.
   * @param key An idempotency key; see `SubmitOnce`.
   */
  async submit(caller: AuthenticatedCaller, spec: TaskSpec, key?: string): Promise<TaskView> {
    await this.check(spec);
    const [task] = await this.#submit(caller, [spec], key);
    if (task === undefined) throw new Error('the queue returned no task for a submission');
    return { ...this.view(task), ...this.policyWarnings(caller, [spec]) };
  }

  /** Returns the `policy_warnings` field for specs that the caller has submitted. */
  policyWarnings(caller: AuthenticatedCaller, specs: readonly TaskSpec[]) {
    const restricted = specs.map((spec) => this.restricted(caller, spec));
    return this.#deps.queue.policyWarnings(restricted, caller.principal.actor);
  }

  /** Submits the tasks atomically, and returns their ids in the order of the specs. */
  async submitBatch(
    caller: AuthenticatedCaller,
    specs: readonly TaskSpec[],
    key?: string,
  ): Promise<readonly string[]> {
    const sizes: FileSizes = new Map();
    for (const [index, spec] of specs.entries()) await this.check(spec, `tasks/${index}/`, sizes);
    const tasks = await this.#submit(caller, specs, key);
    return tasks.map((task) => task.id);
  }

  /** @param holder The owner of the new tasks, if that is not the caller. */
  async #submit(
    caller: AuthenticatedCaller,
    requested: readonly TaskSpec[],
    key: string | undefined,
    holder?: Owned,
  ) {
    const resolved = await this.resolveDependencies(caller, requested);
    const specs = resolved.map((spec) => this.restricted(caller, spec, holder));
    requireStillAuthorised(caller);
    for (const spec of specs) this.checkSpecAccess(caller, spec, holder);
    const { actor } = caller.principal;
    const { owner, createdAt: since } = holder ?? {
      owner: actor,
      createdAt: this.#deps.identities.heldSince(actor) ?? 0,
    };
    const tasks = await (key === undefined
      ? this.#deps.queue.submit(owner, specs, { request: caller.request })
      : this.#once.submit(owner, key, specs, { since, request: caller.request }));
    const files = specs.flatMap((spec) => blobsOf(spec).map(({ sha256 }) => sha256));
    this.#deps.uploads.submitted(actor, new Set(files));
    const guarded = tasks.filter(
      ({ spec, state }) => (spec.secrets ?? spec.links ?? spec.volumes) && !isTerminal(state),
    );
    if (guarded.length > 0) await this.#recheckReferences(caller, guarded, holder);
    return tasks;
  }

  /**
   * Resolves each `after` dependency to a full id, except names of tasks in the same batch. Rejects
   * with NOT_FOUND if a dependency does not exist.
   */
  async resolveDependencies(
    caller: AuthenticatedCaller,
    specs: readonly TaskSpec[],
  ): Promise<readonly TaskSpec[]> {
    if (specs.every(({ after }) => after === undefined)) return specs;
    const names = new Set(specs.map(({ name }) => name));
    const ids = new Map<string, string>();
    for (const text of new Set(specs.flatMap(({ after = {} }) => Object.keys(after)))) {
      if (names.has(text)) continue;
      const group = isGroupId(text) ? this.#deps.groups.find(text.toLowerCase()) : undefined;
      const found = async () => {
        const task = await this.find(text, caller).catch(noSuchDependency(text));
        // If the name belongs to the tasks of a job array, depend on the whole array.
        const namesJobArray = task.group?.index !== undefined && task.spec.name === text;
        return namesJobArray ? task.group.id : task.id;
      };
      ids.set(text, group?.id ?? (await found()));
    }
    if (ids.size === 0) return specs;
    return specs.map((spec) => {
      const after = Object.entries(spec.after ?? {});
      if (after.length === 0) return spec;
      const resolved = after.map(
        ([text, condition]) => [ids.get(text) ?? text, condition] as const,
      );
      return { ...spec, after: Object.fromEntries(resolved) };
    });
  }

  /**
   * Repeats the ownership checks after the commit, and cancels the tasks if a check fails. A secret
   * may have been removed during the commit, and the tasks must not receive a secret that another
   * user later creates with the same name.
   */
  async #recheckReferences(
    caller: AuthenticatedCaller,
    active: readonly TaskRecord[],
    holder: Owned | undefined,
  ): Promise<void> {
    try {
      for (const { spec } of active) this.checkSpecAccess(caller, spec, holder);
    } catch (error) {
      const reason =
        'a secret, volume or linked service changed while the task was being submitted';
      for (const { id } of active) await this.#deps.queue.cancel(id, reason).catch(() => undefined);
      throw error;
    }
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: async (query) => {
      const { since, after, sort: order = 'newest' } = query;
      const filter = {
        ...taskFilterOf(query),
        ...(since !== undefined && { createdSince: timeOf(since) }),
      };
      const cursor = after === undefined ? {} : { after };
      return await this.read(filter, { ...sliceOf(query), order, ...cursor });
    },
    show: async ({ id }, { caller }) => await this.#detail(caller, await this.find(id, caller)),
    plan: (request, { caller }) => {
      // The request type is a read-only TaskSpec, and planning does not modify it.
      const spec = this.restricted(caller, withImpliedNetwork(request as TaskSpec));
      const specError = checkSpec(spec);
      if (specError !== undefined) throw specError;
      this.#deps.queue.checkSatisfiable(spec, caller.principal.actor);
      const { queue, clock } = this.#deps;
      const plan = queue.dispatcher.plan(clock.wallNow(), spec, caller.principal.actor);
      const estimate = queue.dispatcher.estimate(
        spec,
        caller.principal.actor,
        plan.node && this.#nodeId(plan.node),
      );
      return { ...plan, ...(estimate && { estimate: estimateView(estimate, null) }) };
    },
    explain: async ({ id, limit }, { caller }) => {
      const task = await this.find(id, caller);
      const { summary, nodes } = await this.#deps.queue.explain(task.id);
      const cancellation = this.#pendingCancellation(task);
      return {
        task_id: task.id,
        state: task.state,
        summary: cancellation === null ? summary : `the task is ${task.state}, ${cancellation}`,
        nodes:
          limit === undefined ? nodes : sortRows(nodes, failedRuleCount, false).slice(0, limit),
      };
    },
    /** Resolves when the task finishes, the timeout expires or the client disconnects. */
    wait: async ({ id, timeout_ms: timeoutMs = waitMsMax }, { caller, abortSignal }) => {
      const task = await this.find(id, caller);
      await this.#waitUntilEnded(task.id, timeoutMs, abortSignal());
      return await this.#detail(caller, await this.find(task.id));
    },
    cancel: async ({ id, signal }, { caller }) => {
      const task = await this.findAuthorised(caller, id, activeStates);
      const reason = `cancelled by ${caller.principal.actor}`;
      return await this.#detail(
        caller,
        await this.#deps.queue.cancel(task.id, reason, signal, caller.request?.id),
      );
    },
    remove: async ({ id }, { caller, commit }) => {
      const { store, events, retention, clock, queue, links } = this.#deps;
      const task = await this.findAuthorised(caller, id, endedStates);
      if (!isTerminal(task.state)) throw notEnded(task);
      const attempts = await queue.attempts(task);
      const audited = commit.withAuditFields({ subject: task.id });
      await audited.commit(store, [{ kind: 'task.delete', id: task.id }]);
      const cause = `deleted by ${caller.principal.actor}`;
      const node = this.#nodeName(task.nodeId ?? '');
      events.record([
        { ...taskEvent(task, node, clock.wallNow(), caller.request?.id), what: 'deleted', cause },
      ]);
      retention.release(filesOf(task));
      await this.#deps.checkpoints.remove(task.id);
      for (const { attempt, nodeId } of attempts) {
        const data = { task_id: task.id, attempt };
        links.sendOrQueue(nodeId, { message_type: 'attempt_deleted', data });
      }
      return this.view(task);
    },
  };

  async read(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskView>> {
    const nodeId = filter.nodeId && this.#nodeId(filter.nodeId);
    const { items, total } = await this.#deps.queue.tasks(
      nodeId === undefined ? filter : { ...filter, nodeId },
      page,
    );
    return { items: items.map((task) => this.view(task)), total };
  }

  async #waitUntilEnded(id: string, timeoutMs: number, abortSignal: AbortSignal): Promise<void> {
    const { queue, clock } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stopWatching = queue.watch(id, ({ state }) => {
      if (isTerminal(state)) resolve();
    });
    const stopTimer = clock.after(Math.min(timeoutMs, waitMsMax), resolve);
    abortSignal.addEventListener('abort', () => resolve(), { once: true });
    try {
      // The task may have finished before the watch was registered.
      const now = await queue.task(id);
      if (now !== undefined && !isTerminal(now.state) && !abortSignal.aborted) await promise;
    } finally {
      stopWatching();
      stopTimer();
    }
  }

  /**
   * Submits a new task with the same spec. It keeps the original owner, so that another user's
   * program does not gain access to the caller's caches and memory regions.
   * @param key An idempotency key, as for `submit`.
   * @param specOf Derives the new spec from the task. By default, the new task resumes from the
   *   checkpoint of a task that has ended without completing.
   */
  async retry(
    caller: AuthenticatedCaller,
    id: string,
    key?: string,
    specOf?: (task: TaskRecord) => TaskSpec,
  ): Promise<TaskView> {
    const task = await this.findAuthorised(caller, id);
    const spec = specOf ? specOf(task) : await this.#resumedSpec(task);
    if (spec.nodes !== undefined) {
      throw new MusterError('CONFLICT', 'one rank of a multi-node job cannot be retried alone', {
        suggestion: `retry the job: muster tasks retry ${task.group?.id}`,
      });
    }
    if (spec.stdin === 'stream') {
      throw new MusterError('CONFLICT', 'a task with streamed stdin cannot be retried', {
        details: `the stdin of ${task.id} was deleted when the task ended`,
        suggestion: 'submit a new task and send the input again',
      });
    }
    if (this.#deps.access.owns(caller, task)) return await this.submit(caller, spec, key);
    await this.check(spec);
    this.checkStart(caller, task, spec);
    const [retried = task] = await this.#submit(caller, [spec], key, task);
    return this.view(retried);
  }

  async #resumedSpec({ id, spec, state }: TaskRecord): Promise<TaskSpec> {
    if (spec.checkpoint === undefined) return spec;
    const { resume_from: earlier, ...checkpoint } = spec.checkpoint;
    const isUnfinished = isTerminal(state) && state !== 'completed';
    for (const source of [isUnfinished ? id : undefined, earlier]) {
      if (source !== undefined && (await this.#deps.checkpoints.isResumable(source)))
        return { ...spec, checkpoint: { ...checkpoint, resume_from: source } };
    }
    return { ...spec, checkpoint };
  }

  /** Throws unless the task has ended with a checkpoint, and the owner of the new work may read that. */
  #checkResume(caller: AuthenticatedCaller, sourceId: string, holder: Owned | undefined): void {
    const { checkpoints, queue, identities } = this.#deps;
    const source = checkpoints.find(sourceId);
    if (source === undefined) {
      throw new MusterError('NOT_FOUND', `task ${sourceId} has no checkpoint to resume from`, {
        suggestion: 'give the full id of a task that saved a checkpoint, or remove --resume',
      });
    }
    if (!this.#deps.access.owns(caller, source)) requireRole(caller, 'operator');
    if (holder && !identities.isSamePerson(holder.owner, source.owner))
      this.#deps.access.requireEntrust(
        caller,
        holder,
        'the task',
        'remove the checkpoint to resume from',
      );
    if (queue.dispatcher.task(sourceId) === undefined) return;
    throw new MusterError(
      'CONFLICT',
      `task ${sourceId} has not ended, so its checkpoint may still change`,
      {
        suggestion: `wait for it, or stop it: muster tasks cancel ${sourceId}`,
      },
    );
  }

  view(task: TaskRecord): TaskView {
    return taskView(task, this.#nodeName);
  }

  /** Resolves a task reference; see `findTask`. */
  async find(
    text: string,
    caller?: AuthenticatedCaller,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    return await findTask(this.#deps, text, caller, states);
  }

  /**
   * Like `find`, but rejects with PERMISSION_DENIED unless the caller is the owner or an operator.
   */
  async findAuthorised(
    caller: AuthenticatedCaller,
    text: string,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, states);
    this.#deps.access.require(caller, 'task.manage', task);
    return task;
  }

  /** Like `checkElement`, for a spec that is not part of a job array. */
  async check(spec: TaskSpec, where = '', sizes: FileSizes = new Map()): Promise<void> {
    await this.checkElement(spec, where, sizes);
    if (spec.nodes === undefined) return;
    throw new MusterError('INVALID_ARGUMENT', `the field ${where}nodes is not valid`, {
      details: 'a multi-node job cannot be a single task, part of a batch, or on a schedule',
      suggestion: 'submit it with muster run --nodes, or to POST /api/v1/groups',
    });
  }

  /**
   * Rejects if the spec is invalid or refers to an input file that has not been uploaded.
   * @param sizes A cache of uploaded file sizes, shared by the tasks of one batch.
   */
  async checkElement(spec: TaskSpec, where: string, sizes: FileSizes): Promise<void> {
    const specError = checkSpec(spec, where);
    if (specError !== undefined) throw specError;
    this.#deps.notifications.checkChannels(spec);
    for (const input of blobsOf(spec)) await this.#checkInput(input, where, sizes);
  }

  /**
   * Returns the spec to store for a caller's request. Every new spec must pass through this function.
   * @param holder The existing work that the spec is for. Default: new work of the caller.
   */
  restricted(caller: AuthenticatedCaller, spec: TaskSpec, holder?: Owned): TaskSpec {
    const roleMax = this.#roleBelowOwner(caller, spec, holder);
    // A read grant must not let the node write to the volume. The node would copy the image's files
    // into an empty volume even for a read-only mount.
    const mustNotFill = ({ name, read_only: isReadOnly, no_copy: noCopy }: VolumeMount) =>
      isReadOnly &&
      !noCopy &&
      this.isGranted(caller, { kind: 'volume', name, access: 'read' }, holder);
    const mounts = volumesOf(spec);
    const volumes =
      mounts.some(mustNotFill) &&
      mounts.map((mount) => (mustNotFill(mount) ? { ...mount, no_copy: true } : mount));
    if (!roleMax && !volumes) return spec;
    return { ...spec, ...(roleMax && { role_max: roleMax }), ...(volumes && { volumes }) };
  }

  /**
   * Returns the caller's role if the caller owns the work, but the work would be placed with a higher role.
   * This happens when a key or a mapped node has a lower role than its user.
   */
  #roleBelowOwner(
    caller: AuthenticatedCaller,
    spec: TaskSpec,
    holder: Owned | undefined,
  ): ApiRole | undefined {
    const { actor, uncappedRole } = caller.principal;
    const role = uncappedRole ?? caller.principal.role;
    if (role === null || role === 'admin' || (holder && !this.#deps.access.owns(caller, holder)))
      return undefined;
    const ownerRole = this.#deps.identities.roleOfAnyOwner(holder?.owner ?? actor);
    return ownerRole && !hasRole(role, placementRole(spec, ownerRole)) ? role : undefined;
  }

  /**
   * Call this before a caller runs a command in a workload or sends it input. A submitter's key or node may
   * do so only if it could have started that workload on that node itself. Throws PERMISSION_DENIED.
   */
  checkCommandAccess(
    caller: AuthenticatedCaller,
    work: Owned & Pick<TaskRecord, 'spec' | 'nodeId'>,
  ): void {
    const { spec, nodeId } = work;
    this.checkPrivilegedAccess(caller, spec);
    const role = this.#roleBelowOwner(caller, spec, work);
    if (role === undefined || hasRole(role, 'operator')) return;
    this.checkSpecAccess(caller, spec, work);
    const node = this.#deps.queue.dispatcher.node(nodeId ?? '');
    if (node !== undefined && roleRefusal(node.policy, role) === null) return;
    const { actor, credential = actor } = caller.principal;
    const place = node
      ? `runs on ${node.name}, which does not accept that role`
      : 'has no node yet';
    throw new MusterError('PERMISSION_DENIED', 'the workload was started with a higher role', {
      details: `${credential} has the role ${role}, and the workload ${place}`,
      suggestion: `use a key or session that has the full role of ${work.owner}`,
    });
  }

  /**
   * Throws if the spec uses a secret, volume, link or isolation level that the caller may not use.
   * If the task or service belongs to someone else, that owner must have access too, because their
   * program can reveal whatever it receives.
   * @param holder The existing task or service that the spec is for, if its owner may differ from
   *   the caller.
   * @param has Returns true if `holder` already uses the named resource. Its owner then gains no
   *   new access, so the owner's access is not checked.
   */
  checkSpecAccess(
    caller: AuthenticatedCaller,
    spec: TaskSpec,
    holder?: Owned,
    has: (kind: keyof typeof servicesUse, name: string) => boolean = () => false,
  ): void {
    const {
      secrets = {},
      volumes = {},
      links = {},
      lifetime,
      isolation,
      host_network: isHost,
    } = spec;
    this.checkPrivilegedAccess(caller, spec);
    checkIsolationRole(caller, isolation);
    const resumedId = spec.checkpoint?.resume_from;
    if (resumedId !== undefined) this.#checkResume(caller, resumedId, holder);
    if (isHost) this.#checkHostNetwork(caller, spec, holder);
    const { queue, identities } = this.#deps;
    const belongsToHolder = (thing: Owned) =>
      holder !== undefined && identities.isSamePerson(holder.owner, thing.owner);
    for (const name of Object.keys(secrets)) {
      const secret = this.#deps.secrets.find(name);
      if (secret === undefined) throw noSuchSecret(name);
      if (this.isGranted(caller, { kind: 'secret', name, access: 'read' }, holder)) continue;
      this.#requireOwnerOrOperator(caller, secret, 'secret', name, 'read');
      if (holder && !belongsToHolder(secret) && !has('secrets', name))
        this.#deps.access.requireEntrust(
          caller,
          holder,
          'the task or service',
          `remove the secret ${name} from the spec`,
        );
    }
    for (const name of mountedVolumesOf({ volumes })) {
      const access = volumeAccessNeeded(spec, name);
      if (this.isGranted(caller, { kind: 'volume', name, access }, holder)) continue;
      // A volume that does not exist yet is reserved by the first task or service that refers to
      // it.
      const users = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name);
      const first = this.#deps.volumes.find(name) ?? [...users.take(1)][0];
      if (first === undefined) {
        const { owner } = holder ?? { owner: caller.principal.actor };
        checkOwnerQuota('volumes', this.#deps.volumes.all, owner, taskLimits.volumesMax);
      }
      if (first) this.#requireOwnerOrOperator(caller, first, 'volume', name, access);
      // An operator's retry must not give a task a volume that its owner may no longer use.
      if (first && holder && lifetime !== 'service' && !belongsToHolder(first))
        this.#deps.access.requireEntrust(
          caller,
          holder,
          'the task',
          `grant the volume ${name} to its owner`,
        );
      // Do not store a service's data in another user's volume, whose owner could mount it and read
      // it.
      if (first && lifetime === 'service' && !belongsToHolder(first) && !has('volumes', name))
        this.#deps.access.requireEntrust(
          caller,
          first,
          `the volume ${name}`,
          'choose another name',
        );
    }
    if (spec.project_network) {
      this.#checkProjectAccess(caller, spec.project_network.project, holder);
      const { owner } = holder ?? { owner: caller.principal.actor };
      const isTrusted = (other: string) =>
        identities.isSamePerson(owner, other) ||
        this.#deps.identities.roleOfAnyOwner(other) === 'admin';
      checkPrivilegedNetwork(this.#specUsers, spec, isTrusted);
    }
    this.#checkLinks(caller, { links }, holder);
    for (const name of Object.keys(links)) {
      const target = this.#linkTarget(name);
      if (!holder || !target || belongsToHolder(target) || has('links', name)) continue;
      if (this.#deps.access.may(caller, 'data.entrust', holder)) continue;
      if (this.isGranted(caller, { kind: 'service', name, access: 'read' }, holder)) continue;
      throw new MusterError('CONFLICT', `${holder.owner} may not link to the service ${name}`, {
        details: `the service belongs to ${target.owner}`,
        suggestion: 'remove the link, or run this work under your own account',
      });
    }
  }

  /**
   * Throws PERMISSION_DENIED if a non-operator requests the host network and no node allows that
   * for everyone.
   *
   * It also throws if a non-operator requests the host network for work that is placed with the
   * operator role, because that work can run on nodes that reserve the host network for operators.
   */
  #checkHostNetwork(
    { principal: { actor, role } }: AuthenticatedCaller,
    spec: TaskSpec,
    holder?: Owned,
  ): void {
    if (hasRole(role, 'operator')) return;
    const { queue, identities } = this.#deps;
    const isAllowedSomewhere = [...queue.dispatcher.nodes()].some(
      ({ policy }) => policy.host_network === 'everyone',
    );
    const holderRole = identities.roleOfOwner(holder?.owner ?? actor) ?? 'submitter';
    if (isAllowedSomewhere && !hasRole(placementRole(spec, holderRole), 'operator')) return;
    const isJob = spec.nodes !== undefined;
    throw new MusterError('PERMISSION_DENIED', 'the host network requires the operator role', {
      details: `${isJob ? '--nodes implies --host-network, and ' : ''}${actor} has the role ${role}`,
      suggestion: isJob
        ? hostNetworkSuggestion('each node', true)
        : 'use --network for outbound access, or ask the owner of a node to set worker.host_network = "everyone"',
    });
  }

  #requireOwnerOrOperator(
    caller: AuthenticatedCaller,
    thing: Owned,
    kind: GrantKind,
    name: string,
    access: Access,
  ): void {
    const { actor, role } = caller.principal;
    if (this.#deps.access.owns(caller, thing) || hasRole(role, 'operator')) return;
    const isReadable = access === 'write' && this.isGranted(caller, { kind, name, access: 'read' });
    throw new MusterError(
      'PERMISSION_DENIED',
      `using the ${kind} ${name} requires a grant or the operator role`,
      {
        details: `the ${kind} belongs to ${thing.owner}, and ${actor} has no accepted grant for ${access} access`,
        suggestion: isReadable
          ? `mount the whole volume read-only with --volume ${name}:PATH:ro, or get a grant with --write`
          : `choose another name, get a grant from the owner, or accept a pending grant with: muster ${kind}s accept ${name}`,
      },
    );
  }

  /** Returns the service, volume or secret that has a name now. */
  resourceOf(kind: GrantKind, name: string): Resource | undefined {
    const { services, volumes, secrets } = this.#deps;
    const found =
      kind === 'service'
        ? services.all.find((service) => service.name === name)
        : (kind === 'volume' ? volumes : secrets).find(name);
    return found && { kind, name, owner: found.owner, createdAt: found.createdAt };
  }

  /**
   * Whether a grant gives work this access. Only a grant to the work's owner counts, so that a grantee
   * cannot pass a resource on, and revoking the grant finds all work that relies on it.
   * @param holder The existing work. Default: new work of the caller.
   */
  isGranted(
    caller: AuthenticatedCaller,
    { kind, name, access }: Reference,
    holder?: Owned,
  ): boolean {
    const resource = this.resourceOf(kind, name);
    const work = holder ?? { owner: caller.principal.actor, createdAt: Number.POSITIVE_INFINITY };
    return resource !== undefined && this.#deps.grants.allows(resource, work, access);
  }

  /** Returns a reference in the spec for which the owner's grant was revoked or reduced. */
  revokedReference(owner: string, spec: TaskSpec): Reference | undefined {
    const { grants, identities } = this.#deps;
    return referencesOf(spec).find(({ kind, name, access }) => {
      const resource = this.resourceOf(kind, name);
      if (resource === undefined || !grants.hasWithdrawn(resource, owner, access)) return false;
      // If the grantee has the same name as the resource's owner, it is a newer account that reuses the
      // name, and not the owner.
      if (owner !== resource.owner && identities.isSamePerson(owner, resource.owner)) return false;
      return !hasRole(
        placementRole(spec, this.#deps.identities.roleOfAnyOwner(owner) ?? 'submitter'),
        'operator',
      );
    });
  }

  /**
   * Call this before stored work starts again, because access may have changed since it was stored. Throws
   * PERMISSION_DENIED. Not even an operator can start work whose grant was revoked.
   */
  checkStart(caller: AuthenticatedCaller, work: Owned, spec: TaskSpec): void {
    this.checkPrivilegedAccess(caller, spec);
    const revoked = this.revokedReference(work.owner, spec);
    if (revoked !== undefined) {
      const { kind, name, access } = revoked;
      throw new MusterError(
        'PERMISSION_DENIED',
        `${work.owner} no longer has ${access} access to the ${kind} ${name}`,
        {
          suggestion: `remove the ${kind} from this work, or have its owner run \`muster ${kind}s grant\` again`,
        },
      );
    }
    this.#checkLinks(caller, spec, work);
  }

  /** Throws PERMISSION_DENIED if a non-operator neither owns a linked service nor has a grant on it. */
  #checkLinks(
    caller: AuthenticatedCaller,
    { links = {} }: Pick<TaskSpec, 'links'>,
    holder: Owned | undefined,
  ): void {
    if (hasRole(caller.principal.role, 'operator')) return;
    for (const name of Object.keys(links)) {
      const target = this.#linkTarget(name);
      if (target === undefined || this.#deps.access.owns(caller, target)) continue;
      if (this.isGranted(caller, { kind: 'service', name, access: 'read' }, holder)) continue;
      // If the caller starts another account's service through a grant, check the link against the
      // rights of that service's owner.
      if (holder && !this.#deps.access.owns(caller, holder)) {
        if (this.#deps.identities.isSamePerson(holder.owner, target.owner)) continue;
        if (hasRole(this.#deps.identities.roleOfAnyOwner(holder.owner), 'operator')) continue;
      }
      throw new MusterError('PERMISSION_DENIED', `you may not link to the service ${name}`, {
        details: `the name belongs to ${target.owner}; a link requires the same owner, a grant or the operator role`,
        suggestion: 'link to a service of your own, or ask an operator to run this work',
      });
    }
  }

  /**
   * Call this before a caller starts a workload. The role is that of the
   * caller's session or API key, so owning the workload is not enough. Throws PERMISSION_DENIED.
   */
  checkPrivilegedAccess(caller: AuthenticatedCaller, spec: TaskSpec): void {
    checkPrivilegedAccess(this.#specUsers, caller, spec);
  }

  /** Whether `checkPrivilegedAccess` admits only admins. */
  needsAdmin(spec: TaskSpec): boolean {
    return adminReason(this.#specUsers, spec) !== undefined;
  }

  get #specUsers() {
    return { ...this.#deps, tasks: this.#deps.queue.dispatcher };
  }

  #checkProjectAccess(caller: AuthenticatedCaller, project: string, holder?: Owned): void {
    const access = {
      isOperator: hasRole(caller.principal.role, 'operator'),
      owns: (thing: Owned) => this.#deps.access.owns(caller, thing),
      trusts: (thing: Owned) => this.#deps.access.may(caller, 'data.entrust', thing),
    };
    checkProjectAccess(this.#specUsers, project, access, holder);
  }

  /**
   * Links are resolved by name, so a new service would receive the connections of all existing links
   * to its name. Throws CONFLICT if such a link belongs to another user, unless both are operators.
   */
  checkLinksToNewService(caller: AuthenticatedCaller, name: string): void {
    const { actor, role } = caller.principal;
    for (const user of this.#linkUsers(name)) {
      if (this.#deps.access.owns(caller, user)) continue;
      // If the owner has the caller's name but `isOwner` is false, the link belongs to a removed
      // account or key of that name, which does not count as the same person.
      if (user.owner !== actor && this.#deps.identities.isSamePerson(actor, user.owner)) continue;
      if (hasRole(role, 'operator') && this.#deps.access.may(caller, 'data.entrust', user))
        continue;
      throw new MusterError('CONFLICT', `the service name ${name} is reserved by a link`, {
        details: `${user.id}, which belongs to ${user.owner}, links to ${name}`,
        suggestion: `choose another name, or have ${user.id} or its link removed first`,
      });
    }
  }

  /**
   * Returns the resource whose owner controls a service name. This is the service itself if it
   * exists. Otherwise it is the first task, service, job array or schedule that links to the name.
   */
  #linkTarget(name: string): Owned | undefined {
    const service = this.#deps.services.all.find((each) => each.name === name);
    return service ?? [...this.#linkUsers(name).take(1)][0];
  }

  #linkUsers(name: string) {
    return specUsers(this.#specUsers, 'links', name);
  }

  async #checkInput(input: FileRef, where: string, sizes: FileSizes): Promise<void> {
    const { path, sha256, size_bytes } = input;
    if (!sizes.has(sha256)) sizes.set(sha256, await this.#deps.uploads.stat(sha256));
    const sizeBytes = sizes.get(sha256);
    if (sizeBytes === size_bytes) return;
    throw new MusterError('INVALID_ARGUMENT', 'an input file of the task has not been uploaded', {
      details:
        sizeBytes === undefined
          ? `${where}inputs ${JSON.stringify(path)}: no file with the hash ${sha256} was uploaded`
          : `${where}inputs ${JSON.stringify(path)}: the file has ${sizeBytes} bytes, but the spec declares ${size_bytes}`,
      suggestion: 'upload the file first with PUT /api/v1/blobs/{sha256}',
    });
  }

  async #detail(caller: AuthenticatedCaller, task: TaskRecord): Promise<TaskView> {
    const attempts = await this.#deps.queue.attempts(task);
    const found = taskDetailView(task, attempts, this.#nodeName);
    const { queue, clock } = this.#deps;
    const { spec, owner, state, nodeId, startedAt } = task;
    const estimate = isTerminal(state) ? null : queue.dispatcher.estimate(spec, owner, nodeId);
    const ranMs = state === 'running' && startedAt !== null ? clock.wallNow() - startedAt : null;
    const checkpoint = this.#deps.checkpoints.view(task);
    const view = {
      ...found,
      ...(checkpoint && { checkpoint }),
      reason: this.#pendingCancellation(task) ?? found.reason,
      ...(estimate && { estimate: estimateView(estimate, ranMs) }),
    };
    const isOwn = this.#deps.access.owns(caller, task);
    const seesAll = this.#deps.access.may(caller, 'task.readSpec', task);
    return { ...(seesAll ? view : withoutSecrets(view)), is_owner: isOwn };
  }

  /**
   * Returns the status text for a task that was cancelled but has not stopped yet, or null for any
   * other task. The text names who cancelled the task, and mentions if its node is unreachable.
   */
  #pendingCancellation({ state, cancelReason, nodeId }: TaskRecord): string | null {
    if (cancelReason === null || isTerminal(state)) return null;
    const node = this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId);
    const isUnreachable = node !== undefined && node.state !== 'online';
    return `being stopped (${cancelReason})${isUnreachable ? `, but ${node.name} is unreachable: ${node.cause}` : ''}`;
  }

  /** Returns a node's name, even if the node has been removed. */
  readonly #nodeName: NodeNames = (id) => this.#deps.enrolment.node(id)?.name ?? null;

  #nodeId(nameOrId: string): string {
    const nodes = this.#deps.enrolment.listNodes();
    const named = nodes.find(({ name, state }) => name === nameOrId && state === 'active');
    return named?.id ?? nameOrId;
  }
}

/**
 * Throws PERMISSION_DENIED if a non-operator requests less isolation than `sandbox`. Such a task
 * runs as an ordinary host process, so only trusted users may submit it.
 */
function checkIsolationRole(
  { principal }: AuthenticatedCaller,
  isolation: IsolationLevel | undefined,
) {
  if (isolation === undefined || isSandboxed(isolation)) return;
  if (hasRole(principal.role, 'operator')) return;
  throw new MusterError(
    'PERMISSION_DENIED',
    `only operators can run tasks with isolation ${isolation}`,
    {
      details: `${principal.actor} has the role ${principal.role}; at this level a task shares the host's network`,
      suggestion:
        'use --isolation sandbox, or ask an admin to run `muster users role` or `muster nodes local-role`',
    },
  );
}

/**
 * Returns an error handler for a dependency that was not found. `build:web` can be a task name, or
 * the task `build` with a mistyped condition. If no task has the full name, the error therefore
 * lists the valid conditions.
 */
function noSuchDependency(text: string): (error: unknown) => never {
  const [, name, condition] = /^(.+):([^:]*)$/s.exec(text) ?? [];
  return (error) => {
    if (condition === undefined || toMusterError(error).code !== 'NOT_FOUND') throw error;
    throw new MusterError('NOT_FOUND', `the dependency ${text.slice(0, 64)} does not exist`, {
      details: `if you meant ${name?.slice(0, 64)}: the condition must be ok, any or failed, not ${condition.slice(0, 40)}`,
      suggestion: `use --after ${name?.slice(0, 64)}:ok`,
      cause: error,
    });
  };
}

function notEnded({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', `the task is ${state}`, {
    details: 'only tasks that have ended can be deleted',
    suggestion: `cancel the task first with \`muster tasks cancel ${id}\``,
  });
}

/** Builds a task filter from query parameters. Throws INVALID_ARGUMENT. */
export function taskFilterOf(query: {
  readonly state?: string;
  readonly node?: string;
  readonly owner?: string;
  readonly name?: string;
  readonly group?: string;
}): TaskFilter {
  const { state, node, owner, name, group } = query;
  return {
    ...(state !== undefined && { states: statesOf(state) }),
    ...(node !== undefined && { nodeId: node }),
    ...(owner !== undefined && { owner }),
    ...(name !== undefined && { name }),
    ...(group !== undefined && { group: group === 'none' ? null : group.toLowerCase() }),
  };
}

function statesOf(text: string): TaskState[] {
  const isState = (word: string): word is TaskState => Object.hasOwn(taskTransitions, word);
  return text.split(',').map((word) => {
    if (isState(word)) return word;
    throw new MusterError('INVALID_ARGUMENT', 'the field state is not valid', {
      details: `${JSON.stringify(word.slice(0, 40))} is not one of: ${taskStates.join(', ')}`,
    });
  });
}

function timeOf(text: string): number {
  const at = Date.parse(text);
  if (!Number.isNaN(at)) return at;
  throw new MusterError('INVALID_ARGUMENT', 'the field since is not valid', {
    details: `${JSON.stringify(text)} is not a valid time`,
    suggestion: 'use ISO 8601, such as 2026-01-31T12:00:00Z',
  });
}

/**
 * Idempotent submission: repeating a request with the same key queues its tasks only once. Task ids
 * are derived from the owner and the key, so no separate record of keys is needed.
 */
class SubmitOnce {
  readonly #queue: Queue;
  readonly #store: Store;
  /**
   * Submissions in flight. A concurrent duplicate waits for the first one and returns its tasks.
   */
  readonly #inFlight = new Map<string, Promise<readonly TaskRecord[]>>();

  constructor({ queue, store }: { readonly queue: Queue; readonly store: Store }) {
    this.#queue = queue;
    this.#store = store;
  }

  /**
   * Like `Queue.submit`. Rejects with CONFLICT if the key was already used for different tasks.
   * @param options `since` is when the owner got its name, to distinguish it from earlier holders.
   */
  async submit(
    owner: string,
    key: string,
    specs: readonly TaskSpec[],
    { since, request }: { readonly since: number; readonly request: RequestContext | undefined },
  ): Promise<readonly TaskRecord[]> {
    const hash = createHash('sha256')
      .update(JSON.stringify([owner, key, since]))
      .digest();
    // Derive one more id than there are specs. If a task with that id exists, the key was used
    // before for a larger submission.
    const ids = derivedTaskIds(hash, specs.length + 1);
    const [first = ''] = ids;
    for (;;) {
      const other = this.#inFlight.get(first);
      if (other === undefined) break;
      await other.catch(() => undefined);
    }
    const submitted = this.#submit(owner, ids, specs, request);
    this.#inFlight.set(first, submitted);
    return await submitted.finally(() => this.#inFlight.delete(first));
  }

  async #submit(
    owner: string,
    idsAndNext: readonly string[],
    specs: readonly TaskSpec[],
    request: RequestContext | undefined,
  ) {
    const ids = idsAndNext.slice(0, -1);
    const found = await this.#store.tasksOf(idsAndNext);
    if (found.length === 0) return await this.#queue.submit(owner, specs, { ids, request });
    const tasks = new Map(found.map((task) => [task.id, task]));
    const known = ids.map((id) => tasks.get(id)).filter((task) => task !== undefined);
    const isSame = isDeepStrictEqual(
      known.map((task) => task.spec),
      resolveDependencyNames(specs, ids),
    );
    if (isSame && known.length === found.length) return known;
    throw new MusterError('CONFLICT', 'this idempotency key was used for other tasks', {
      details: `the earlier submission includes the task ${found[0]?.id ?? ''}`,
      suggestion:
        'use a new key for each submission, and reuse a key only to repeat the same request',
    });
  }
}

function failedRuleCount({
  rules,
}: {
  readonly rules: readonly { readonly pass: boolean }[];
}): number {
  return rules.filter(({ pass }) => !pass).length;
}
