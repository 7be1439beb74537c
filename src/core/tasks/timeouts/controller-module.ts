/** Controller module that extends timeouts. A spec never changes, so extensions have their own records. */
import { timedSpec } from '../../../domain/tasks/assignment.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { Collection } from '../../../platform/store/controller/collection.ts';
import type { Admission } from '../admission/admission.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskReader } from '../controller/task-reader.ts';
import { timeouts } from './api.ts';

interface Deps {
  readonly queue: Pick<Queue, 'dispatcher' | 'extendTimeout' | 'placement'>;
  readonly links: Pick<Links, 'request'>;
  readonly admission: Admission;
  readonly tasks: TaskReader;
}

export function timeoutsModule(
  { store, clock }: ControllerContext,
  { queue, links, admission, tasks }: Deps,
): ControllerModule {
  const { dispatcher } = queue;
  /** By task id. */
  const extensions = new Collection<{ readonly timeoutMs: number }>('task_timeouts');

  function checkWallTime(
    { nodeId, startedAt, state }: Readonly<TaskRecord>,
    timeoutMs: number,
  ): void {
    const node = state === 'running' ? dispatcher.node(nodeId) : undefined;
    const remainingMs = node?.remainingMs ?? Infinity;
    if ((startedAt ?? 0) + timeoutMs - clock.wallNow() > remainingMs)
      throw new MusterError(
        'CONFLICT',
        `the wall time of ${node?.name} ends in ${formatDuration(remainingMs)}`,
      );
  }

  function checkPlacement({ id }: Readonly<TaskRecord>, timeoutMs: number): void {
    const details = dispatcher.extensionRefusal(id, timeoutMs);
    if (details === null) return;
    throw new MusterError('CONFLICT', 'the task may not run that long on its node', {
      details,
      suggestion: `run it again with: muster tasks retry ${id} --timeout DURATION`,
    });
  }

  /** Each new attempt gets the extension with its assignment. */
  async function extend(
    { id, nodeId, attempt, state }: Readonly<TaskRecord>,
    timeoutMs: number,
  ): Promise<void> {
    if (nodeId !== null && (state === 'running' || state === 'assigned'))
      await links.request(nodeId, 'timeout_request', {
        task_id: id,
        attempt,
        timeout_ms: timeoutMs,
      });
    queue.extendTimeout(id, timeoutMs);
  }

  return {
    async start() {
      await extensions.load(store);
      for (const [id, { timeoutMs }] of extensions.all()) queue.extendTimeout(id, timeoutMs);
    },
    addEndpoints: (endpoints) =>
      endpoints.add(timeouts, {
        async extend({ id, timeout_ms: timeoutMs }, { caller, commit }) {
          const found = await tasks.findAuthorised(caller, id);
          const task = dispatcher.task(found.id) ?? throwEnded(found);
          checkLonger(task, timeoutMs);
          admission.check(
            ['policy'],
            { ...task.spec, timeout_ms: timeoutMs },
            { caller, work: task },
          );
          const ranks =
            task.spec.nodes !== undefined && task.group
              ? dispatcher.tasksInGroup(task.group.id).map(({ record }) => record)
              : [task];
          for (const rank of ranks) {
            checkWallTime(rank, timeoutMs);
            checkPlacement(rank, timeoutMs);
          }
          queue.placement.checkPolicies({ ...task.spec, timeout_ms: timeoutMs }, task.owner);
          await Promise.all(ranks.map((rank) => extend(rank, timeoutMs)));
          const obsolete = extensions.all().filter(([other]) => !dispatcher.task(other));
          await commit.commit(
            store,
            [],
            [
              ...obsolete.map(([other]) => extensions.delete(other)),
              ...ranks.map((rank) => extensions.put(rank.id, { timeoutMs })),
            ],
          );
          return tasks.view(task);
        },
      }),
  };
}

function throwEnded({ id, state }: TaskRecord): never {
  throw new MusterError('CONFLICT', `the task has already ended as ${state}`, {
    suggestion: `run it again with: muster tasks retry ${id} --timeout DURATION`,
  });
}

function checkLonger(task: Readonly<TaskRecord>, timeoutMs: number): void {
  const currentMs = timedSpec(task).timeout_ms;
  if (currentMs === undefined) throw new MusterError('CONFLICT', 'the task has no timeout');
  if (timeoutMs < currentMs)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the timeout is already ${formatDuration(currentMs)}, and cannot be shortened`,
      {
        suggestion: 'give the new total, counted from the start of the task',
      },
    );
}
