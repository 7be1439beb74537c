/**
 * Deliberate bugs in the controller and the executor, which mutate.ts uses to test the simulator.
 */

/** A source change that introduces a bug. The simulator must detect it. */
export interface Mutation {
  /** Describes the faulty behaviour. */
  readonly name: string;
  readonly file: string;
  /** Text to replace. It must occur exactly once in the file. */
  readonly from: string;
  readonly to: string;
}

const dispatcher = 'src/core/scheduler/dispatcher.ts';
const assignments = 'src/core/scheduler/assignments.ts';
const reports = 'src/core/scheduler/node-reports.ts';
const deadlines = 'src/core/scheduler/deadlines.ts';
const tasks = 'src/core/scheduler/active-tasks.ts';
const executor = 'src/core/worker/model/executor.ts';
const contact = 'src/core/scheduler/node-contact.ts';
const allocation = 'src/core/scheduler/node-allocation.ts';
const nodeSet = 'src/core/scheduler/node-set.ts';
const liveness = 'src/domain/nodes/liveness.ts';
const outbox = 'src/core/scheduler/outbox.ts';
const after = 'src/core/scheduler/after-attempt.ts';
const rules = 'src/core/scheduler/placement/rules.ts';
const trust = 'src/core/scheduler/placement/trust.ts';
const service = 'src/apps/services/model/service.ts';
const routes = 'src/apps/services/model/routes.ts';
const queue = 'src/core/tasks/controller/queue.ts';
const commitLoop = 'src/platform/store/controller/commit-loop.ts';

