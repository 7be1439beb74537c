/** The order in which the directories of `src` may depend on each other. */

/** A feature may import only the features before it. Add a new one here and to ARCHITECTURE.md. */
export const featureOrder: readonly string[] = [
  'lib',
  'domain',
  'platform',
  'execution',
  'cluster/install',
  'cluster/accounts',
  'cluster/access',
  'cluster/events',
  'cluster/membership',
  'core/scheduler',
  'core/task-files',
  'core/nodes',
  'core/worker',
  'core/packages',
  'core/tasks',
  'core/terminals',
  'core/high-availability',
  'core/policy',
  'core/pools',
  'core/sleep',
  'apps/memory',
  'apps/gateway',
  'apps/services',
  'apps/secrets',
  'apps/volumes',
  'apps/backups',
  'apps/shares',
  'apps/compose',
  'apps/recovery',
  'apps/slurm',
  'observability',
  'client',
  'interfaces/web',
  'interfaces/compat',
  'interfaces/mcp',
  'interfaces/memory-server',
  'privileged',
  'daemon',
  'cli',
];

/** Returns the entry of `featureOrder` that contains a path, which is relative to the repository's root. */
export function featureOf(path: string): string | undefined {
  return featureOrder.find((feature) => path.startsWith(`src/${feature}/`));
}
