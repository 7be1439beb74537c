/** Resolves a command-line argument to a job array. */

import type { MusterClient } from '../../client/muster-client.ts';
import { numberedArray } from '../../client/workloads.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { MusterError } from '../../lib/errors.ts';
import { elementOf, isArrayId, isTaskId } from '../../lib/ids.ts';

/** Returns the ID of the job array with this ID, task name or job number, or of `@last`. Otherwise null. */
export async function resolveArrayId(client: MusterClient, text: string): Promise<string | null> {
  if (isArrayId(text)) return text;
  if (isTaskId(text) || elementOf(text) !== null) return null;
  const numbered = await numberedArray(client, text);
  if (numbered !== undefined) return numbered;
  try {
    const { array, name } = await client.request('GET /tasks/:id', { id: text });
    return text === '@last' || text === name ? array : null;
  } catch (error) {
    // Report that no job array matches. The caller then looks up a task, which gives a better
    // error.
    if (error instanceof MusterError && error.code !== 'UNAVAILABLE') return null;
    throw error;
  }
}

/**
 * Replaces elements such as `g2.1` with their job array if retrying the array runs exactly those elements.
 * Only a retry of the array completes it and continues its pipeline.
 */
export async function withWholeArrays(
  client: MusterClient,
  texts: readonly string[],
): Promise<readonly string[]> {
  const failed = [];
  for (const text of texts.filter((one) => /\.\d+$/.test(one))) {
    // The retry itself reports a task that cannot be found.
    const task = await client.request('GET /tasks/:id', { id: text }).catch(() => undefined);
    if (task?.array && task.name !== text && isTerminal(task.state) && task.state !== 'completed')
      failed.push({ text, array: task.array, index: task.index });
  }
  let result = texts;
  for (const [id, named] of Map.groupBy(failed, ({ array }) => array)) {
    const array = await client.request('GET /arrays/:id', { id }).catch(() => undefined);
    const count = new Set(named.map(({ index }) => index)).size;
    if (!array || array.is_multi_node || array.done + count !== array.count) continue;
    const replaced = new Set([id, ...named.map(({ text }) => text)]);
    const first = result.findIndex((text) => replaced.has(text));
    result = result.filter((text) => !replaced.has(text)).toSpliced(first, 0, id);
  }
  return result;
}
