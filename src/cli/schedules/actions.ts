/** Handlers for `muster schedules`, `--every` and `--at`. */
import { Cron } from 'croner';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { ScheduleView } from '../../core/tasks/schedules/api.ts';
import { diffFields, withoutValues } from '../../domain/changes/field-diff.ts';
import { comparableSpec } from '../../domain/changes/spec-changes.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { commandText } from '../../lib/command-text.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Cli, listing } from '../cli.ts';
import { type PlanFlags, reviewPlan, valueFields } from '../plan.ts';
import { columnsOf, columnsWithin, viewOf } from '../render/column.ts';
import { printPolicyWarnings, printStatus } from '../tasks/notices.ts';
import { localFlags, type RunOptions } from '../tasks/spec.ts';

type Arguments = readonly string[];

/** The default time zone is the user's, wherever the cluster is. */
const localZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Handles `--every`. */
export async function createSchedule(
  cli: Cli,
  spec: TaskSpec,
  options: RunOptions & PlanFlags,
): Promise<number> {
  const { every: cron = '', zone = localZone(), overlap, missed } = options;
  const timing = { cron, zone, ...(overlap && { overlap }), ...(missed && { missed }) };
  const plan = await cli.request('POST /schedules/plan', { spec, ...timing, ...valueFields(cli) });
  const consent = await reviewPlan(cli, `schedule ${spec.name ?? cron}`, plan, options);
  if (typeof consent === 'number') return consent;
  const schedule = await cli.request('POST /schedules', { spec, ...timing, ...consent });
  await printPolicyWarnings(cli, schedule);
  if (cli.format === 'table') await cli.out.write(`${schedule.id}\n`);
  else await cli.showOne(scheduleView, schedule);
  const next = schedule.next_at === null ? 'never' : localTime(schedule.next_at, schedule.zone);
  printStatus(cli, `muster: first run: ${next} (${schedule.zone})`);
  const hasInput = localFlags(options.input).length > 0;
  const hasFiles = spec.sync ?? spec.input_directories ?? spec.inputs?.some((it) => !it.directory);
  const source = options.sync ? '--sync' : hasInput ? '--input' : 'its command';
  if (hasFiles && (hasInput || !spec.share_batch))
    await cli.note(
      `muster: every run gets the files of ${source} as they are today; ${spec.share_batch ? 'only the files of the items come from --share' : 'to process the files of each day, use: muster map --share NAME --every …'}`,
    );
  return 0;
}

/**
 * Converts the value of `--at` to an ISO 8601 timestamp. `02:00` means the next occurrence of that
 * time; `2026-12-24 18:00` is absolute. Throws INVALID_ARGUMENT if the time is invalid or in the
 * past.
 */
export function startTime(text: string, zone = localZone()): string {
  const [, hour, minute] = /^(\d{1,2}):(\d{2})$/.exec(text) ?? [];
  const isDay = /^\d{4}-\d{2}-\d{2}[ T]\d{2}:\d{2}(:\d{2})?$/.test(text);
  const day = text.replace(' ', 'T').replace(/T\d{2}:\d{2}$/, '$&:00');
  try {
    const pattern = hour === undefined ? day : `${minute} ${hour} * * *`;
    const next =
      hour === undefined && !isDay
        ? new Date(/\d{4}-\d{2}-\d{2}T.*(Z|[+-]\d{2}:?\d{2})$/.test(text) ? text : Number.NaN)
        : new Cron(pattern, { paused: true, timezone: zone }).nextRun();
    if (next !== null && next.getTime() > Date.now()) return next.toISOString();
  } catch {
    // Reported below as an invalid time.
  }
  throw new MusterError(
    'INVALID_ARGUMENT',
    `--at: '${text.slice(0, 64)}' is not a valid future time`,
    {
      suggestion: "use 02:00, '2026-12-24 18:00' or 2026-12-24T18:00:00Z",
    },
  );
}

export async function showSchedule(cli: Cli, [id = '']: Arguments): Promise<void> {
  const all = await cli.request('GET /schedules/definitions');
  const found = all.find((it) => it.id === id) ?? all.find(({ spec }) => spec.name === id);
  if (found === undefined)
    throw new MusterError('NOT_FOUND', 'you have no such schedule', {
      suggestion: 'see: muster schedules list',
    });
  const { spec, ...timing } = found;
  // The wire type is a read-only TaskSpec.
  const specFields = comparableSpec(spec as TaskSpec);
  const fields = diffFields({}, { ...timing, name: spec.name, ...specFields });
  const shown = valueFields(cli).show_values ? fields : withoutValues(fields);
  const columns = shown.map(({ field, after }) => ({
    key: field,
    title: field,
    value: () => after,
  }));
  await cli.showOne({ id: () => found.id, columns }, found);
}

