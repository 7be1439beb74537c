/** Read-only queries of the dispatcher's tasks and nodes, and explanations of its placement decisions. */

import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import {
  type ActiveTask,
  type AttemptRef,
  type Contender,
  noFailures,
  noShortages,
  type OwnerOf,
  queueKey,
} from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import type { Experience } from './experience.ts';
import { chooseDistinct } from './gang.ts';
import type { NodeSet } from './node-set.ts';
import { type ObstacleSources, Obstacles, reachedLimitOf } from './obstacles.ts';
import type { Outbox } from './outbox.ts';
import type { Candidate } from './placement/candidate.ts';
import { type Demand, demandOf, levelsOf, placementRole, priorityOf } from './placement/demand.ts';
import type { ElasticCapacity } from './placement/elastic-capacity.ts';
import type { Explanation, Refusal } from './placement/explanation.ts';
import { fitsWithout } from './placement/fits-without.ts';
import { gapWithoutConsent, type UnisolatedNode } from './placement/isolation-gap.ts';
import { networkDemandOf } from './placement/node-policy.ts';
import { couldEverFit, explain, nodesFor, place } from './placement/place.ts';
import { remedyFor } from './placement/remedy.ts';
import { unlockedWriterWarning, unservedShareWarning } from './placement/remote-mounts.ts';
import { permanentPolicyRefusal, policyRefusal } from './placement/rules.ts';
import type { Estimate } from './placement/run-history.ts';
import { isTrustedFor } from './placement/trust.ts';
import type { VolumeLocations } from './placement/volume-locations.ts';
import { mayPreempt } from './preemption.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { excessOf, isEmpty } from './vacancies.ts';
import { explainPreemption, whyWaiting } from './wait-reason.ts';

/** The dispatcher's live state, which the view never changes. */
interface DispatcherState extends ObstacleSources {
  readonly tasks: ActiveTasks;
  readonly nodeSet: NodeSet;
  readonly experience: Experience;
  readonly volumes: Pick<VolumeLocations, 'nodeOf'>;
  readonly outbox: Pick<Outbox, 'undrained'>;
  readonly ownerOf: OwnerOf;
  elasticCapacity(): ElasticCapacity;
}

/** The queued tasks of one kind. */
export interface WaitingDemand {
  readonly demand: Demand;
  readonly count: number;
  /** Whether the tasks would not use the node even if it were free. */
  avoids(this: void, node: { readonly id: string }): boolean;
}

/** A live view of all unfinished tasks and all nodes. It includes changes that are not stored yet. */
export class DispatcherView {
  readonly #state: DispatcherState;

  constructor(state: DispatcherState) {
    this.#state = state;
  }

  get activeCount(): number {
    return this.#state.tasks.size;
  }

  /** Number of queue slots in use. */
  get usedSlots(): number {
    return this.#state.tasks.usedSlots;
  }

  slotsUsedBy(owner: string): number {
    return this.#state.tasks.slotsUsedBy(owner);
  }

  /** The live record of an unfinished task. */
  task(taskId: string): Readonly<TaskRecord> | undefined {
    return this.#state.tasks.get(taskId)?.record;
  }

  activeTask(taskId: string): Readonly<ActiveTask> | undefined {
    return this.#state.tasks.get(taskId);
  }

  /** The ids of the nodes that a task with `verify` must not use again. */
  votersOf(taskId: string): readonly string[] {
    return this.#state.tasks.get(taskId)?.demand.voters ?? [];
  }

  activeTasks(): Iterable<Readonly<TaskRecord>> {
    return this.#state.tasks.values().map((task) => task.record);
  }

  /** Returns the tasks that depend on a task or job array that has not ended. */
  dependentsOf(id: string): Iterable<Readonly<TaskRecord>> {
    return this.#state.tasks
      .dependentsOf(id)
      .values()
      .map((task) => task.record);
  }

