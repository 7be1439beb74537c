/** The next step for each alert whose text does not contain one. */
import { diskFailureRemedy } from '../../../domain/nodes/disk-failure.ts';
import type { AlertRuleName } from './rules.ts';

const remedies: Readonly<Partial<Record<AlertRuleName, (node: string) => string>>> = {
  node_offline: (node) =>
    `Check the power and the network of ${node}, then run \`muster doctor\` on it.`,
  gpu_hot: (node) =>
    `Check its fans and airflow. To start no new tasks there, run \`muster nodes drain ${node}\`.`,
  gpu_lost: (node) => `Run \`muster doctor\` on ${node}. A lost GPU usually needs a reboot.`,
  disk_full: (node) =>
    `See what uses the space with \`muster df --verbose --on ${node}\`, and free some with \`muster prune\`.`,
  disk_failed: (node) => `To repair it, ${diskFailureRemedy(node)}.`,
  memory_full: (node) =>
    `Find the largest tasks with \`muster top --sort memory --filter ${node}\`.`,
  clock_drift: (node) => `Turn on time synchronisation (NTP) on ${node}.`,
  node_fault: (node) => `Run \`muster doctor\` on ${node}.`,
  wrong_result: (node) =>
    `Test the hardware of ${node}. To start no new tasks there, run \`muster nodes drain ${node}\`.`,
  tasks_failed: () => 'List them with `muster tasks list --state failed,timeout`.',
  schedule_failed: () => 'See its latest run with `muster schedules list`.',
  failover_at_risk: () =>
    'Restart or replace the affected controller. `muster admin controllers` shows their states.',
};

/**
 * @param node The name of the alert's node, or the empty string if it has none.
 * @param mountPoint See `Reading`.
 */
export function remedyOf(
  rule: AlertRuleName,
  node: string,
  mountPoint?: string,
): string | undefined {
  // `muster prune` frees space only in the data directory.
  if (rule === 'disk_full' && mountPoint !== undefined)
    return `Delete or move files on that file system, or enlarge it. \`muster df --on ${node}\` shows its free space.`;
  return remedies[rule]?.(node);
}