/** Runs a schedule now and prints the task ID, as `muster run --detach` does. */
export async function runSchedule(cli: Cli, [id = '']: Arguments): Promise<void> {
  const schedule = await cli.request('POST /schedules/:id/run', { id });
  if (cli.format === 'table') await cli.out.write(`${schedule.last_task_id ?? ''}\n`);
  else await cli.showOne(scheduleView, schedule);
}

export const changeSchedule =
  (action: 'pause' | 'resume') =>
  async (cli: Cli, [id = '']: Arguments): Promise<void> => {
    const schedule = await cli.request(`POST /schedules/:id/${action}`, { id });
    const next = action === 'resume' ? `; next run: ${nextText(schedule)}` : '';
    await cli.showChanges(scheduleView, [schedule], `${action}d the schedule ${id}${next}`);
  };

export async function removeSchedule(cli: Cli, ids: Arguments): Promise<void> {
  for (const id of ids) {
    await cli.request('DELETE /schedules/:id', { id });
    await cli.note(`removed the schedule ${id}`);
  }
}

const scheduleView = viewOf<ScheduleView>('id', {
  id: {},
  name: { mayShrink: true },
  cron: { title: 'schedule' },
  zone: {},
  next_at: { title: 'next', text: nextText },
  runs: { align: 'right' },
  last_state: { title: 'last' },
  last_task_id: { title: 'last task' },
  last_at: [],
  command: {
    value: ({ command }) => commandText(command),
    as: commandText,
    mayShrink: true,
  },
  service: [],
  share: [],
  overlap: [],
  missed: [],
  is_paused: [],
  skipped: [],
  owner: [],
  created_at: [],
  policy_warnings: [],
  is_summary: [],
});

export const listSchedules = listing(
  scheduleView,
  async (cli) => (await cli.client()).all('GET /schedules'),
  "no schedules; try: muster run --every '0 3 * * *' -- ./backup.sh",
);

export async function listRuns(cli: Cli, [text = '']: Arguments): Promise<void> {
  const client = await cli.client();
  const all = await client.all('GET /schedules');
  const named = all.filter(({ name }) => name === text);
  const schedule =
    all.find(({ id }) => id === text.toLowerCase()) ??
    named.findLast((it) => !it.is_summary) ??
    named.at(-1);
  if (schedule === undefined)
    throw new MusterError('NOT_FOUND', 'there is no such schedule', {
      suggestion: 'see: muster schedules list',
    });
  const counts = columnsOf<Partial<NonNullable<TaskView['batch']>>>({
    items: { align: 'right' },
    up_to_date: { title: 'up to date', align: 'right' },
    completed: { align: 'right' },
    failed: { align: 'right' },
  });
  const duration = { as: (ms: number) => formatDuration(Math.round(ms)), align: 'right' } as const;
  const columns = [
    ...columnsOf<TaskView>({
      id: { title: 'task' },
      created_at: { title: 'date', as: (time) => localTime(time, schedule.zone) },
      state: {},
    }),
    ...(schedule.share === undefined
      ? []
      : columnsWithin((run: TaskView) => run.batch ?? {}, counts)),
    ...columnsOf<TaskView>({ execution_ms: { title: 'time', ...duration } }),
    ...columnsWithin(
      (run: TaskView) => ({ cpu_ms: (run.batch ?? run.usage)?.cpu_ms ?? null }),
      columnsOf<{ cpu_ms: number | null }>({ cpu_ms: { title: 'cpu time', ...duration } }),
    ),
  ];
  const runs = await client.all('GET /tasks', { schedule: schedule.id });
  const empty = `no runs yet; start one with: muster schedules run ${schedule.id}`;
  await cli.showList({ id: ({ id }) => id, columns }, runs, empty);
}

/** Formats the next run in the schedule's time zone. */
function nextText({ next_at: nextAt, is_paused: isPaused, zone }: ScheduleView): string {
  if (nextAt === null) return isPaused ? 'paused' : 'never';
  return localTime(nextAt, zone);
}

/**
 * Formats a time as `Thu 24 Dec 18:00`.
 * @param time An ISO 8601 timestamp.
 */
function localTime(time: string, zone: string | undefined): string {
  const options = { weekday: 'short', day: 'numeric', month: 'short' } as const;
  const clock = { hour: '2-digit', minute: '2-digit', hourCycle: 'h23', timeZone: zone } as const;
  return new Date(time).toLocaleString('en-GB', { ...options, ...clock }).replaceAll(',', '');
}
