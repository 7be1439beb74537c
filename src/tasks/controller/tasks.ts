import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Call } from '../../accounts/controller/audit.ts';
import { type Identities, roleOfAnyOwner } from '../../accounts/controller/identities.ts';
import type { Keys } from '../../accounts/controller/keys.ts';
import type { Users } from '../../accounts/controller/users.ts';
import { type Creator, hasRole } from '../../accounts/model/roles.ts';
import type { Enrolment } from '../../cluster/enrolment/controller/enrolment.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { derivedTaskIds, isGroupId } from '../../lib/ids.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Events } from '../../observability/events/controller.ts';
import { taskEvent } from '../../observability/events/model/event-log.ts';
import {
  type KnownCaller,
  makerOf,
  requireRole,
  requireStill,
  userOf,
} from '../../platform/http/api/caller.ts';
import { type Operations, sliceOf } from '../../platform/http/api/endpoint.ts';
import { refuseTooMany } from '../../platform/store/controller/collection.ts';
import type { Paged, Store, TaskFilter, TaskPage } from '../../platform/store/ports.ts';
import { noSuchSecret, type Secrets } from '../../services/secrets/controller.ts';
import type { Volumes } from '../../services/volumes/controller.ts';
import { type tasks as endpoints, type TaskView, waitMsMax } from '../api/tasks.ts';
import type { Groups } from '../arrays/controller/arrays.ts';
import { checkSpec } from '../model/check-spec.ts';
import type { TaskRecord } from '../model/records.ts';
import { linked } from '../model/scheduler/dependencies.ts';
import { type FileRef, type IsolationName, isolationLevels, type TaskSpec } from '../model/spec.ts';
import {
  activeStates,
  endedStates,
  isTerminal,
  type TaskState,
  taskStates,
  taskTransitions,
} from '../model/states.ts';
import { findTask } from './find-task.ts';
import type { Notices } from './notifications.ts';
import type { Queue } from './queue.ts';
import { filesOf, type Retention } from './retention.ts';
import { type Starters, type servicesUse, specUsers } from './spec-references.ts';
import { type NodeNames, taskDetailView, taskView, withoutSecrets } from './task-views.ts';
import type { Uploads } from './uploads.ts';

type FileSizes = Map<string, number | undefined>;
/** Whose something is. */
type Owned = Pick<TaskRecord, 'owner' | 'createdAt'>;

/** What the operations on tasks are made of. */
export interface TaskOperationsDeps extends Starters {
  readonly queue: Queue;
  readonly enrolment: Pick<Enrolment, 'node' | 'listNodes'>;
  readonly keys: Pick<Keys, 'byId'>;
  readonly identities: Pick<Identities, 'roleOfOwner' | 'isSamePerson'>;
  readonly users: Pick<Users, 'find'>;
  readonly store: Store;
  readonly uploads: Pick<Uploads, 'stat' | 'submitted'>;
  readonly clock: Clock;
  readonly events: Events;
  readonly retention: Retention;
  readonly secrets: Pick<Secrets, 'find'>;
  readonly volumes: Pick<Volumes, 'find' | 'all'>;
  readonly groups: Pick<Groups, 'all' | 'find' | 'unfinished'>;
  readonly notices: Pick<Notices, 'refuseUnknown'>;
}

/** What people do with tasks. */
export class TaskOperations {
  readonly #deps: TaskOperationsDeps;
  readonly #once: SubmitOnce;

  constructor(deps: TaskOperationsDeps) {
    this.#deps = deps;
    this.#once = new SubmitOnce(deps);
  }

  /** @param key repeated submissions with the same key are one: see `SubmitOnce` */
  async submit(caller: KnownCaller, spec: TaskSpec, key?: string): Promise<TaskView> {
    await this.check(spec);
    const [task] = await this.#submit(caller, [spec], key);
    if (task === undefined) throw new Error('the queue answered a submission with no task');
    return this.view(task);
  }

  /** All or none. Returns their ids in the order of the specs. */
  async submitBatch(
    caller: KnownCaller,
    specs: readonly TaskSpec[],
    key?: string,
  ): Promise<readonly string[]> {
    const sizes: FileSizes = new Map();
    for (const [index, spec] of specs.entries()) await this.check(spec, `tasks/${index}/`, sizes);
    const tasks = await this.#submit(caller, specs, key);
    return tasks.map((task) => task.id);
  }

