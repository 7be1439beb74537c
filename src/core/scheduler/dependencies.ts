/**
 * Task dependencies (`after`): resolves names to ids, rejects cycles and releases waiting tasks.
 */

import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { DependencyCondition, TaskSpec } from '../../domain/tasks/spec.ts';
import { isTerminal, type TaskState } from '../../domain/tasks/states.ts';
import { MusterError } from '../../lib/errors.ts';
import type { ActiveTask } from './active-task.ts';

/** Whether a dependency's final state is the outcome that the dependent task requires. */
function isSatisfied(required: DependencyCondition, state: TaskState): boolean {
  if (required === 'any') return true;
  if (required === 'not_ok') return state !== 'completed';
  return required === 'ok' ? state === 'completed' : state === 'failed' || state === 'timeout';
}

/** Whether `Dependents` cancelled the task. A requested cancellation has a `cancelReason`. */
export function wasBlockedByDependency({
  state,
  attempt,
  cancelReason,
}: Pick<TaskRecord, 'state' | 'attempt' | 'cancelReason'>): boolean {
  return state === 'cancelled' && attempt === 0 && cancelReason === null;
}

/** Returns the work that depends on `id` directly or indirectly, each after its own dependencies. */
export function dependentsOf<Work extends { readonly id: string; readonly spec: TaskSpec }>(
  id: string,
  candidates: readonly Work[],
): readonly Work[] {
  const reached = new Set([id]);
  return topologicalOrder(candidates.map((work) => ({ ...work.spec, name: work.id }))).flatMap(
    (at) => {
      const work = candidates[at];
      if (!work || !Object.keys(work.spec.after ?? {}).some((one) => reached.has(one))) return [];
      reached.add(work.id);
      return [work];
    },
  );
}

/** Tracks which tasks are waiting for which dependencies. */
export class Dependents {
  /** Waiting tasks, by the id of the task or job array that they depend on. */
  readonly #waiting = new Map<string, ActiveTask[]>();
  readonly #ended: { readonly id: string; readonly state: TaskState; readonly name: string }[] = [];

  add(task: ActiveTask): void {
    const ids = Object.keys(task.record.spec.after ?? {});
    task.pendingDependencies = new Set(ids);
    for (const id of ids) {
      const others = this.#waiting.get(id);
      if (others) others.push(task);
      else this.#waiting.set(id, [task]);
    }
  }

  /** Returns the tasks that were added with this dependency, until the dependency ends. */
  of(id: string): readonly ActiveTask[] {
    return this.#waiting.get(id) ?? [];
  }

