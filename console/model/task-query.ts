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

const fields = ['state', 'node', 'owner', 'name', 'kind', 'array', 'program'] as const;
const kinds = ['array', 'replica'];

/** Aliases that match several states. */
const stateAliases: Readonly<Record<string, readonly string[]>> = {
  waiting: ['pending', 'queued'],
  active: ['assigned', 'running'],
  stopped: ['cancelled'],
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
  const { kind, owner } = query;
  if (kind !== undefined && !kinds.includes(kind))
    return invalid(`valid kinds are ${kinds.join(', ')}`);
  return {
    ok: true,
    query: {
      ...query,
      ...(owner && { owner: ownerOf(owner) }),
      ...(states !== taskStates && { state: states.join(',') }),
    },
  };
}

/** The list shows users without their prefix, so the filter accepts that form too. */
function ownerOf(name: string): string {
  return ['local', 'cluster'].includes(name) || name.includes(':') ? name : `user:${name}`;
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
