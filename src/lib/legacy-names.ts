/**
 * What people and their scripts know from Retire-Cluster, and what does it here: whoever types the old word
 * reads the new one.
 */
const formerCommands: Readonly<Record<string, string>> = {
  cluster: 'muster status',
  device: 'muster nodes',
  devices: 'muster nodes',
  monitor: 'muster top',
  export: 'muster nodes --format csv',
};
const formerPaths: readonly (readonly [start: string, now: string])[] = [
  ['/cli', 'the console: /'],
  ['/dashboard', 'the console: /'],
  ['/api/v1/devices/', 'GET /api/v1/nodes/{id}'],
  ['/api/v1/cluster/', 'GET /api/v1/status'],
  ['/stream/logs', 'GET /api/v1/tasks/{id}/logs?follow=true'],
  ['/stream/', 'GET /stream/devices, GET /api/v1/events'],
];
const formerFields: Readonly<Record<string, string>> = {
  task_type: 'command, e.g. ["python3", "-c", "print(6 * 7)"]',
  payload: 'command, env and inputs',
};

/** Commands for a first word that none has today. */
export function commandFor(word: string): string | undefined {
  return own(formerCommands, word);
}

/** The request for a path at which there is nothing today. */
export function requestFor(path: string): string | undefined {
  return formerPaths.find(([start]) => path.startsWith(start))?.[1];
}

/** The fields for one that a task does not have today. */
export function fieldFor(name: string): string | undefined {
  return own(formerFields, name);
}

function own(names: Readonly<Record<string, string>>, name: string): string | undefined {
  return Object.hasOwn(names, name) ? names[name] : undefined;
}