  /** Records that a task or job array has ended. `name` is its display name. */
  ended(id: string, state: TaskState, name: string): void {
    if (this.#waiting.has(id)) this.#ended.push({ id, state, name });
  }

  /**
   * Yields each task that has finished waiting, with the reason why it can never run, or null if it
   * may run. Dependencies that end during the iteration are processed too.
   */
  *released(): Generator<readonly [task: ActiveTask, failure: string | null]> {
    for (let ended = this.#ended.pop(); ended !== undefined; ended = this.#ended.pop()) {
      const { id, state, name } = ended;
      const tasks = this.#waiting.get(id) ?? [];
      this.#waiting.delete(id);
      for (const task of tasks) {
        const { pendingDependencies } = task;
        if (isTerminal(task.record.state) || !pendingDependencies?.delete(id)) continue;
        const required = task.record.spec.after?.[id] ?? 'any';
        if (!isSatisfied(required, state))
          yield [
            task,
            `dependency ${name}:${required} is not satisfied: ${name} ended as ${state}`,
          ];
        else if (pendingDependencies.size === 0) yield [task, null];
      }
    }
  }
}

/**
 * Returns the specs with the names in `after` replaced by ids. Throws INVALID_ARGUMENT if a name is
 * ambiguous or the dependencies form a cycle.
 * @param ids The ids of the tasks, in the order of `specs`.
 */
export function resolveDependencyNames(
  specs: readonly TaskSpec[],
  ids: readonly string[],
): readonly TaskSpec[] {
  if (specs.every(({ after }) => after === undefined)) return specs;
  const order = topologicalOrder(specs);
  const indexes = new Map(order.flatMap((at) => (specs[at]?.name ? [[specs[at].name, at]] : [])));
  return specs.map((spec) => withDependencyIds(spec, (name) => ids[indexes.get(name) ?? -1]));
}

/** Replaces the names for which `idOf` has an id. */
export function withDependencyIds(
  spec: TaskSpec,
  idOf: (name: string) => string | undefined,
): TaskSpec {
  const { after, task_inputs: inputs } = spec;
  if (after === undefined) return spec;
  return {
    ...spec,
    after: Object.fromEntries(
      Object.entries(after).map(([name, required]) => [idOf(name) ?? name, required]),
    ),
    ...(inputs && {
      task_inputs: inputs.map((input) => ({ ...input, task: idOf(input.task) ?? input.task })),
    }),
  };
}

/** Makes a task wait for the success of the tasks whose outputs it reads, unless it names another outcome. */
export function withImpliedDependencies(spec: TaskSpec): TaskSpec {
  if (!spec.task_inputs?.length) return spec;
  const implied = spec.task_inputs.map(({ task }) => [task, 'ok'] as const);
  return { ...spec, after: { ...Object.fromEntries(implied), ...spec.after } };
}

/**
 * Returns the indexes of the specs in topological order. Throws the same errors as
 * `resolveDependencyNames`.
 */
export function topologicalOrder(specs: readonly TaskSpec[]): readonly number[] {
  const indexes = new Map<string, number[]>();
  for (const [at, { name }] of specs.entries()) {
    if (name !== undefined) indexes.set(name, [...(indexes.get(name) ?? []), at]);
  }
  const pendingDependencies = specs.map(({ after = {} }, at) =>
    Object.keys(after).flatMap((name) => {
      const named = indexes.get(name) ?? [];
      if (named.length > 1) throw notUnique(name, specs[at]);
      return named;
    }),
  );
  const before: number[][] = specs.map(() => []);
  for (const [at, others] of pendingDependencies.entries())
    for (const other of others) before[other]?.push(at);
  const left = pendingDependencies.map(({ length }) => length);
  const order = [...left.keys()].filter((at) => left[at] === 0);
  for (const at of order) {
    for (const next of before[at] ?? []) {
      left[next] = (left[next] ?? 0) - 1;
      if (left[next] === 0) order.push(next);
    }
  }
  if (order.length < specs.length) throw cycleError(specs, pendingDependencies, new Set(order));
  return order;
}

function notUnique(name: string, spec: TaskSpec | undefined): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a dependency name is ambiguous', {
    details: `${spec?.name ?? 'a task'} depends on ${JSON.stringify(name)}, but several tasks have that name`,
    suggestion: 'give each task a unique name',
  });
}

function cycleError(
  specs: readonly TaskSpec[],
  pendingDependencies: readonly (readonly number[])[],
  free: ReadonlySet<number>,
): MusterError {
  // Every remaining task waits for another remaining task, so following the edges reaches a cycle.
  const path: number[] = [];
  let at = specs.findIndex((_, index) => !free.has(index));
  while (!path.includes(at)) {
    path.push(at);
    at = pendingDependencies[at]?.find((other) => !free.has(other)) ?? at;
  }
  const names = [...path.slice(path.indexOf(at)), at].map((one) => specs[one]?.name ?? '');
  return new MusterError('INVALID_ARGUMENT', 'the task dependencies form a cycle', {
    details: names.length > 10 ? `${names.slice(0, 10).join(' after ')} …` : names.join(' after '),
    suggestion: 'remove one of these dependencies from the `after` list of its task',
  });
}