  /** Counts the queued tasks of each kind that another node would help, oldest kind first. */
  waitingDemands(wallMs: number): readonly WaitingDemand[] {
    const kinds = new Map<string, { readonly first: ActiveTask; count: number }>();
    for (const task of this.#state.tasks.values()) {
      const { record, demandKey: key, awaitsLookup } = task;
      if (record.state !== 'queued' || awaitsLookup || task.gate) continue;
      if (reachedLimitOf(this.#state, task) !== null) continue;
      const kind = kinds.get(key) ?? { first: task, count: 0 };
      kind.count += 1;
      kinds.set(key, kind);
    }
    const obstacles = new Obstacles(this.#state, wallMs);
    return [...kinds.values()]
      .filter(({ first }) => !obstacles.isHeldBack(first))
      .map(({ first, count }) => ({
        demand: first.demand,
        count,
        avoids: ({ id }) => {
          const node = this.#state.nodeSet.get(id);
          return node !== undefined && obstacles.avoids(first, node);
        },
      }));
  }

  /** Returns the speed of one of the node's CPUs before run times correct it, if it has reported one. */
  speedOf(nodeId: string): number | undefined {
    return this.node(nodeId)?.speed ? this.#state.nodeSet.speeds.reported.get(nodeId) : undefined;
  }

  /** Returns the unfinished tasks of a group. */
  tasksInGroup(groupId: string | undefined): readonly Readonly<ActiveTask>[] {
    return [...this.#state.tasks.tasksInGroup(groupId)];
  }

  /** Whether the task is assigned, but waits on its node for an earlier task of its bundle. */
  waitsInBundle({ id, nodeId }: Pick<TaskRecord, 'id' | 'nodeId'>): boolean {
    return this.node(nodeId)?.allocation.waiting.has(id) ?? false;
  }

  /** How many tasks a job array currently needs for one slot. See bundles.ts. */
  bundleSizeOf(arrayId: string): number {
    return this.#state.bundles.sizeOf(arrayId);
  }

  /** Returns the tasks that have ended and that the next `drain` will store. */
  justEnded(): readonly TaskRecord[] {
    return [...this.#state.outbox.undrained].flatMap(({ record }) =>
      isTerminal(record.state) ? record : [],
    );
  }

  nodes(): Iterable<Readonly<SchedulerNode>> {
    return this.#state.nodeSet.values();
  }

  node(nodeId: string | null | undefined): Readonly<SchedulerNode> | undefined {
    return this.#state.nodeSet.get(nodeId);
  }

  nodeOfVolume(name: string): string | undefined {
    return this.#state.volumes.nodeOf(name);
  }

  accountOf(owner: string): string {
    return this.#state.ownerOf(owner).account;
  }

  /** Returns what placement would check for a task with this spec and owner, including the policies. */
  demandFor(spec: TaskSpec, owner: string): Demand {
    const known = this.#state.ownerOf(owner);
    const policy = this.#state.tasks.policy?.forTask(spec, owner, placementRole(spec, known.role));
    return demandOf(spec, null, known, policy);
  }

  /** Explains why a placed task would not have got its node with this timeout, or returns null. */
  extensionRefusal(id: string, timeoutMs: number): string | null {
    const task = this.#state.tasks.get(id);
    const node = task?.isPlaced ? this.#state.nodeSet.get(task.record.nodeId) : undefined;
    if (task === undefined || node === undefined) return null;
    const { spec, owner } = task.record;
    const demand = this.demandFor({ ...spec, timeout_ms: timeoutMs }, owner);
    // A rule about load may fail with either timeout, because of the task itself.
    const refusal = policyRefusal(node, demand);
    if (refusal !== null && refusal !== policyRefusal(node, task.demand)) return refusal;
    const waiting = this.#state.reservation.taskFor(node);
    if (
      waiting &&
      waiting.account !== task.account &&
      waiting.order < task.order &&
      waiting.priority >= task.priority
    )
      return `it has overtaken a task for which ${node.name} is reserved`;
    return permanentPolicyRefusal(node, demand);
  }

  /** The attempts that the node must kill, because it has lost trust. */
  evictedAttempts(nodeId: string): readonly AttemptRef[] {
    const ids = [...(this.node(nodeId)?.allocation.tasks.keys() ?? [])];
    return ids
      .flatMap((id) => this.#state.tasks.get(id) ?? [])
      .filter(({ isEvicted }) => isEvicted)
      .map(({ ref }) => ref);
  }

  /** The rights with which an active task is placed, or was assigned. They do not follow its owner's. */
  rightsOf(taskId: string): { readonly isAdmin: boolean; readonly hasHostNetwork: boolean } {
    const { demand, record } = this.#state.tasks.get(taskId) ?? {};
    return {
      isAdmin: demand?.role === 'admin' || record?.assignedRole === 'admin',
      hasHostNetwork: demand?.hasHostNetwork ?? false,
    };
  }

  /**
   * The nodes on which the task may get less isolation only because its owner is an admin.
   * @param isKnown Excludes a node before the more expensive test of whether the task fits it.
   */
  unisolatedNodes(
    spec: TaskSpec,
    owner: string,
    isKnown: (node: UnisolatedNode) => boolean,
  ): readonly UnisolatedNode[] {
    const role = placementRole(spec, this.#state.ownerOf(owner).role);
    if (role !== 'admin') return [];
    const needs = { isolationLevels: levelsOf(spec, role), network: networkDemandOf(spec) };
    return [...this.nodes()].flatMap((node) => {
      const gap = gapWithoutConsent(node, needs);
      if (gap === null || isKnown({ name: node.name, gap })) return [];
      return couldEverFit([node], this.demandFor(spec, owner)) ? { name: node.name, gap } : [];
    });
  }

  /** See `unlockedWriterWarning`. */
  lockWarnings(spec: TaskSpec, owner: string): readonly string[] {
    if (spec.mounts === undefined) return [];
    const demand = this.demandFor(spec, owner);
    return [...this.nodes()].flatMap((node) => {
      const warning = unlockedWriterWarning(node, demand);
      return warning !== null && couldEverFit([node], demand) ? warning : [];
    });
  }

  /** Returns a warning if a share is the only reason why all tasks with this spec run on one node. */
  singleNodeWarning(spec: TaskSpec, owner: string): string | null {
    if (spec.mounts === undefined) return null;
    const demand = this.demandFor(spec, owner);
    const others = nodesFor(this.nodes(), { ...demand, mounts: [] });
    const [only, ...more] = nodesFor(others, demand);
    const excluded = others.find((node) => node !== only && node.online);
    if (only === undefined || more.length > 0 || excluded === undefined) return null;
    return unservedShareWarning(only, excluded, demand);
  }

  /** Estimates a task's run time and memory from similar tasks. Null if none has completed. */
  estimate(spec: TaskSpec, owner: string, nodeId: string | null): Estimate | null {
    return this.#state.experience.estimate(this.accountOf(owner), spec, nodeId);
  }

  /** Returns why the task alone exceeds a quota of its owner's account, or null. */
  exceededQuota(spec: TaskSpec, owner: string): string | null {
    return this.#state.shares.exceededBy(this.#state.ownerOf(owner).account, () => demandOf(spec));
  }

  /** Whether the task must wait until other tasks of its account have ended. */
  isHeldByQuota({ account, demand }: Readonly<ActiveTask>): boolean {
    return this.#state.shares.reachedLimitOf(account, demand) !== null;
  }

  /** What a successor with this spec would still lack once a running replica has stopped, if anything. */
  shortageAfter(replicaId: string, spec: TaskSpec): 'quota' | 'resources' | null {
    const replica = this.activeTask(replicaId);
    if (replica === undefined) return null;
    const { owner, nodeId, group } = replica.record;
    const demand = this.demandFor(spec, owner);
    const excess = excessOf(demand, replica.demand);
    if (this.#state.shares.exceedsQuota(replica.account, excess)) return 'quota';
    const willYield = ({ record }: Readonly<ActiveTask>) =>
      record.spec.preemptible ||
      (record.id !== replicaId &&
        record.group?.id === group?.id &&
        record.group?.generation === group?.generation);
    const hasRoom = (node: Readonly<SchedulerNode>) => {
      const needed = node.id === nodeId ? excess : demand;
      const tasks = [...node.allocation.tasks.keys()].flatMap((id) => this.activeTask(id) ?? []);
      return isEmpty(needed) || fitsWithout(node, tasks.filter(willYield), [needed]);
    };
    const nodes = this.nodesFor(spec, owner);
    return (nodes.length > 0 ? nodes.some(hasRoom) : isEmpty(excess)) ? null : 'resources';
  }

  /** Whether another writer of a share keeps a queued task off every node that could run it. */
  isHeldByWriter(taskId: string): boolean {
    const { demand } = this.#state.tasks.get(taskId) ?? {};
    if (demand === undefined) return false;
    const nodes = [...this.#state.nodeSet.values()];
    const isHeld = (node: Candidate) => node.shareWriters?.excludes(node, demand) === true;
    return nodes.some(isHeld) && nodesFor(nodes, demand).every(isHeld);
  }

  /**
   * Returns a source that keeps two tasks with this spec from running together on any of their nodes.
   * @param areApart Whether the tasks would run on different nodes.
   */
  singleWriterSource(spec: TaskSpec, owner: string, areApart: boolean): string | undefined {
    const demand = this.demandFor(spec, owner);
    const sources = this.nodesFor(spec, owner).map(
      (node) => node.shareWriters[areApart ? 'sharedSources' : 'exclusiveSources'](node, demand)[0],
    );
    return sources.includes(undefined) ? undefined : sources[0];
  }

  countRejectedByPolicy(): number {
    return this.#state.tasks
      .values()
      .reduce((sum, { demand }) => sum + (demand.policy?.rejection ? 1 : 0), 0);
  }

  get hasPolicy(): boolean {
    return this.#state.tasks.policy !== null;
  }

  /**
   * Explains why no node could ever run the spec. Returns null if one could, or if a node that has
   * not registered yet might.
   */
  explainUnsatisfiable(spec: TaskSpec, owner: string): Refusal | null {
    const demand = this.demandFor(spec, owner);
    if (couldEverFit(this.#state.nodeSet.values(), demand)) return null;
    const shapes = this.#state.elasticCapacity().shapes();
    if (couldEverFit(shapes, demand)) return null;
    const nodes = [...this.#state.nodeSet.values()];
    // For a node that has not registered yet, only its names, labels and trust are known. Assume
    // that it can run the task unless one of those rules it out.
    const mayYetFit = nodes.some(
      (node) =>
        !node.hasRegistered &&
        isTrustedFor(node, spec) &&
        !demand.policy?.permanentRefusal(node) &&
        demand.where?.missing(node, false) === undefined,
    );
    if (mayYetFit) return null;
    const candidates = [...nodes, ...shapes];
    return { ...explain(candidates, demand), remedy: remedyFor(candidates, demand) };
  }

  /** Counts the nodes that could run the spec, including those whose capabilities are still unknown. */
  countCandidates(spec: TaskSpec, owner: string): number {
    const enrolled = [...this.#state.nodeSet.values()].filter((node) => !node.removed);
    const known = enrolled.filter((node) => node.hasRegistered);
    return nodesFor(known, this.demandFor(spec, owner)).length + enrolled.length - known.length;
  }

  /** Returns the online nodes that could run the spec if they were empty. */
  nodesFor(spec: TaskSpec, owner: string): readonly Readonly<SchedulerNode>[] {
    const online = [...this.#state.nodeSet.values()].filter((node) => node.online && !node.removed);
    return nodesFor(online, this.demandFor(spec, owner));
  }

  /** Explains why a task waits or would wait. `task` has no id if it has not been submitted. */
  explain(
    wallMs: number,
    spec: TaskSpec,
    task: Partial<Pick<TaskRecord, 'id' | 'owner'>> = {},
  ): Explanation {
    const found = this.#explainNodes(wallMs, spec, task);
    const gate = this.#state.tasks.get(task.id)?.gate;
    if (gate) return { ...found, summary: gate };
    const isHeldByAccount = found.nodes.some(({ rules }) => rules[0]?.rule === 'account');
    if (isHeldByAccount || found.nodes.some(({ fits }) => fits)) return found;
    const notes = this.#state.elasticCapacity().describe(this.demandFor(spec, task.owner ?? ''));
    return { ...found, summary: [found.summary, ...notes].join('; ') };
  }

  #explainNodes(
    wallMs: number,
    spec: TaskSpec,
    task: Partial<Pick<TaskRecord, 'id' | 'owner'>>,
  ): Explanation {
    const active = this.#state.tasks.get(task.id);
    const demand = this.demandFor(spec, task.owner ?? '');
    const contender = active ?? unsubmitted(spec, demand);
    const obstacles = new Obstacles(this.#state, wallMs);
    const context = {
      nodes: [...this.#state.nodeSet.values()],
      obstacleOn: (node: SchedulerNode) => obstacles.on(contender, node),
      reachedLimit: reachedLimitOf(this.#state, contender),
      table: this.#state.experience.slownessFor(contender),
      earlierArrays: () => this.#arraysBefore(contender),
      taskOf: this.#state.taskOf,
      wallMs,
    };
    // An unfinished task is placed with the role that its owner had when it was created.
    const { policy, voters } = contender.demand;
    const found = whyWaiting(context, { ...demand, policy, voters });
    const { reason = null } = active?.record ?? {};
    if (active?.wasPreempted && reason !== null)
      return { ...found, summary: `${reason}; ${found.summary}` };
    const isWaiting = context.reachedLimit === null && !found.nodes.some(({ fits }) => fits);
    const mayUse = (node: SchedulerNode) => obstacles.despitePreemption(contender, node) === null;
    const plan =
      isWaiting && mayPreempt(contender) && this.#state.preemption.plan(contender, mayUse);
    if (!plan) return found;
    if (spec.nodes !== undefined)
      return { ...found, summary: `${found.summary}; a multi-node job does not preempt tasks` };
    return {
      ...found,
      summary: explainPreemption(plan, this.#state.preemption.stoppingOn(plan.node)),
    };
  }

  /** Returns a queued task of each job array that the account has submitted earlier. */
  #arraysBefore({ account, priority, order, array }: Contender): readonly ActiveTask[] {
    const firsts = new Map<string, ActiveTask>();
    for (const task of this.#state.tasks.values()) {
      const id = task.array?.id;
      const isAhead = task.account === account && task.priority >= priority && task.order < order;
      if (id !== undefined && id !== array?.id && isAhead && task.isReady) firsts.set(id, task);
    }
    return [...firsts.values()];
  }

  /**
   * Dry run: returns the node that the spec would get now (null if it would wait), with an
   * explanation. For a multi-node job, `ranks` has the node of each rank.
   */
  plan(
    wallMs: number,
    spec: TaskSpec,
    owner: string,
  ): Explanation & { readonly node: string | null; readonly ranks?: readonly string[] } {
    const found = this.explain(wallMs, spec, { owner });
    const open = [...this.#state.nodeSet.values()].filter((_, index) => found.nodes[index]?.fits);
    const demand = this.demandFor(spec, owner);
    const table = this.#state.experience.slownessFor(unsubmitted(spec, demand));
    const names = chooseDistinct(demand.nodeCount, (isUnused) =>
      place(open.filter(isUnused), demand, table),
    )?.map(({ name }) => name);
    const ranks = spec.nodes === undefined ? {} : { ranks: names ?? [] };
    return { ...found, node: names?.[0] ?? null, ...ranks };
  }
}

function unsubmitted(template: TaskSpec, demand: Demand): Contender {
  const priority = priorityOf(template);
  return {
    account: demand.account,
    demand,
    demandKey: queueKey(demand, priority),
    priority,
    order: Number.POSITIVE_INFINITY,
    array: undefined,
    serviceId: undefined,
    template,
    failures: noFailures,
    recalledFor: null,
    shortages: noShortages,
  };
}
