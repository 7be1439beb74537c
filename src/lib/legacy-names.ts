/**
 * Maps the commands, paths and fields of Retire-Cluster, a separate project whose clients Muster
 * supports, to their Muster equivalents, so that errors can suggest the replacement.
 */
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
  ['/api/v1/devices/', 'GET /api/v1/nodes/{id}'],
  ['/api/v1/cluster/', 'GET /api/v1/status'],
  ['/stream/logs', 'GET /api/v1/tasks/{id}/logs?follow=true'],
  ['/stream/', 'GET /stream/devices, GET /api/v1/events'],
];
const legacyFields: Readonly<Record<string, string>> = {
  task_type: 'command, e.g. ["python3", "-c", "print(6 * 7)"]',
  payload: 'command, env and inputs',
};

/** Returns the replacement for a legacy command. */
export function replacementForLegacyCommand(word: string): string | undefined {
  return lookUp(legacyCommands, word);
}

/** Returns the replacement for a legacy URL path. */
export function replacementForLegacyPath(path: string): string | undefined {
  return legacyPaths.find(([start]) => path.startsWith(start))?.[1];
}

/** Returns the replacement for a legacy task field. */
export function replacementForLegacyField(name: string): string | undefined {
  return lookUp(legacyFields, name);
}

function lookUp(names: Readonly<Record<string, string>>, name: string): string | undefined {
  return Object.hasOwn(names, name) ? names[name] : undefined;
}
