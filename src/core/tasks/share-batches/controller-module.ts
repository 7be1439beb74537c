/** Controller module that confines a coordinator to its batch, and ends its job arrays with it. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { itemSpecOf } from '../../../domain/tasks/share-batch.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { NamedPrincipal } from '../../../platform/http/api/caller.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import { principalOfTask, type TokenDeps, taskOfToken } from '../controller/attempt-tokens.ts';

/** The requests of a coordinator. `BatchScope` limits those that name a task or a job array. */
const coordinatorRequests = [
  /^(HEAD|PUT) blobs\/[0-9a-f]{64}$/,
  /^POST blobs(\/(lookup|batch))?$/,
  /^POST (packages\/versions|files\/fetched)$/,
  /^POST arrays(\/room|\/g\d+\/(items|cancel))?$/,
  /^GET arrays(\/g\d+(\/results)?)?$/,
  /^GET tasks\/[0-9a-z]{20}(\/logs|\/outputs\/.+)?$/,
];

export function shareBatchesModule(
  context: ControllerContext,
  others: Omit<TokenDeps, 'context'> & { readonly arrays: JobArrays },
) {
  const { arrays, queue } = others;
  const deps = { ...others, context };

  /**
   * Returns the owner of a batch, if the token is that of its coordinator.
   * @throws PERMISSION_DENIED if a coordinator has no need for the request.
   */
  function findCoordinator(token: string, url: string, method: string): NamedPrincipal | undefined {
    const task = taskOfToken(deps, token, ({ spec }) => spec.coordinates !== undefined);
    const principal = task && principalOfTask(deps, task);
    if (!task?.spec.coordinates || !principal) return undefined;
    const request = `${method} ${/^\/api\/v1\/([^?]*)/.exec(url)?.[1]}`;
    if (!coordinatorRequests.some((it) => it.test(request)))
      throw new MusterError('PERMISSION_DENIED', 'this token can only run its batch');
    const batch = {
      coordinator: task.id,
      spec: itemSpecOf(task.spec.coordinates),
      covers: (id: string) => id === task.id || arrays.find(id)?.coordinator === task.id,
    };
    return { ...principal, batch };
  }

  /** No other process would upload the files of their items, or save their results. */
  async function cancelArraysOf(hasEnded: (coordinator: string) => boolean): Promise<void> {
    const orphans = [...arrays.unfinished()].filter(
      ({ coordinator, cancelReason }) => coordinator && !cancelReason && hasEnded(coordinator),
    );
    await Promise.all(
      orphans.map((array) =>
        arrays.save({ ...array, cancelReason: 'its batch has ended' }, commitWith()),
      ),
    );
  }

  function onTaskEnded({ id, spec }: TaskRecord): void {
    if (spec.coordinates === undefined) return;
    cancelArraysOf((it) => it === id).catch((error: unknown) =>
      context.log.warn('cannot cancel the job arrays of an ended batch', {
        taskId: id,
        problem: toMusterError(error).message,
      }),
    );
  }

  const module: ControllerModule = {
    start: () => cancelArraysOf((id) => queue.dispatcher.task(id) === undefined),
  };
  return { ...module, findCoordinator, onTaskEnded };
}
