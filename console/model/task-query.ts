/** Translates the task list's filter text into API query parameters. */

import type { TaskView } from '../../src/client/client.ts';
import { jobFields } from '../../src/core/tasks/model/job-columns.ts';
import { parseTerms, type Term } from '../../src/lib/filter.ts';
import { parseListFilter } from '../../src/lib/list-query.ts';
import { durationOf } from './amounts.ts';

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

/** The fields that select a list of their own, and so must match exactly. */
const listFields = ['kind', 'array', 'program', 'schedule'];
const numberFields = ['took', 'exit', 'attempt'];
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
 * Parses the task filter. The terms that an index of the controller serves become parameters of their own,
 * and the others stay in `filter`.
 */
export function taskQuery(text: string): TaskQuery {
  const query: Record<string, string> = {};
  const others: string[] = [];
  const invalid = (problem: string): TaskQuery => ({ ok: false, problem });
  let states: readonly string[] = taskStates;
  for (const term of parseTerms(text)) {
    const { field, operator, value, isNegated } = term;
    if (field !== null && /[<>]/.test(operator) && !numberFields.includes(field) && isKnown(field))
      return invalid(`${field} is not a number; you can compare ${numberFields.join(', ')}`);
    if (field === 'state') {
      states = states.filter((state) => matchesState(state, term) !== isNegated);
    } else if (field !== null && listFields.includes(field)) {
      if (isNegated || operator === '!=' || (query[field] ?? value) !== value)
        return invalid(`${field}: selects one list, and cannot be negated or repeated`);
      query[field] = value;
    } else if (!isKnown(field)) {
      return invalid(`unknown field ${field}; valid fields are ${fieldNames.join(', ')}`);
    } else {
      const operand = field === 'took' ? durationOf(value) : value;
      if (operand === null) return invalid('took needs a duration with a unit, such as took>90s');
      others.push(termText({ ...term, value: String(operand) }));
    }
  }
  if (states.length === 0)
    return invalid(`no state matches; valid states are ${taskStates.join(', ')}`);
  if (query.kind !== undefined && !kinds.includes(query.kind))
    return invalid(`valid kinds are ${kinds.join(', ')}`);
  const filter = others.join(' ');
  const parsed = parseListFilter(filter, fields);
  if (!parsed.ok) return invalid(parsed.problem);
  return {
    ok: true,
    query: {
      ...query,
      ...(filter !== '' && { filter }),
      ...(states !== taskStates && { state: states.join(',') }),
    },
  };
}

const fields = jobFields(() => 0);
const fieldNames = [...Object.keys(fields), ...listFields];
const isKnown = (field: string | null) => field === null || fieldNames.includes(field);

function termText({ field, operator, value, isNegated }: Term): string {
  const quoted = value.includes('"') ? value : `"${value}"`;
  return `${isNegated ? '-' : ''}${field === null ? '' : field + operator}${quoted}`;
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
