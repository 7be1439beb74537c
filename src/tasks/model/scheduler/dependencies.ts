import { MusterError } from '../../../lib/errors.ts';
import type { AfterEnd, TaskSpec } from '../spec.ts';
import { isTerminal, type TaskState } from '../states.ts';
import type { ActiveTask } from './active-tasks.ts';

/** Did it end as the one that runs after it wants it? */
function isAsWanted(wanted: AfterEnd, state: TaskState): boolean {
  if (wanted === 'any') return true;
  return wanted === 'ok' ? state === 'completed' : state === 'failed' || state === 'timeout';
}

/** Which tasks run after which others. */
export class Dependents {
  /** By the id of a task or group. */
  readonly #waiting = new Map<string, ActiveTask[]>();
  readonly #ended: { readonly id: string; readonly state: TaskState; readonly name: string }[] = [];

  add(task: ActiveTask): void {
    const ids = Object.keys(task.record.spec.after ?? {});
    task.waitsFor = new Set(ids);
    for (const id of ids) {
      const others = this.#waiting.get(id);
      if (others) others.push(task);
      else this.#waiting.set(id, [task]);
    }
  }

  /** @param name what people call it */
  ended(id: string, state: TaskState, name: string): void {
    if (this.#waiting.has(id)) this.#ended.push({ id, state, name });
  }

  /** Those that wait no more, and why they never run; null: they may now. What ends meanwhile counts, too. */
  *released(): Generator<readonly [task: ActiveTask, failure: string | null]> {
    for (let ended = this.#ended.pop(); ended !== undefined; ended = this.#ended.pop()) {
      const { id, state, name } = ended;
      const tasks = this.#waiting.get(id) ?? [];
      this.#waiting.delete(id);
      for (const task of tasks) {
        const { waitsFor } = task;
        if (isTerminal(task.record.state) || !waitsFor?.delete(id)) continue;
        const wanted = task.record.spec.after?.[id] ?? 'any';
        if (!isAsWanted(wanted, state))
          yield [task, `${name} is ${state}, and it was to run after ${name}:${wanted}`];
        else if (waitsFor.size === 0) yield [task, null];
      }
    }
  }
}

/**
 * The same tasks, which name each other by their ids and no more by their names. Throws INVALID_ARGUMENT when
 * a name is not unique, or when tasks wait for each other.
 * @param ids of the tasks, in their order
 */
export function linked(specs: readonly TaskSpec[], ids: readonly string[]): readonly TaskSpec[] {
  if (specs.every(({ after }) => after === undefined)) return specs;
  const order = inOrder(specs);
  const places = new Map(order.flatMap((at) => (specs[at]?.name ? [[specs[at].name, at]] : [])));
  return specs.map((spec) => {
    if (spec.after === undefined) return spec;
    const after = Object.entries(spec.after).map(([name, wanted]) => {
      const at = places.get(name);
      return [at === undefined ? name : (ids[at] ?? name), wanted] as const;
    });
    return { ...spec, after: Object.fromEntries(after) };
  });
}

/** Places of the tasks in an order in which each comes after those that it names. Throws as `linked` does. */
export function inOrder(specs: readonly TaskSpec[]): readonly number[] {
  const places = new Map<string, number[]>();
  for (const [at, { name }] of specs.entries()) {
    if (name !== undefined) places.set(name, [...(places.get(name) ?? []), at]);
  }
  const waitsFor = specs.map(({ after = {} }, at) =>
    Object.keys(after).flatMap((name) => {
      const named = places.get(name) ?? [];
      if (named.length > 1) throw notUnique(name, specs[at]);
      return named;
    }),
  );
  const before: number[][] = specs.map(() => []);
  for (const [at, others] of waitsFor.entries())
    for (const other of others) before[other]?.push(at);
  const left = waitsFor.map(({ length }) => length);
  const order = [...left.keys()].filter((at) => left[at] === 0);
  for (const at of order) {
    for (const next of before[at] ?? []) {
      left[next] = (left[next] ?? 0) - 1;
      if (left[next] === 0) order.push(next);
    }
  }
  if (order.length < specs.length) throw inCircles(specs, waitsFor, new Set(order));
  return order;
}

function notUnique(name: string, spec: TaskSpec | undefined): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a task cannot run after several with one name', {
    details: `${spec?.name ?? 'one'} is to run after ${JSON.stringify(name)}, and there is more than one`,
    suggestion: 'give each a name of its own',
  });
}

function inCircles(
  specs: readonly TaskSpec[],
  waitsFor: readonly (readonly number[])[],
  free: ReadonlySet<number>,
): MusterError {
  // Whoever is left waits for one that is left: going on like this leads into a circle.
  const path: number[] = [];
  let at = specs.findIndex((_, index) => !free.has(index));
  while (!path.includes(at)) {
    path.push(at);
    at = waitsFor[at]?.find((other) => !free.has(other)) ?? at;
  }
  const names = [...path.slice(path.indexOf(at)), at].map((one) => specs[one]?.name ?? '');
  return new MusterError('INVALID_ARGUMENT', 'tasks wait for each other', {
    details: names.length > 10 ? `${names.slice(0, 10).join(' after ')} …` : names.join(' after '),
    suggestion: 'take one of these out of its after',
  });
}
