/** Handlers for the task endpoints. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { activeStates, isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import { sortRows } from '../../../lib/list-query.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { displayName } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import { type Operations, sliceOf } from '../../../platform/http/api/endpoint.ts';
import { PageTotals } from '../../../platform/store/controller/page-totals.ts';
import { parseNodeSelector } from '../../scheduler/placement/selector.ts';
import { isTrustedFor } from '../../scheduler/placement/trust.ts';
import { type Admission, placementStages } from '../admission/admission.ts';
import { checkFields } from '../admission/steps.ts';
import { type tasks as endpoints, waitMsMax } from '../api/tasks.ts';
import type { Programs } from '../programs/controller.ts';
import { programIdPattern } from '../programs/model.ts';
import type { Queue } from './queue.ts';
import { restartTasks } from './restart.ts';
import { taskFilterOf, timeOf } from './task-filter.ts';
import type { TaskReader } from './task-reader.ts';
import type { TaskRemovals } from './task-removals.ts';
import { estimateView } from './task-views.ts';

interface TaskOperationsDeps {
  readonly admission: Admission;
  readonly access: Authoriser;
  readonly queue: Queue;
  readonly clock: Clock;
  readonly programs: Pick<Programs, 'workersOf'>;
  readonly tasks: TaskReader;
  readonly taskRemovals: Pick<TaskRemovals, 'preview' | 'remove'>;
}

export function taskOperations(deps: TaskOperationsDeps): Operations<typeof endpoints, Call> {
  const { access, admission, clock, programs, queue, tasks, taskRemovals } = deps;
  const totals = new PageTotals(clock);
  return {
    list: async (query, { caller }) => {
      const { since, after, schedule, sort: order = 'newest' } = query;
      const filter = {
        ...taskFilterOf(query),
        ...(since !== undefined && { createdSince: timeOf(since) }),
        ...(schedule !== undefined && { scheduleId: schedule.toLowerCase() }),
      };
      const page = { ...sliceOf(query), order };
      if (after === undefined)
        return await totals.read(JSON.stringify(filter), page, (it) =>
          tasks.viewsFor(caller, filter, it),
        );
      // The first page had the total. One extra task shows whether another page follows.
      const { items } = await tasks.viewsFor(caller, filter, {
        ...page,
        after,
        limit: page.limit + 1,
      });
      return { items: items.slice(0, page.limit), hasNext: items.length > page.limit };
    },
    show: async ({ id }, { caller }) => await tasks.detail(caller, await tasks.find(id, caller)),
    plan: (request, { caller }) => {
      // The request type is a read-only TaskSpec, and planning does not modify it.
      const spec = admission.withDefaults(request as TaskSpec, { caller });
      checkFields(spec, { caller });
      admission.check(placementStages, spec, { caller });
      const plan = queue.dispatcher.plan(clock.wallNow(), spec, caller.principal.actor);
      const estimate = queue.dispatcher.estimate(
        spec,
        caller.principal.actor,
        plan.node && tasks.nodeId(plan.node),
      );
      return { ...plan, ...(estimate && { estimate: estimateView(estimate, null) }) };
    },
    lentNodes: ({ where = '', ...trust }, { caller }) => {
      const requested = { command: [], ...trust, ...(where && { requirements: { node: where } }) };
      const spec = admission.withDefaults(requested, { caller });
      const selector = parseNodeSelector(where);
      const names = [...queue.dispatcher.nodes()]
        .filter((node) => node.isLent && !node.removed && isTrustedFor(node, spec))
        .filter((node) => selector.missing(node, node.hasRegistered) === undefined)
        .map(({ name }) => name);
      return { names: names.sort() };
    },
    explain: async ({ id, limit }, { caller }) => {
      const task = await tasks.findReadable(caller, id);
      const { summary, nodes } = await queue.explain(task.id, (node) => tasks.nameOfNode(node));
      const cancellation = tasks.pendingCancellation(task);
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
      const task = await tasks.find(id, caller);
      await waitUntilEnded(deps, task.id, timeoutMs, abortSignal());
      return await tasks.detail(caller, await tasks.find(task.id));
    },
    cancel: async ({ id, signal }, { caller }) => {
      const workers = programIdPattern.test(id) ? programs.workersOf(id) : [];
      const [first, ...others] = workers.filter((one) => access.may(caller, 'task.manage', one));
      const task = first ?? (await tasks.findAuthorised(caller, id, activeStates));
      const reason = `cancelled by ${displayName(caller.principal.actor)}`;
      const cancel = (one: TaskRecord) => queue.cancel(one.id, reason, signal, caller.request?.id);
      // Another worker may have just ended.
      const [cancelled] = await Promise.all([cancel(task), Promise.allSettled(others.map(cancel))]);
      return await tasks.detail(caller, cancelled);
    },
    restart: async ({ id }, { caller }) => {
      const task = await tasks.findAuthorised(caller, id, activeStates);
      if (isTerminal(task.state))
        throw new MusterError('CONFLICT', `the task is already ${task.state}`, {
          suggestion: `run it again with: muster retry ${task.id}`,
        });
      await restartTasks(queue, [task], caller.principal.actor);
      return await tasks.detail(caller, await tasks.find(task.id));
    },
    previewRemoval: ({ id }, { caller }) => taskRemovals.preview(caller, id),
    remove: ({ id, ...acceptance }, call) => taskRemovals.remove(call, id, acceptance),
  };
}

async function waitUntilEnded(
  { queue, clock }: Pick<TaskOperationsDeps, 'queue' | 'clock'>,
  id: string,
  timeoutMs: number,
  abortSignal: AbortSignal,
): Promise<void> {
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

function failedRuleCount({
  rules,
}: {
  readonly rules: readonly { readonly pass: boolean }[];
}): number {
  return rules.filter(({ pass }) => !pass).length;
}