export const mutations: readonly Mutation[] = [
  // Fencing
  {
    name: 'results of superseded attempts are accepted',
    file: assignments,
    from: ' && task.record.attempt === ref.attempt',
    to: '',
  },
  {
    name: 'messages from old sessions are accepted',
    file: reports,
    from: 'if (!node || node.contact.session !== session) return;\n    if (node.lostOnLink',
    to: 'if (!node) return;\n    if (node.lostOnLink',
  },
  {
    name: 'closing an old session disconnects the node',
    file: dispatcher,
    from: 'if (!node || node.contact.session !== session) return;\n    node.disconnect',
    to: 'if (!node) return;\n    node.disconnect',
  },
  {
    name: 'late registrations from old sessions are accepted',
    file: reports,
    from: 'node.contact.lastSession = session;',
    to: '',
  },
  {
    name: 'a worker starts a newer attempt while the older one is running',
    file: executor,
    from: "return this.#abandon(nowMs, older, 'SIGTERM');",
    to: "this.#abandon(nowMs, older, 'SIGTERM');",
  },
  // Durability
  {
    name: 'results are acknowledged before they are stored',
    file: reports,
    from: 'this.#outbox.send(node, ackDraft(message.message_id, { accepted: task !== undefined }));\n  }\n\n  /** Treats an assignment',
    to: 'this.#outbox.sendImmediately(node, ackDraft(message.message_id, {}));\n  }\n\n  /** Treats an assignment',
  },
  {
    name: 'assignments are sent before they are stored',
    file: queue,
    from: 'this.#sendAll(batch.immediateSends);',
    to: 'this.#sendAll([...batch.immediateSends, ...batch.sends]);',
  },
  {
    name: 'submissions are acknowledged before they are stored',
    file: commitLoop,
    from: 'this.#waiters = [];',
    to: 'for (const waiter of turnWaiters) waiter.resolve();\n        this.#waiters = [];',
  },
  {
    name: 'a batch is dropped after a failed commit',
    file: queue,
    from: 'this.#observe(this.#dispatcher.requeueBatch(batch));',
    to: '',
  },
  {
    name: 'a submission stays in memory after a failed commit',
    file: dispatcher,
    from: 'if (task) this.#forget(task);',
    to: '',
  },
  {
    name: 'a submission keeps its reservation after a failed commit',
    file: dispatcher,
    from: 'if (node) this.#assignments.free(node, task);',
    to: '',
  },
  {
    name: 'updates are dropped after a failed commit',
    file: outbox,
    from: 'const record of batch.updates',
    to: 'const record of batch.updates.slice(0, 0)',
  },
  {
    name: 'messages are dropped after a failed commit',
    file: outbox,
    from: 'this.#sends = [...batch.sends, ...this.#sends];',
    to: '',
  },
  {
    name: 'attempts of discarded submissions are stored',
    file: outbox,
    from: 'attempts.filter(({ taskId }) => !discarded.has(taskId))',
    to: 'attempts',
  },
  {
    name: 'superseded assignments are still sent',
    file: dispatcher,
    from: 'return this.#assignments.current(nodeId, draft.data.task) !== undefined;',
    to: 'return true;',
  },
  // Leases and losses
  {
    name: 'the safety margin after lease expiry is ignored',
    file: after,
    from: 'leaseEndMs + timing.exclusiveMarginMs',
    to: 'leaseEndMs - 1000',
  },
  {
    name: 'exclusive is treated as reschedule',
    file: after,
    from: "if (onDisconnect === 'exclusive') return",
    to: 'if (false) return',
  },
  {
    name: 'wait is treated as reschedule',
    file: after,
    from: 'if (waitsForNode(node, task) &&',
    to: 'if (false &&',
  },
  {
    name: 'a cancelled task with the wait policy keeps waiting',
    file: after,
    from: ' && record.cancelReason === null',
    to: '',
  },
  {
    name: 'exclusive attempts on a removed node are marked lost immediately',
    file: after,
    from: "if (onDisconnect === 'exclusive') return",
    to: "if (onDisconnect === 'exclusive' && !node.removed) return",
  },
  {
    name: 'a graceful daemon shutdown gets no grace period',
    file: after,
    from: 'if (node.contact.stopping) {',
    to: 'if (false) {',
  },
  {
    name: 'a restarted controller gives nodes no time to reconnect',
    file: contact,
    from: 'this.leaseUntilMs = nowMs + timing.reconnectMs;',
    to: 'this.leaseUntilMs = nowMs;',
  },
  {
    name: 'a restarted controller counts replace_after from its start',
    file: contact,
    from: 'disconnectedMs = Number.POSITIVE_INFINITY;',
    to: 'disconnectedMs = 0;',
  },
  {
    name: 'after a restart, attempts on removed nodes are marked lost immediately',
    file: dispatcher,
    from: 'node.contact.removed = true;\n      this.#nodes.sweepBefore(at.nowMs);',
    to: 'node.contact.removed = true;\n      node.contact.leaseUntilMs = at.nowMs - 60_000;\n      this.#nodes.sweepBefore(at.nowMs);',
  },
  {
    name: 'a readmitted node is treated as a new node',
    file: nodeSet,
    from: 'if (existing) {',
    to: 'if (false) {',
  },
  {
    name: 'a worker measures its lease from the acknowledgement instead of the heartbeat',
    file: executor,
    from: 'sentMs + this.#timing.leaseMs',
    to: 'nowMs + this.#timing.leaseMs',
  },
  {
    name: 'a worker does not stop exclusive attempts when its lease expires',
    file: executor,
    from: 'const isLeased = isExclusive(tracked)',
    to: 'const isLeased = tracked === undefined',
  },
  {
    name: 'a runner starts with a full lease instead of the remaining time',
    file: executor,
    from: 'return tracked ? this.#leaseEndMs(tracked) - nowMs : 0;',
    to: 'return tracked && isExclusive(tracked) ? this.#timing.leaseMs : Number.POSITIVE_INFINITY;',
  },
  {
    name: 'a runner is given no lease',
    file: executor,
    from: 'return tracked ? this.#leaseEndMs(tracked) - nowMs : 0;',
    to: 'return Number.POSITIVE_INFINITY;',
  },
  {
    name: 'no sweep is scheduled for lease expiry',
    file: deadlines,
    from: 'this.#nodes.sweepBefore(lostAtMs);',
    to: '',
  },
  {
    name: 'an attempt that names its node is marked lost',
    file: after,
    from: 'demand.where?.names(node) ?',
    to: 'false ?',
  },
  {
    name: 'an isolated controller marks attempts lost',
    file: deadlines,
    from: 'this.#peers.holdUntilMs(node)',
    to: 'lostAtMs',
  },
  {
    name: 'a superseded attempt gets no grace period',
    file: executor,
    from: "isExclusive(tracked) ? 'SIGKILL' : requested",
    to: "'SIGKILL'",
  },
  // Registration
  {
    name: 'a lost attempt without a successor is not adopted again',
    file: reports,
    from: ' ?? this.#readopt(at, node, attempt)',
    to: '',
  },
  {
    name: 'attempts missing from a registration are not marked lost',
    file: reports,
    from: "this.#ends.end(at, task, 'lost', 'the node reconnected without the attempt', null);",
    to: '',
  },
  {
    name: 'stale attempts in a registration are not killed',
    file: reports,
    from: 'else this.#outbox.send(node, staleCancelDraft(attempt));',
    to: '',
  },
  {
    name: 'a cancellation is not resent when the node reconnects',
    file: reports,
    from: "this.#outbox.send(node, cancelDraft(task.ref, 'SIGTERM'));",
    to: '',
  },
  {
    name: 'a waiting attempt is omitted from the registration',
    file: executor,
    from: "attempts.push({ task_id: taskId, attempt, state: 'starting' });",
    to: 'void [taskId, attempt];',
  },
  // Responses
  {
    name: 'a rejected assignment is accepted when it is resent',
    file: executor,
    from: 'if (rejected?.attempt === assignment.attempt) return',
    to: 'if (false && rejected) return',
  },
  {
    name: 'cancelling a waiting attempt gets no response',
    file: executor,
    from: "return data.stale ? undefined : this.#reject(waiting, 'cancelled before it was started');",
    to: 'return;',
  },
  {
    name: 'results are never resent',
    file: executor,
    from: 'if (!tracked.result) return;\n    tracked.resendAtMs',
    to: 'if (!tracked.result || Number.isFinite(tracked.resendAtMs)) return;\n    tracked.resendAtMs',
  },
  {
    name: 'stale results are not acknowledged',
    file: reports,
    from: 'this.#outbox.send(node, ackDraft(message.message_id, { accepted: task !== undefined }));\n  }\n\n  /** Treats an assignment',
    to: 'if (task) this.#outbox.send(node, ackDraft(message.message_id, {}));\n  }\n\n  /** Treats an assignment',
  },
  {
    name: 'SIGTERM is not followed by SIGKILL',
    file: executor,
    from: "else if (tracked.killAtMs <= nowMs) this.#end(nowMs, tracked, 'lost', '', 'SIGKILL');",
    to: "else if (tracked.killAtMs <= nowMs) this.#end(nowMs, tracked, 'lost', '', 'SIGTERM');",
  },
  {
    name: 'timeouts fire too early',
    file: executor,
    from: 'const leftMs = timeoutMs - input.runningForMs;',
    to: 'const leftMs = timeoutMs / 2 - input.runningForMs;',
  },
  {
    name: 'events during output upload change the result of an exited attempt',
    file: executor,
    from: "tracked.phase = 'exited';",
    to: 'void tracked;',
  },
  {
    name: 'a success counts as cancelled',
    file: 'src/core/scheduler/attempt-result.ts',
    from: 'if (isKnown && exitCode === 0 && reason === undefined)',
    to: 'if (isKnown && exitCode === 0 && reason === undefined && ending === null)',
  },
  {
    name: 'an attempt that exited before its timeout is reported as timed out',
    file: 'src/core/scheduler/attempt-result.ts',
    from: 'if (isKnown && (wasKilled || isEarly))',
    to: 'if (isKnown && wasKilled && !isEarly)',
  },
  // Cancels and retries
  {
    name: 'a cancelled task is retried',
    file: after,
    from: 'if (cancelReason !== null) return',
    to: 'if (false) return',
  },
  {
    name: 'a cancelled task is placed',
    file: 'src/core/scheduler/active-task.ts',
    from: "return this.record.state === 'queued' && !this.awaitsLookup && !this.gate && !this.isFollower;",
    to: 'return true;',
  },
  {
    name: 'a retry backoff never ends',
    file: tasks,
    from: 'this.#delayed.add(',
    to: 'void (',
  },
  // Resources and owners
  {
    name: 'released resources stay reserved',
    file: allocation,
    from: 'this.reserved = subtractResources(this.reserved, demand.resources);',
    to: '',
  },
  {
    name: 'assigned resources are not reserved',
    file: allocation,
    from: 'this.reserved = addResources(this.reserved, demand.resources);',
    to: '',
  },
  {
    name: 'a worker accepts more than its capacity',
    file: 'src/core/worker/model/reservations.ts',
    from: "if (total.milliCpus > capacity.milliCpus) return 'not enough free CPUs';",
    to: '',
  },
  {
    name: 'a worker does not free the resources of ended attempts',
    file: executor,
    from: "tracked.phase = 'ended';\n    if (!tracked.isDetached) this.#release(tracked);",
    to: "tracked.phase = 'ended';",
  },
  {
    name: 'two attempt directories of one task are both adopted',
    file: executor,
    from: 'if (other && other.assignment.attempt > assignment.attempt) return this.#dispose(assignment);\n    if (other) {',
    to: 'if (false) {',
  },
  {
    name: 'a drained node gets work',
    file: rules,
    from: 'passes: (node) => !node.draining,',
    to: 'passes: () => true,',
  },
  {
    name: 'a disconnected node gets work',
    file: rules,
    from: 'passes: (node) => node.online,',
    to: 'passes: () => true,',
  },
  {
    name: 'a silent node counts as online',
    file: liveness,
    from: 'nowMs - lastContactMs <= toleratedSilenceMs(facts)',
    to: 'true',
  },
  // Policies, trust and volumes
  {
    name: 'policy: a task that an admit rule rejects is placed',
    file: rules,
    from: '(policy.rejection ?? (fallbackPolicy(node, demand) ?? policy).refusal(node))',
    to: '(fallbackPolicy(node, demand) ?? policy).refusal(node)',
  },
  {
    name: 'policy: a place rule that depends on the load is ignored',
    file: rules,
    from: '(policy.rejection ?? (fallbackPolicy(node, demand) ?? policy).refusal(node))',
    to: 'policy.rejection',
  },
  {
    name: 'policy: a change does not apply to queued tasks',
    file: tasks,
    from: 'task.setPolicy(policy);',
    to: '',
  },
  {
    name: 'trust: work with secrets may run on an untrusted node',
    file: trust,
    from: "['secrets', 'volumes',",
    to: "['volumes',",
  },
  {
    name: 'trust: ordinary work may run on an untrusted node',
    file: trust,
    from: "optsIn(spec) ? null : 'default'",
    to: 'null',
  },
  {
    name: 'trust: restoring trust revives an evicted attempt',
    file: deadlines,
    from: 'task.isEvicted = true;',
    to: '',
  },
  {
    name: 'volume: a task is placed on another node than its volume',
    file: rules,
    from: 'volumes?.findOnOtherNode(id, demand.volumes) === undefined',
    to: 'true',
  },
  {
    name: 'volume: a restarted controller forgets the locations',
    file: 'src/apps/volumes/controller.ts',
    from: 'this.locations.put(name, nodeId);\n      if (!isUnused)',
    to: 'if (!isUnused)',
  },
  // Services
  {
    name: 'service: an update stops old replicas before their replacements are ready',
    file: service,
    from: 'ready + serving.length - enough',
    to: 'current.length + serving.length - enough',
  },
  {
    name: 'service: surplus replicas keep running',
    file: service,
    from: '[...surplus, ...idle,',
    to: '[...idle,',
  },
  {
    name: 'service: a reservation blocks a replica',
    file: 'src/core/scheduler/reservation.ts',
    from: 'if (task.demand.isService) return null;',
    to: '',
  },
  {
    name: 'service: a failed update is not rolled back',
    file: 'src/apps/services/model/plan.ts',
    from: 'if (steps.failure !== null) {',
    to: 'if (false) {',
  },
  {
    name: 'service: a version that no node can run becomes stable',
    file: service,
    from: '!lacksSlots && ',
    to: '',
  },
  {
    name: 'service: the replicas of a removed service keep running',
    file: 'src/apps/services/controller/services.ts',
    from: 'this.#stopRemoved(id, tasks, result);',
    to: 'void id;',
  },
  {
    name: 'service: a replica is routed before it is ready',
    file: routes,
    from: '.filter(({ isServing }) => isServing)',
    to: '',
  },
  {
    name: 'service: a stopping replica is routed',
    file: routes,
    from: ' || cancelReason !== null',
    to: '',
  },
  // Gossip
  {
    name: 'gossip marks a node dead although its link is active',
    file: liveness,
    from: "return gossip === 'failed' ? lastContactMs + silentMs + 1",
    to: "return gossip === 'failed' ? lastContactMs",
  },
  {
    name: 'an isolated observer marks nodes with open links dead',
    file: liveness,
    from: "return gossip === 'failed' ? lastContactMs + silentMs + 1",
    to: "return gossip === 'failed' || gossip === 'unsure' ? lastContactMs + silentMs + 1",
  },
  {
    name: 'gossip marks a node dead during a graceful shutdown',
    file: after,
    from: 'return Math.max(node.contact.leaseUntilMs, node.contact.disconnectedMs + timing.stoppingMs);',
    to: 'return Math.min(silenceDeadlineMs, node.contact.disconnectedMs + timing.stoppingMs);',
  },
  {
    name: 'gossip verdicts trigger no sweep',
    file: dispatcher,
    from: 'for (const node of this.#nodes.values()) apply(node);\n    this.#deadlines.sweep(at);',
    to: 'for (const node of this.#nodes.values()) apply(node);',
  },
];
