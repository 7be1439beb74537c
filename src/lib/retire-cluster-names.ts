/**
 * Maps the commands and paths of Retire-Cluster, a separate project whose clients Muster
 * supports, to their Muster equivalents, so that errors can suggest the replacement.
 */
import { lookUp } from './pick.ts';

const legacyCommands: Readonly<Record<string, string>> = {
  cluster: 'muster status',
  device: 'muster nodes',
  devices: 'muster nodes',
  monitor: 'muster top',
  export: 'muster nodes --format csv',
};
const legacyPaths: readonly (readonly [start: string, now: string])[] = [
  ['/cli', 'the console: /'],
  ['/dashboard', 'the console: /'],
  ['/api/v1/devices/', 'GET /api/v1/nodes/{id}, or this path below /retire-cluster'],
  ['/api/v1/cluster/', 'GET /api/v1/status, or this path below /retire-cluster'],
  ['/stream/', 'GET /stream/nodes, /stream/tasks or /stream/events'],
];

/** Returns the replacement for a legacy command. */
export function replacementForLegacyCommand(word: string): string | undefined {
  return lookUp(legacyCommands, word);
}

/** Returns the replacement for a legacy URL path. */
export function replacementForLegacyPath(path: string): string | undefined {
  return legacyPaths.find(([start]) => path.startsWith(start))?.[1];
}