  /** @param holder whose they are to be, when they are not the caller's */
  async #submit(
    caller: KnownCaller,
    wanted: readonly TaskSpec[],
    key: string | undefined,
    holder?: Owned,
  ) {
    const specs = await this.withWholeIds(caller, wanted);
    requireStill(caller);
    for (const spec of specs) this.refuseForeign(caller, spec, holder);
    const { actor } = caller.principal;
    const { owner, createdAt: since } = holder ?? {
      owner: actor,
      createdAt: this.#madeAt(makerOf(caller)),
    };
    const tasks = await (key === undefined
      ? this.#deps.queue.submit(owner, specs)
      : this.#once.submit(owner, key, specs, since));
    const files = specs.flatMap(({ inputs = [] }) => inputs.map(({ sha256 }) => sha256));
    this.#deps.uploads.submitted(actor, new Set(files));
    const guarded = tasks.filter(
      ({ spec, state }) => (spec.secrets ?? spec.links) && !isTerminal(state),
    );
    if (guarded.length > 0) await this.#refuseGone(caller, guarded, holder);
    return tasks;
  }

  /** Whatever they run after is there: one of them, or what was submitted before. Rejects with NOT_FOUND. */
  async withWholeIds(
    caller: KnownCaller,
    specs: readonly TaskSpec[],
  ): Promise<readonly TaskSpec[]> {
    if (specs.every(({ after }) => after === undefined)) return specs;
    const names = new Set(specs.map(({ name }) => name));
    const ids = new Map<string, string>();
    for (const text of new Set(specs.flatMap(({ after = {} }) => Object.keys(after)))) {
      if (names.has(text)) continue;
      const group = isGroupId(text) ? this.#deps.groups.find(text.toLowerCase()) : undefined;
      const found = async () => {
        const task = await this.find(text, caller).catch(noSuchBefore(text));
        // Who names a task of many means all of them.
        const isOfMany = task.group?.index !== undefined && task.spec.name === text;
        return isOfMany ? task.group.id : task.id;
      };
      ids.set(text, group?.id ?? (await found()));
    }
    if (ids.size === 0) return specs;
    return specs.map((spec) => {
      const after = Object.entries(spec.after ?? {});
      if (after.length === 0) return spec;
      const whole = after.map(([text, wanted]) => [ids.get(text) ?? text, wanted] as const);
      return { ...spec, after: Object.fromEntries(whole) };
    });
  }

  /**
   * Secrets may have been removed while the tasks were stored. They must not wait for what somebody else
   * keeps under the same name later.
   */
  async #refuseGone(
    caller: KnownCaller,
    active: readonly TaskRecord[],
    holder: Owned | undefined,
  ): Promise<void> {
    try {
      for (const { spec } of active) this.refuseForeign(caller, spec, holder);
    } catch (error) {
      const why = 'a secret or a linked service changed while the task was being submitted';
      for (const { id } of active) await this.#deps.queue.cancel(id, why).catch(() => undefined);
      throw error;
    }
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: async (wanted) => {
      const { since, after, sort: order = 'newest' } = wanted;
      const filter = {
        ...taskFilterOf(wanted),
        ...(since !== undefined && { createdSince: timeOf(since) }),
      };
      const behind = after === undefined ? {} : { after };
      return await this.read(filter, { ...sliceOf(wanted), order, ...behind });
    },
    show: async ({ id }, { caller }) => await this.#detail(caller, await this.find(id, caller)),
    plan: (wanted, { caller }) => {
      // Nobody changes it here.
      const spec = wanted as TaskSpec;
      const fault = checkSpec(spec);
      if (fault !== undefined) throw fault;
      this.#deps.queue.refuseImpossible(spec);
      const { queue, clock } = this.#deps;
      return queue.dispatcher.plan(clock.wallNow(), spec, caller.principal.actor);
    },
    explain: async ({ id }, { caller }) => {
      const task = await this.find(id, caller);
      const { summary, nodes } = await this.#deps.queue.explain(task.id);
      const ending = this.#ending(task);
      return {
        task_id: task.id,
        state: task.state,
        summary: ending === null ? summary : `the task is ${task.state}, ${ending}`,
        nodes,
      };
    },
    /** Resolves when the task is terminal, the time is over, or the caller is gone. */
    wait: async ({ id, timeout_ms: timeoutMs = waitMsMax }, { caller, life }) => {
      const task = await this.find(id, caller);
      await this.#ended(task.id, timeoutMs, life());
      return await this.#detail(caller, await this.find(task.id));
    },
    cancel: async ({ id, signal }, { caller }) => {
      const task = await this.findToHandle(caller, id, activeStates);
      const reason = `cancelled by ${caller.principal.actor}`;
      return await this.#detail(caller, await this.#deps.queue.cancel(task.id, reason, signal));
    },
    remove: async ({ id }, { caller, commit }) => {
      const { store, events, retention, clock, queue } = this.#deps;
      const task = await this.findToHandle(caller, id, endedStates);
      if (!isTerminal(task.state)) throw notEnded(task);
      const attempts = await queue.attempts(task);
      const saying = commit.saying({ subject: task.id });
      await saying.commit(store, [{ kind: 'task.delete', id: task.id }]);
      const cause = `deleted by ${caller.principal.actor}`;
      const node = this.#nodeName(task.nodeId ?? '');
      events.record([{ ...taskEvent(task, node, clock.wallNow()), what: 'deleted', cause }]);
      retention.release(filesOf(task));
      for (const { attempt, nodeId } of attempts) {
        const data = { task_id: task.id, attempt };
        queue.links.tellInTime(nodeId, { message_type: 'attempt_deleted', data });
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

  async #ended(id: string, timeoutMs: number, life: AbortSignal): Promise<void> {
    const { queue, clock } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stopWatching = queue.watch(id, ({ state }) => {
      if (isTerminal(state)) resolve();
    });
    const stopTimer = clock.after(Math.min(timeoutMs, waitMsMax), resolve);
    life.addEventListener('abort', () => resolve(), { once: true });
    try {
      // It may have ended between the look-up and the watch.
      const now = await queue.task(id);
      if (now !== undefined && !isTerminal(now.state) && !life.aborted) await promise;
    } finally {
      stopWatching();
      stopTimer();
    }
  }

  /**
   * A new task with the same spec, and of the same owner: what somebody else has it run must not get at the
   * caches and regions of the caller. @param key as for `submit`
   */
  async retry(caller: KnownCaller, id: string, key?: string): Promise<TaskView> {
    const task = await this.findToHandle(caller, id);
    const { spec, id: wholeId } = task;
    if (spec.stdin === 'stream') {
      throw new MusterError('CONFLICT', 'a task that read a streamed stdin cannot be repeated', {
        details: `what was sent to ${wholeId} is not kept after its end`,
        suggestion: 'submit it again and send its input again',
      });
    }
    if (this.isOwner(caller, task)) return await this.submit(caller, spec, key);
    await this.check(spec);
    const [again = task] = await this.#submit(caller, [spec], key, task);
    return this.view(again);
  }

  view(task: TaskRecord): TaskView {
    return taskView(task, this.#nodeName);
  }

  /** See `findTask`. */
  async find(
    text: string,
    caller?: KnownCaller,
    wanted?: readonly TaskState[],
  ): Promise<TaskRecord> {
    return await findTask(this.#deps, text, caller, wanted);
  }

  /** Also rejects with PERMISSION_DENIED: a submitter handles their own tasks alone. */
  async findToHandle(
    caller: KnownCaller,
    text: string,
    wanted?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, wanted);
    if (!this.isOwner(caller, task)) requireRole(caller, 'operator');
    return task;
  }

  /**
   * Rejects when a spec is not sound, or names a file that is not here.
   * @param sizes what is known of uploaded files, shared by the tasks of one batch
   */
  async check(spec: TaskSpec, where = '', sizes: FileSizes = new Map()): Promise<void> {
    const fault = checkSpec(spec, where);
    if (fault !== undefined) throw fault;
    this.#deps.notices.refuseUnknown(spec);
    for (const input of spec.inputs ?? []) await this.#checkInput(input, where, sizes);
  }

  /**
   * Throws when it uses what only others may: who runs a program can have it tell what it was given.
   * @param holder whose program it is, when it may be somebody else's than the caller's
   * @param has what that has anyway: nobody is given it, whatever else is changed
   */
  refuseForeign(
    caller: KnownCaller,
    { secrets = {}, volumes = {}, links = {}, lifetime, isolation }: TaskSpec,
    holder?: Owned,
    has: (kind: keyof typeof servicesUse, name: string) => boolean = () => false,
  ): void {
    refuseBelowSandbox(caller, isolation);
    const { queue, identities } = this.#deps;
    const isHolders = (thing: Owned) =>
      holder !== undefined && identities.isSamePerson(holder.owner, thing.owner);
    for (const name of Object.keys(secrets)) {
      const secret = this.#deps.secrets.find(name);
      if (secret === undefined) throw noSuchSecret(name);
      if (!this.isOwner(caller, secret)) requireRole(caller, 'operator');
      if (holder && !isHolders(secret) && !has('secrets', name))
        this.refuseGift(caller, holder, 'what is to have it', `leave out the secret ${name}`);
    }
    for (const name of Object.keys(volumes)) {
      // Who waits for a volume that is not there yet will have it.
      const users = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name);
      const first = this.#deps.volumes.find(name) ?? [...users.take(1)][0];
      if (first === undefined) {
        const { owner } = holder ?? { owner: caller.principal.actor };
        refuseTooMany('volumes', this.#deps.volumes.all, owner, limits.volumesMax);
      }
      if (first && !this.isOwner(caller, first)) requireRole(caller, 'operator');
      // What a service keeps is there for whoever mounts it next.
      if (first && lifetime === 'service' && !isHolders(first) && !has('volumes', name))
        this.refuseGift(caller, first, `the volume ${name}`, 'take another name');
    }
    this.checkLinks(caller, { links });
    for (const name of Object.keys(links)) {
      const target = this.#linkTarget(name);
      if (!holder || !target || isHolders(target) || has('links', name)) continue;
      if (this.#mayShareWith(caller, holder)) continue;
      throw new MusterError('CONFLICT', `${holder.owner} may not link to the service ${name}`, {
        details: `the service belongs to ${target.owner}`,
        suggestion: 'remove the link, or run this work under your own account',
      });
    }
  }

  /** Throws PERMISSION_DENIED unless the caller owns every linked service or is an operator. */
  checkLinks(caller: KnownCaller, { links = {} }: Pick<TaskSpec, 'links'>): void {
    if (hasRole(caller.principal.role, 'operator')) return;
    for (const name of Object.keys(links)) {
      const target = this.#linkTarget(name);
      if (target === undefined || this.isOwner(caller, target)) continue;
      throw new MusterError('PERMISSION_DENIED', `you may not link to the service ${name}`, {
        details: `the name belongs to ${target.owner}; a link requires the same owner or the operator role`,
        suggestion: 'link to a service of your own, or ask an operator to run this work',
      });
    }
  }

  /**
   * Links are resolved by name, so a new service would receive the connections of all existing links
   * to its name. Throws CONFLICT if such a link belongs to another user, unless both are operators.
   */
  checkLinksToNewService(caller: KnownCaller, name: string): void {
    const { actor, role } = caller.principal;
    for (const user of this.#linkUsers(name)) {
      if (this.isOwner(caller, user)) continue;
      // An equal name that fails `isOwner` belongs to a removed account or key.
      if (user.owner !== actor && this.#deps.identities.isSamePerson(actor, user.owner)) continue;
      if (hasRole(role, 'operator') && this.#mayShareWith(caller, user)) continue;
      throw new MusterError('CONFLICT', `the service name ${name} is reserved by a link`, {
        details: `${user.id}, which belongs to ${user.owner}, links to ${name}`,
        suggestion: `choose another name, or have ${user.id} or its link removed first`,
      });
    }
  }

  /** The service of that name. If there is none, work that already links to the name reserves it. */
  #linkTarget(name: string): Owned | undefined {
    const service = this.#deps.services.all.find((each) => each.name === name);
    return service ?? [...this.#linkUsers(name).take(1)][0];
  }

  #linkUsers(name: string) {
    return specUsers({ ...this.#deps, tasks: this.#deps.queue.dispatcher }, 'links', name);
  }

  /**
   * Names are free to all, and may have been taken in advance. Throws CONFLICT when the caller is about to
   * put something where somebody gets at it who may not handle the work of others.
   */
  refuseGift(caller: KnownCaller, thing: Owned, what: string, suggestion: string): void {
    const { owner } = thing;
    if (this.#mayShareWith(caller, thing)) return;
    throw new MusterError(
      'CONFLICT',
      `${what} is of ${owner}, who would get at what you put there`,
      {
        suggestion,
      },
    );
  }

  /** Whether the owner of `thing` is the caller, is an operator, or no longer exists. */
  #mayShareWith(caller: KnownCaller, thing: Owned): boolean {
    const { identities, enrolment } = this.#deps;
    if (this.isOwner(caller, thing)) return true;
    if (identities.isSamePerson(caller.principal.actor, thing.owner)) return true;
    const members = enrolment.listNodes().filter(({ state }) => state === 'active');
    const role = roleOfAnyOwner(thing.owner, identities, members);
    return role === null || hasRole(role, 'operator');
  }

  async #checkInput(input: FileRef, where: string, sizes: FileSizes): Promise<void> {
    const { path, sha256, size_bytes } = input;
    if (!sizes.has(sha256)) sizes.set(sha256, await this.#deps.uploads.stat(sha256));
    const sizeBytes = sizes.get(sha256);
    if (sizeBytes === size_bytes) return;
    throw new MusterError('INVALID_ARGUMENT', 'an input file of the task is not here', {
      details:
        sizeBytes === undefined
          ? `${where}inputs ${JSON.stringify(path)}: nothing with the hash ${sha256} was uploaded`
          : `${where}inputs ${JSON.stringify(path)}: it has ${sizeBytes} bytes, the task says ${size_bytes}`,
      suggestion: 'upload it first with PUT /api/v1/blobs/{sha256}',
    });
  }

  async #detail(caller: KnownCaller, task: TaskRecord): Promise<TaskView> {
    const attempts = await this.#deps.queue.attempts(task);
    const found = taskDetailView(task, attempts, this.#nodeName);
    const view = { ...found, reason: this.#ending(task) ?? found.reason };
    const isOwn = this.isOwner(caller, task);
    const seesAll = isOwn || hasRole(caller.principal.role, 'admin');
    return { ...(seesAll ? view : withoutSecrets(view)), is_own: isOwn };
  }

  /**
   * By the same key or session, or by whatever means of the same account. Names are given anew: what is
   * older than the caller's key, account or node was submitted by an earlier holder of the name.
   */
  isOwner(
    caller: KnownCaller,
    { owner, createdAt }: Pick<TaskRecord, 'owner' | 'createdAt'>,
  ): boolean {
    const user = userOf(caller);
    if (user !== null && owner === `user:${user}`) {
      return createdAt >= this.#madeAt({ kind: 'user', id: user });
    }
    return owner === caller.principal.actor && createdAt >= this.#madeAt(makerOf(caller));
  }

  /** Wall-clock ms; 0: it is of the machine, and was always there. */
  #madeAt(maker: Creator | null): number {
    const { keys, users, enrolment } = this.#deps;
    switch (maker?.kind) {
      case 'key':
        return keys.byId(maker.id)?.createdAt ?? 0;
      case 'user':
        return users.find(maker.id)?.createdAt ?? 0;
      case 'node': {
        // Another machine may have had its name of now before.
        const node = enrolment.node(maker.id);
        return node?.namedAt ?? node?.joinedAt ?? 0;
      }
      case undefined:
        return 0;
    }
  }

  /** Of a task that was cancelled and has not ended yet: by whom, and what keeps its node from ending it. */
  #ending({ state, cancelReason, nodeId }: TaskRecord): string | null {
    if (cancelReason === null || isTerminal(state)) return null;
    const node = this.#deps.queue.nodes().find(({ id }) => id === nodeId);
    const isAway = node !== undefined && node.state !== 'online';
    return `to be ended (${cancelReason})${isAway ? `, but ${node.name} is away: ${node.cause}` : ''}`;
  }

  /** Also of nodes that were removed. */
  readonly #nodeName: NodeNames = (id) => this.#deps.enrolment.node(id)?.name ?? null;

  #nodeId(nameOrId: string): string {
    const nodes = this.#deps.enrolment.listNodes();
    const named = nodes.find(({ name, state }) => name === nameOrId && state === 'active');
    return named?.id ?? nameOrId;
  }
}

/** `build:web` may be a name; where it is none, a condition was meant. */
/**
 * There a task is a process of the machine like others: that is for people whom the cluster trusts. Throws
 * PERMISSION_DENIED.
 */
function refuseBelowSandbox({ principal }: KnownCaller, isolation: IsolationName | undefined) {
  if (isolation === undefined || isolationLevels[isolation] >= isolationLevels.sandbox) return;
  if (hasRole(principal.role, 'operator')) return;
  throw new MusterError(
    'PERMISSION_DENIED',
    `only operators run tasks with isolation ${isolation}`,
    {
      details: `${principal.actor} has the role ${principal.role}; there a task has the network of its machine`,
      suggestion:
        'say --isolation sandbox, or ask an admin: muster users role, muster nodes local-role',
    },
  );
}

function noSuchBefore(text: string): (error: unknown) => never {
  const [, name, wanted] = /^(.+):([^:]*)$/s.exec(text) ?? [];
  return (error) => {
    if (wanted === undefined || toMusterError(error).code !== 'NOT_FOUND') throw error;
    throw new MusterError('NOT_FOUND', `there is no task ${text.slice(0, 64)} to run after`, {
      details: `if ${name?.slice(0, 64)} is meant: its end can be ok, any or failed, not ${wanted.slice(0, 40)}`,
      suggestion: `write --after ${name?.slice(0, 64)}:ok`,
      cause: error,
    });
  };
}

function notEnded({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', `the task is ${state}`, {
    details: 'only tasks that have ended can be deleted',
    suggestion: `end it first: muster tasks cancel ${id}`,
  });
}

/** The filter that the fields of a query say. Throws INVALID_ARGUMENT. */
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
      details: `${JSON.stringify(word.slice(0, 40))} is none of: ${taskStates.join(', ')}`,
    });
  });
}

