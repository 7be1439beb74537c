/** Translates the task list's filter text into API query parameters. */
import type { TaskView } from '../../src/client/client.ts';
import { parseTerms, type Term } from '../../src/lib/filter.ts';

/** All task states, in lifecycle order. */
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

/** The terminal states. */
export const endStates: readonly string[] = taskStates.slice(taskStates.indexOf('completed'));

const fields = ['state', 'node', 'owner', 'name', 'array'] as const;

/** Aliases that match several states. */
const stateAliases: Readonly<Record<string, readonly string[]>> = {
  waiting: ['pending', 'queued'],
  active: ['assigned', 'running'],
  bad: ['failed', 'timeout'],
};

export type TaskQuery =
  | { readonly ok: true; readonly query: Readonly<Record<string, string>> }
  | { readonly ok: false; readonly problem: string };

/**
 * Parses the task filter. There may be millions of tasks, so filtering happens on the server and
 * supports only a few fields. A term without a field matches the task name.
 */
export function taskQuery(text: string): TaskQuery {
  const query: Record<string, string> = {};
  const invalid = (problem: string): TaskQuery => ({ ok: false, problem });
  let states: readonly string[] = taskStates;
  for (const term of parseTerms(text)) {
    const { field, operator, value, isNegated } = term;
    const wanted = field ?? 'name';
    const name = fields.find((known) => known === wanted);
    if (name === undefined) {
      return invalid(`unknown field ${field}; valid fields are ${fields.join(', ')}`);
    }
    if (name === 'state') {
      states = states.filter((state) => matchesState(state, term) !== isNegated);
      continue;
    }
    if (isNegated || (operator !== ':' && operator !== '=')) {
      return invalid(`the ${name} filter supports only exact matches: ${name}:…`);
    }
    if ((query[name] ?? value) !== value) {
      return invalid(`only one ${name} is allowed; quote values that contain spaces`);
    }
    query[name] = value;
  }
  if (states.length === 0)
    return invalid(`no state matches; valid states are ${taskStates.join(', ')}`);
  return {
    ok: true,
    // Hide the tasks of job arrays unless the filter names an array, because each array has its own
    // row.
    query: { array: 'none', ...query, ...(states !== taskStates && { state: states.join(',') }) },
  };
}

/** Tests a state against a term with comma-separated states or aliases. */
function matchesState(state: string, { operator, value }: Term): boolean {
  const isNamed = value
    .toLowerCase()
    .split(',')
    .some((word) => {
      if (Object.hasOwn(stateAliases, word)) return stateAliases[word]?.includes(state);
      return operator === ':' && word !== '' ? state.includes(word) : state === word;
    });
  return isNamed !== (operator === '!=');
}
