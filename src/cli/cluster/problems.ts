/** Reads and formats the problems of the cluster for `muster status`. */

import type { MusterClient } from '../../client/muster-client.ts';
import { arraysMax, type Problem, problemsOf } from '../../client/problems.ts';
import { gpuProblemOf } from '../../domain/nodes/gpu-problem.ts';
import { printable } from '../../lib/printable.ts';
import type { StatusView } from '../../observability/status/api.ts';

/**
 * Never rejects, because the status must still appear if a key's scopes exclude a list, or the
 * store has failed. Returns null if the alerts, the services or the nodes cannot be read.
 */
export async function readProblems(
  client: MusterClient,
  { store }: StatusView,
): Promise<readonly Problem[] | null> {
  const lists = await Promise.all([
    client.request('GET /alerts'),
    client.all('GET /services'),
    client.all('GET /nodes'),
    client.all('GET /gpus').then(
      (gpus) => gpus.map((gpu) => ({ ...gpu, problem: gpuProblemOf(gpu) ?? null })),
      () => [],
    ),
    client.first('GET /arrays', {}, arraysMax).then(
      ({ items }) => items,
      () => [],
    ),
    client.request('GET /application-backups').catch(() => []),
    client.request('GET /nodes/requests').catch(() => []),
    client.request('GET /alerts/silences').catch(() => []),
  ]).catch(() => null);
  if (lists === null) return null;
  const [alerts, services, nodes, gpus, arrays, backups, joinRequests, silences] = lists;
  const facts = { store, alerts, services, nodes, gpus, arrays, backups, joinRequests, silences };
  return problemsOf(facts, Date.now());
}

/** The section lists at most this many problems. */
const shownMax = 20;

/** Returns the section that follows the table, or the empty string if there is no problem. */
export function problemsSection(problems: readonly Problem[]): string {
  if (problems.length === 0) return '';
  const lines = problems
    .slice(0, shownMax)
    .flatMap(({ text, remedy }) => [`  ${text}`, ...(remedy ? [`    ${remedy}`] : [])]);
  if (problems.length > shownMax) lines.push(`  and ${problems.length - shownMax} more`);
  return `\nNEEDS ATTENTION\n${lines.map((line) => printable(line)).join('\n')}\n`;
}