function timeOf(text: string): number {
  const at = Date.parse(text);
  if (!Number.isNaN(at)) return at;
  throw new MusterError('INVALID_ARGUMENT', 'the field since is not valid', {
    details: `${JSON.stringify(text)} is no time`,
    suggestion: 'write it like 2026-01-31T12:00:00Z',
  });
}

/**
 * Submissions under a key of the client's choice: however often one is repeated, its tasks are queued
 * once. The ids of the tasks follow from owner and key, so that nothing has to be kept but the tasks.
 */
class SubmitOnce {
  readonly #queue: Queue;
  readonly #store: Store;
  /** Submissions under way: of two that cross, the second finds the tasks of the first. */
  readonly #underWay = new Map<string, Promise<readonly TaskRecord[]>>();

  constructor({ queue, store }: { readonly queue: Queue; readonly store: Store }) {
    this.#queue = queue;
    this.#store = store;
  }

  /**
   * As `Queue.submit`. Rejects with CONFLICT when the key stands for other tasks.
   * @param since tells the owner from earlier holders of the name
   */
  async submit(
    owner: string,
    key: string,
    specs: readonly TaskSpec[],
    since: number,
  ): Promise<readonly TaskRecord[]> {
    const hash = createHash('sha256')
      .update(JSON.stringify([owner, key, since]))
      .digest();
    // One more: were there others, too?
    const ids = derivedTaskIds(hash, specs.length + 1);
    const [first = ''] = ids;
    for (;;) {
      const other = this.#underWay.get(first);
      if (other === undefined) break;
      await other.catch(() => undefined);
    }
    const submitted = this.#submit(owner, ids, specs);
    this.#underWay.set(first, submitted);
    return await submitted.finally(() => this.#underWay.delete(first));
  }

  async #submit(owner: string, idsAndNext: readonly string[], specs: readonly TaskSpec[]) {
    const ids = idsAndNext.slice(0, -1);
    const found = await this.#store.tasksOf(idsAndNext);
    if (found.length === 0) return await this.#queue.submit(owner, specs, ids);
    const tasks = new Map(found.map((task) => [task.id, task]));
    const known = ids.map((id) => tasks.get(id)).filter((task) => task !== undefined);
    const isSame = isDeepStrictEqual(
      known.map((task) => task.spec),
      linked(specs, ids),
    );
    if (isSame && known.length === found.length) return known;
    throw new MusterError('CONFLICT', 'this idempotency key was used for other tasks', {
      details: `one of them is ${found[0]?.id ?? ''}`,
      suggestion: 'use a new key for every submission, and the same only to repeat it unchanged',
    });
  }
}
