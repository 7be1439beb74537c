import type { MusterClient } from '../client/muster-client.ts';
import { MusterError } from '../lib/errors.ts';
import { elementOf, isGroupId, isTaskId } from '../lib/ids.ts';

/** The group that a text means: by its id, the name of its tasks, or as the last of one's own; null: none. */
export async function groupMeant(client: MusterClient, text: string): Promise<string | null> {
  if (isGroupId(text)) return text;
  if (isTaskId(text) || elementOf(text) !== null) return null;
  try {
    const { group, name } = await client.request('GET /tasks/:id', { id: text });
    return text === '@last' || text === name ? group : null;
  } catch (error) {
    // Whoever asks for the task says so better.
    if (error instanceof MusterError && error.code !== 'UNAVAILABLE') return null;
    throw error;
  }
}
