/** Parses the query parameters that select tasks. */

import { type TaskState, taskStates, taskTransitions } from '../../../domain/tasks/states.ts';
import { invalidField } from '../../../lib/errors.ts';
import type { TaskFilter } from '../../../platform/store/ports.ts';

/** Builds a task filter from query parameters. Throws INVALID_ARGUMENT. */
export function taskFilterOf(query: {
  readonly state?: string;
  readonly node?: string;
  readonly owner?: string;
  readonly name?: string;
  readonly array?: string;
}): TaskFilter {
  const { state, node, owner, name, array } = query;
  return {
    ...(state !== undefined && { states: statesOf(state) }),
    ...(node !== undefined && { nodeId: node }),
    ...(owner !== undefined && { owner }),
    ...(name !== undefined && { name }),
    ...(array !== undefined && { group: array === 'none' ? null : array.toLowerCase() }),
  };
}

function statesOf(text: string): TaskState[] {
  const isState = (word: string): word is TaskState => Object.hasOwn(taskTransitions, word);
  return text.split(',').map((word) => {
    if (isState(word)) return word;
    throw invalidField('state', {
      details: `${JSON.stringify(word.slice(0, 40))} is not one of: ${taskStates.join(', ')}`,
    });
  });
}

/** Parses the `since` parameter to ms since 1970. Throws INVALID_ARGUMENT. */
export function timeOf(text: string): number {
  const at = Date.parse(text);
  if (!Number.isNaN(at)) return at;
  throw invalidField('since', {
    details: `${JSON.stringify(text)} is not a valid time`,
    suggestion: 'use ISO 8601, such as 2026-01-31T12:00:00Z',
  });
}
