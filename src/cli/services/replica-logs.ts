/** Prints the output of the current and earlier replicas of one or more services. */

import type { ServiceView } from '../../apps/services/api.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { type LogGroup, type LogOptions, LogPrinter } from '../tasks/log-history.ts';

/** The replicas of one service that are searched, newest first. Each restart or update replaces some. */
const replicasMax = 100;

interface LabelledService {
  readonly service: ServiceView;
  /** Starts each line. */
  readonly name?: string;
}

/** @param list With `follow`, it is called repeatedly to find new replicas. */
export async function printReplicaLogs(
  cli: Cli,
  options: LogOptions,
  list: () => Promise<readonly LabelledService[]>,
): Promise<void> {
  const client = await cli.client();
  const printer = new LogPrinter(cli, client, options);
  const groups: LogGroup[] = [];
  for (const one of await list()) {
    const earlier =
      options.attempt === undefined
        ? await earlierReplicas(client, one.service, printer.since)
        : [];
    groups.push(sourcesOf(one, earlier));
  }
  await printer.print(groups, async () => (await list()).map((one) => sourcesOf(one, [])));
}

async function earlierReplicas(client: MusterClient, service: ServiceView, since: Date) {
  const { name, owner, created_at: createdAt, is_summary: isSummary } = service;
  if (isSummary) {
    throw new MusterError('PERMISSION_DENIED', `the service ${name} belongs to ${owner}`, {
      suggestion: 'its owner can grant access; see: muster services grant --help',
    });
  }
  const { items } = await client.first('GET /tasks', { name, since: createdAt }, replicasMax);
  return items.filter(
    (task) =>
      task.is_replica && !task.is_summary && !(task.ended_at && new Date(task.ended_at) < since),
  );
}

function sourcesOf(
  { service: { tasks = [], replicas, failure }, name = '' }: LabelledService,
  earlier: readonly { readonly id: string; readonly node: string | null }[],
): LogGroup {
  const placed = tasks.filter(({ node }) => node !== null);
  const nodes = new Map([...placed, ...earlier].map(({ id, node }) => [id, node]));
  return [...nodes].map(([id, node]) => {
    const detail =
      id === failure?.task_id ? `(failed version ${failure.version})` : replicas > 1 && node;
    const text = [name, detail].filter(Boolean).join(' ');
    return { id, label: text === '' ? '' : `${text} | ` };
  });
}
