import type { TaskView } from '../../src/client/client.ts';
import { parseTerms, type Term } from '../../src/lib/filter.ts';

/** In the order of a task's life. */
export const taskStates = [
  'pending',
  'queued',
  'assigned',
  'running',
  'completed',
  'failed',
  'cancelled',
  'timeout',
] as const satisfies readonly TaskView['state'][];

/** What a task stays for good. */
export const endStates: readonly string[] = taskStates.slice(taskStates.indexOf('completed'));

const fields = ['state', 'node', 'owner', 'name', 'group'] as const;

/** Shorthands for several states. */
const groups: Readonly<Record<string, readonly string[]>> = {
  waiting: ['pending', 'queued'],
  active: ['assigned', 'running'],
  bad: ['failed', 'timeout'],
};

export type TaskQuery =
  | { readonly ok: true; readonly query: Readonly<Record<string, string>> }
  | { readonly ok: false; readonly problem: string };

/**
 * The filter of the list of tasks: there may be millions, so the API filters, and knows only these
 * fields. A word without a field is the name of a task.
 */
export function taskQuery(text: string): TaskQuery {
  const query: Record<string, string> = {};
  const bad = (problem: string): TaskQuery => ({ ok: false, problem });
  let wanted: readonly string[] = taskStates;
  for (const term of parseTerms(text)) {
    const { field, operator, value, isNegated } = term;
    const name = fields.find((known) => known === (field ?? 'name'));
    if (name === undefined) {
      return bad(`there is no field ${field}; fields are ${fields.join(', ')}`);
    }
    if (name === 'state') {
      wanted = wanted.filter((state) => isLike(state, term) !== isNegated);
      continue;
    }
    if (isNegated || (operator !== ':' && operator !== '=')) {
      return bad(`tasks are found only by what ${name} is: ${name}:…`);
    }
    if ((query[name] ?? value) !== value) {
      return bad(`a task has one ${name}: quotes keep its words together`);
    }
    query[name] = value;
  }
  if (wanted.length === 0)
    return bad(`no task is in such a state; states are ${taskStates.join(', ')}`);
  return {
    ok: true,
    // A group is one row, unless its tasks are asked for.
    query: { group: 'none', ...query, ...(wanted !== taskStates && { state: wanted.join(',') }) },
  };
}

/** Is it one of the states, or of the groups, that the term names with commas between? */
function isLike(state: string, { operator, value }: Term): boolean {
  const isNamed = value
    .toLowerCase()
    .split(',')
    .some((word) => {
      if (Object.hasOwn(groups, word)) return groups[word]?.includes(state);
      return operator === ':' && word !== '' ? state.includes(word) : state === word;
    });
  return isNamed !== (operator === '!=');
}
