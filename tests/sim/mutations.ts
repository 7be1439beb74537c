/** One way to break a core: the simulator must notice it. */
export interface Mutation {
  /** What the broken core does. */
  readonly name: string;
  readonly file: string;
  /** Text that occurs once in the file. */
  readonly from: string;
  readonly to: string;
}

const dispatcher = 'src/tasks/model/scheduler/dispatcher.ts';
const tasks = 'src/tasks/model/scheduler/active-tasks.ts';
const executor = 'src/tasks/model/executor.ts';
const node = 'src/tasks/model/scheduler/fleet-node.ts';
const fleet = 'src/tasks/model/scheduler/fleet.ts';
const liveness = 'src/cluster/nodes/model/liveness.ts';
const outbox = 'src/tasks/model/scheduler/outbox.ts';
const after = 'src/tasks/model/scheduler/after-attempt.ts';
const rules = 'src/tasks/model/placement/rules.ts';
const controller = 'tests/sim/controller.ts';

export const mutations: readonly Mutation[] = [
  // Fencing
  {
    name: 'results of old epochs are accepted',
    file: dispatcher,
    from: ' && task.record.attempt === ref.attempt',
    to: '',
  },
  {
    name: 'messages of old sessions count',
    file: dispatcher,
    from: 'if (!node || node.session !== session) return;\n    switch',
    to: 'if (!node) return;\n    switch',
  },
  {
    name: 'the closing of an old session counts',
    file: dispatcher,
    from: 'if (!node || node.session !== session) return;\n    node.session = null',
    to: 'if (!node) return;\n    node.session = null',
  },
  {
    name: 'late registrations of old sessions count',
    file: dispatcher,
    from: 'node.lastSession = session;',
    to: '',
  },
  {
    name: 'a worker runs a newer attempt beside the older',
    file: executor,
    from: 'return this.#abandon(nowMs, older);\n    }',
    to: 'this.#abandon(nowMs, older);\n    }',
  },
  // Durability
  {
    name: 'results are acknowledged before they are stored',
    file: dispatcher,
    from: 'this.#send(node, ackDraft(message.message_id, { accepted: task !== undefined }));\n  }\n\n  /** Treats an assignment',
    to: 'this.#outbox.sendPromptly({ nodeId: node.id, session: node.session ?? 0, draft: ackDraft(message.message_id, {}) });\n  }\n\n  /** Treats an assignment',
  },
  {
    name: 'assignments leave before they are stored',
    file: controller,
    from: 'this.#sendAll(life, batch.promptSends);',
    to: 'this.#sendAll(life, [...batch.promptSends, ...batch.sends]);',
  },
  {
    name: 'submissions are acknowledged before they are stored',
    file: controller,
    from: 'this.#committing = batch;',
    to: 'this.#committing = batch;\n    for (const waiter of waiters.splice(0)) waiter.stored();',
  },
  {
    name: 'a batch that was not stored is forgotten',
    file: controller,
    from: 'life.dispatcher.undrain(batch);',
    to: '',
  },
  {
    name: 'a submission that was not stored stays',
    file: dispatcher,
    from: 'if (task) this.#forget(task);',
    to: '',
  },
  {
    name: 'a submission that was not stored keeps its reservation',
    file: dispatcher,
    from: 'if (node) this.#free(node, task);',
    to: '',
  },
  {
    name: 'updates that were not stored are forgotten',
    file: outbox,
    from: 'const record of batch.updates',
    to: 'const record of batch.updates.slice(0, 0)',
  },
  {
    name: 'messages of a batch that was not stored are forgotten',
    file: outbox,
    from: 'this.#sends = [...batch.sends, ...this.#sends];',
    to: '',
  },
  {
    name: 'history of submissions that never happened is stored',
    file: outbox,
    from: 'attempts.filter(({ taskId }) => !discarded.has(taskId))',
    to: 'attempts',
  },
  {
    name: 'assignments that were given up meanwhile are sent',
    file: dispatcher,
    from: 'return this.#current(nodeId, draft.data.task) !== undefined;',
    to: 'return true;',
  },
  // Leases and losses
  {
    name: 'the margin after the lease is forgotten',
    file: after,
    from: 'node.leaseUntilMs + timing.exclusiveMarginMs',
    to: 'node.leaseUntilMs - 1000',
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
    from: "if (onDisconnect === 'wait' &&",
    to: 'if (false &&',
  },
  {
    name: 'wait waits although it was cancelled',
    file: after,
    from: ' && record.cancelReason === null',
    to: '',
  },
  {
    name: 'exclusive work of a removed node is lost at once',
    file: after,
    from: "if (onDisconnect === 'exclusive') return",
    to: "if (onDisconnect === 'exclusive' && !node.removed) return",
  },
  {
    name: 'a daemon that stops on purpose is not waited for',
    file: after,
    from: 'if (node.stopping) {',
    to: 'if (false) {',
  },
  {
    name: 'a restarted controller waits for nobody',
    file: node,
    from: 'this.leaseUntilMs = nowMs + timing.reconnectMs;',
    to: 'this.leaseUntilMs = nowMs;',
  },
  {
    name: 'a restarted controller counts replace_after from its start',
    file: node,
    from: 'disconnectedMs = Number.POSITIVE_INFINITY;',
    to: 'disconnectedMs = 0;',
  },
  {
    name: 'after a restart, work of removed nodes is lost at once',
    file: dispatcher,
    from: 'node.removed = true;\n      this.#fleet.sweepBefore(at.nowMs);',
    to: 'node.removed = true;\n      node.leaseUntilMs = at.nowMs - 60_000;\n      this.#fleet.sweepBefore(at.nowMs);',
  },
  {
    name: 'a node that is admitted again is a new one',
    file: fleet,
    from: 'if (existing) {',
    to: 'if (false) {',
  },
  {
    name: 'a worker counts its lease from the answer',
    file: executor,
    from: 'sentMs + this.#timing.leaseMs',
    to: 'nowMs + this.#timing.leaseMs',
  },
  {
    name: 'a worker does not end exclusive work with its lease',
    file: executor,
    from: 'const isLeased = isExclusive(tracked)',
    to: 'const isLeased = tracked === undefined',
  },
  {
    name: 'a supervisor is given a whole lease at the start',
    file: executor,
    from: 'return tracked ? this.#leaseEndMs(tracked) - nowMs : 0;',
    to: 'return tracked && isExclusive(tracked) ? this.#timing.leaseMs : Number.POSITIVE_INFINITY;',
  },
  {
    name: 'a supervisor is given no lease',
    file: executor,
    from: 'return tracked ? this.#leaseEndMs(tracked) - nowMs : 0;',
    to: 'return Number.POSITIVE_INFINITY;',
  },
  {
    name: 'the end of a lease is not looked for',
    file: dispatcher,
    from: 'this.#fleet.sweepBefore(lostAtMs);',
    to: '',
  },
  // Registration
  {
    name: 'what a node came back without is not lost',
    file: dispatcher,
    from: "this.#endAttempt(at, task, 'lost', 'its node reconnected without the attempt', null);",
    to: '',
  },
  {
    name: 'what a node need not run any more is not ended',
    file: dispatcher,
    from: "this.#send(node, cancelDraft(attempt, 'SIGKILL', true));\n        continue;",
    to: 'continue;',
  },
  {
    name: 'a cancel is not repeated when its node comes back',
    file: dispatcher,
    from: "this.#send(node, cancelDraft(task.ref, 'SIGTERM'));",
    to: '',
  },
  {
    name: 'a waiting attempt is not registered',
    file: executor,
    from: "attempts.push({ task_id: taskId, attempt, state: 'starting' });",
    to: 'void [taskId, attempt];',
  },
  // Answers
  {
    name: 'a rejected assignment is taken when it comes again',
    file: executor,
    from: 'if (rejected?.attempt === assignment.attempt) return',
    to: 'if (false && rejected) return',
  },
  {
    name: 'the cancel of a waiting attempt is not answered',
    file: executor,
    from: "return data.stale ? undefined : this.#reject(waiting, 'cancelled before it was started');",
    to: 'return;',
  },
  {
    name: 'results are not sent again after a reconnect, nor later',
    file: executor,
    from: 'if (!tracked.result) return;\n    tracked.resendAtMs',
    to: 'if (!tracked.result || Number.isFinite(tracked.resendAtMs)) return;\n    tracked.resendAtMs',
  },
  {
    name: 'stale results are not acknowledged',
    file: dispatcher,
    from: 'this.#send(node, ackDraft(message.message_id, { accepted: task !== undefined }));\n  }\n\n  /** Treats an assignment',
    to: 'if (task) this.#send(node, ackDraft(message.message_id, {}));\n  }\n\n  /** Treats an assignment',
  },
  {
    name: 'SIGTERM is not followed by SIGKILL',
    file: executor,
    from: "else if (tracked.killAtMs <= nowMs) this.#end(nowMs, tracked, 'lost', '', 'SIGKILL');",
    to: "else if (tracked.killAtMs <= nowMs) this.#end(nowMs, tracked, 'lost', '', 'SIGTERM');",
  },
  {
    name: 'timeouts are not kept',
    file: executor,
    from: 'const leftMs = timeoutMs - input.runningForMs;',
    to: 'const leftMs = timeoutMs / 2 - input.runningForMs;',
  },
  {
    name: 'an exit while outputs are stored is judged by what came after it',
    file: executor,
    from: "if (tracked && mayRun(tracked)) tracked.phase = 'exited';",
    to: 'void tracked;',
  },
  {
    name: 'a success counts as cancelled',
    file: 'src/tasks/model/attempt-result.ts',
    from: 'if (isKnown && exitCode === 0 && reason === undefined)',
    to: 'if (isKnown && exitCode === 0 && reason === undefined && ending === null)',
  },
  {
    name: 'what ended by itself in time is called timed out',
    file: 'src/tasks/model/attempt-result.ts',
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
    file: 'src/tasks/model/scheduler/active-tasks.ts',
    from: "return this.record.state === 'queued';",
    to: 'return true;',
  },
  {
    name: 'a back-off never ends',
    file: tasks,
    from: 'this.#delayed.add(',
    to: 'void (',
  },
  // Resources and owners
  {
    name: 'what is released stays reserved',
    file: node,
    from: 'this.reserved = subtractResources(this.reserved, demand.resources);',
    to: '',
  },
  {
    name: 'what is held is not reserved',
    file: node,
    from: 'this.reserved = addResources(this.reserved, demand.resources);',
    to: '',
  },
  {
    name: 'a worker takes more than it has',
    file: executor,
    from: "if (total.milliCpus > capacity.milliCpus) return 'not enough free CPUs';",
    to: '',
  },
  {
    name: 'a worker forgets to free what has ended',
    file: executor,
    from: "tracked.phase = 'ended';\n    this.#reserved = subtractResources(this.#reserved, tracked.demand.resources);",
    to: "tracked.phase = 'ended';",
  },
  {
    name: 'two folders of one task are both adopted',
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
    name: 'a node that is cut off gets work',
    file: rules,
    from: 'passes: (node) => node.online,',
    to: 'passes: () => true,',
  },
  {
    name: 'a silent node counts as online',
    file: liveness,
    from: 'nowMs - lastHeardMs <= silentMs',
    to: 'true',
  },
  // Gossip
  {
    name: 'gossip gives up a node whose link speaks',
    file: liveness,
    from: "return gossip === 'failed' ? lastHeardMs + silentMs + 1",
    to: "return gossip === 'failed' ? lastHeardMs",
  },
  {
    name: 'an observer that hears nobody gives up open links',
    file: liveness,
    from: "return gossip === 'failed' ? lastHeardMs + silentMs + 1",
    to: "return gossip === 'failed' || gossip === 'unsure' ? lastHeardMs + silentMs + 1",
  },
  {
    name: 'gossip gives up a daemon that stops on purpose',
    file: after,
    from: 'return Math.max(node.leaseUntilMs, node.disconnectedMs + timing.stoppingMs);',
    to: 'return Math.min(silenceDeadlineMs, node.disconnectedMs + timing.stoppingMs);',
  },
  {
    name: 'what gossip says is not acted upon',
    file: dispatcher,
    from: 'for (const node of this.#fleet.values()) apply(node);\n    this.#sweep(at);',
    to: 'for (const node of this.#fleet.values()) apply(node);',
  },
];
