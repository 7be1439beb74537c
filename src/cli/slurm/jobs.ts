/** Selects jobs with the filters that the commands share, and derives the values that they print. */

import { constants } from 'node:os';
import type { JobView } from '../../apps/slurm/api.ts';
import { defaultPartition } from '../../apps/slurm/model/job-state.ts';
import { stateCodes } from '../../apps/slurm/model/manual.ts';
import type { Options } from '../../apps/slurm/model/options.ts';
import { expandHosts, formatRanges, invalid, splitList } from '../../apps/slurm/model/values.ts';
import type { Cli } from '../cli.ts';
import { loginName } from './command.ts';

/** With `indexes`, the row stands for several elements of a job array that have not started. */
export type Job = JobView & { readonly indexes?: string };

/** Keeps the URL of a request short. */
const idsPerRequest = 200;

function statesOf(list: string): readonly string[] {
  return splitList(list.toUpperCase()).flatMap((word) => {
    const states = Object.entries(stateCodes).filter(
      (names) => word === 'ALL' || names.includes(word),
    );
    if (states.length === 0) throw invalid(`Invalid job state specified: ${word}`);
    return states.map(([state]) => state);
  });
}

export async function findJobs(
  cli: Cli,
  filters: Options,
  period: { readonly active?: boolean; readonly ended_since?: string } = {},
): Promise<readonly Job[]> {
  const { jobs, name, user, states = 'all', partition, account, qos, nodelist } = filters;
  const me = loginName(cli);
  const users = 'me' in filters || user === String(process.getuid?.()) ? me : user;
  const wanted = statesOf(states);
  const ids = [...splitList(jobs ?? '')];
  const found = new Map<string, JobView>();
  do {
    const query = {
      ...period,
      me,
      users,
      names: name,
      ...('duplicates' in filters && { duplicates: true }),
      jobs: jobs && ids.splice(0, idsPerRequest).join(),
    };
    for (let from: number | null = 0; from !== null;) {
      const page: { jobs: readonly JobView[]; next: number | null } = await cli.request(
        'GET /slurm/jobs',
        { ...query, from },
      );
      for (const job of page.jobs) found.set(`${job.id} ${job.restarts}`, job);
      from = page.next;
    }
  } while (ids.length > 0);
  const nodes = nodelist && expandHosts(nodelist).join();
  const has = (list: string | undefined, value = '?') =>
    list?.split(',').some((one) => value.split(',').includes(one)) ?? true;
  return [...found.values()]
    .filter((job) => wanted.includes(job.state) && has(partition, partitionOf(job)))
    .filter((job) => has(account, job.details['account']) && has(nodes, job.node ?? undefined))
    .filter((job) => has(qos, qosOf(job)))
    .sort((a, b) => a.id - b.id);
}

/** Slurm's controller forgets a job five minutes after it has ended. */
export const recently = () => ({ ended_since: new Date(Date.now() - 300_000).toISOString() });

export function collapseArrays(jobs: readonly Job[]): readonly Job[] {
  const groups = Map.groupBy(jobs, (job) =>
    job.array && job.started_at === null ? `${job.array.id} ${job.state}` : job,
  );
  return [...groups.values()].flatMap((group) => {
    const [first] = group;
    if (!first?.array || first.started_at !== null) return group;
    const { id, max_running: limit } = first.array;
    const ranges = formatRanges(group.map(({ array }) => array?.index ?? 0));
    return { ...first, id, indexes: limit ? `${ranges}%${limit}` : ranges };
  });
}

export function idOf({ id, array, indexes }: Job): string {
  return array ? `${array.id}_${indexes ? `[${indexes}]` : array.index}` : String(id);
}

export const partitionOf = ({ details }: Job): string => details['partition'] ?? defaultPartition;

export const qosOf = ({ details }: Job): string => details['qos'] ?? 'normal';

export function elapsedMs({ started_at: start, ended_at: end }: Job): number {
  return start === null
    ? 0
    : Math.max(0, (end === null ? Date.now() : Date.parse(end)) - Date.parse(start));
}

/** Returns when the job has ended, or will reach its time limit. */
export function endOf({ started_at: start, ended_at: end, timeout_ms: limit }: Job): string | null {
  return end ?? (start && limit ? new Date(Date.parse(start) + limit).toISOString() : null);
}

export function exitOf({
  exit_code: code,
  signal,
  state,
}: Job): readonly [code: number, signal: number] {
  if (state === 'OUT_OF_MEMORY') return [0, 125];
  // See job.sh.
  if (code === 181) return [0, 53];
  const number = Object.entries(constants.signals).find(([name]) => name === signal)?.[1];
  return [code ?? Number(state === 'FAILED' && !number), number ?? 0];
}
