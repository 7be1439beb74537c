/** Reads what a cluster lists and stores, in forms that two versions can compare. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { nodeSocketPath } from '../../../src/lib/data-directory.ts';
import type { Installation } from '../installation.ts';

/** The routes that list stored state, each with the fields that change by themselves. */
const routes: Readonly<Record<string, readonly string[]>> = {
  alerts: [],
  'alerts/channels': ['last_failed_at'],
  // A description is wording, which any release can change.
  'alerts/rules': ['description'],
  'alerts/silences': [],
  // The baseline called the field `colocation` by this name.
  'application-backups': ['shares'],
  arrays: [],
  'arrays/g1/elements': [],
  ca: [],
  certificates: [],
  cluster: [],
  'data-operations': [],
  grants: [],
  'image-updates': [],
  'join/codes': [],
  keys: [],
  nodes: [
    'speed',
    'version',
    'cpu_usage',
    'memory_usage',
    'disk_usage',
    'temperature',
    'clock_drift_s',
    'network_bytes_per_s',
    'transfer_bytes_per_second',
    'uptime_s',
    'last_seen_at',
  ],
  policies: [],
  pools: [],
  projects: ['usage'],
  'projects/shop/history': [],
  'projects/shop/source': [],
  replications: ['age_ms'],
  schedules: [],
  'schedules/definitions': [],
  secrets: [],
  services: ['usage'],
  'services/web/definition': [],
  'services/web/history': [],
  sessions: [],
  shares: [],
  'slurm/jobs': [],
  tasks: ['usage'],
  'tasks/copy/receipt': [],
  'tasks/train/checkpoint': [],
  'user-invitations': [],
  users: [],
  volumes: ['size_bytes', 'age_ms'],
};

/** The names that routes had in the baseline, before the API was first released. */
const baselineRoutes: Readonly<Record<string, string>> = {
  'application-backups': 'volume-backups',
  'data-operations': 'volume-operations',
  replications: 'volume-replications',
};

/** Yields the path and the value of each scalar in a JSON value. */
function* leavesOf(
  value: unknown,
  path: readonly string[],
): Generator<[readonly string[], unknown]> {
  if (typeof value !== 'object' || value === null) yield [path, value];
  else for (const [key, inner] of Object.entries(value)) yield* leavesOf(inner, [...path, key]);
}

/** Returns lines such as `users.0.name = "ben"`. */
export async function listedValues(
  { home, run }: Installation,
  { isBaseline = false } = {},
): Promise<ReadonlySet<string>> {
  const lines = new Set<string>();
  for (const [route, volatile] of Object.entries(routes)) {
    const name = (isBaseline && baselineRoutes[route]) || route;
    const request = `curl -sS --fail-with-body --unix-socket ${nodeSocketPath(home)} http://node/api/v1/${name}`;
    for (const [path, value] of leavesOf(JSON.parse(await run(request)).data, [route])) {
      if (!path.some((key) => volatile.includes(key)))
        lines.add(`${path.join('.')} = ${JSON.stringify(value)}`);
    }
  }
  return lines;
}

/**
 * Returns the fields of the documents in a manual backup by collection, as lines such as `limits.weight`.
 * Indices, ids and hashes become `*`, because they differ between clusters.
 */
export function storedFields(backup: string): ReadonlyMap<string, ReadonlySet<string>> {
  using database = new DatabaseSync(join(backup, 'store.sqlite'), { readOnly: true });
  const collections = new Map<string, Set<string>>();
  for (const { collection, body } of database.prepare('select * from documents').all()) {
    const fields = collections.get(String(collection)) ?? new Set();
    for (const [path] of leavesOf(JSON.parse(String(body)), []))
      fields.add(path.map((key) => (/^[a-z_]+(256)?$/i.test(key) ? key : '*')).join('.'));
    collections.set(String(collection), fields);
  }
  return collections;
}
