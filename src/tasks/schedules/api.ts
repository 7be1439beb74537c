import { Count, nullable, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  changesOf,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { Spec } from '../api/tasks.ts';
import { missedRuns, overlaps } from './model/schedule.ts';

const Cron = Type.String({
  minLength: 1,
  maxLength: 256,
  description: 'minute, hour, day, month, weekday: `0 3 * * *`; or `@daily` and the like',
});
const Zone = Type.String({ minLength: 1, maxLength: 64, description: 'e.g. Europe/Berlin' });
const Overlap = Type.Enum([...overlaps], {
  description: 'while the run before goes on: leave one out, run it too, or end the one before',
});
const Missed = Type.Enum([...missedRuns], {
  description: 'runs that were due while no controller ran: run once for all of them, or not',
});

export const Schedule = namedObject('Schedule', {
  id: Type.String(),
  name: nullable(Type.String({ description: 'of its tasks' })),
  cron: Cron,
  zone: Zone,
  overlap: Overlap,
  missed: Missed,
  is_paused: Type.Boolean(),
  next_at: nullable(Time),
  runs: Count,
  skipped: Count,
  last_task_id: nullable(Type.String()),
  last_state: nullable(Type.String({ description: 'state of that task' })),
  owner: Type.String(),
  command: Texts,
  created_at: Time,
});
export type ScheduleView = Wire<typeof Schedule>;

const change = changesOf('schedule', refTo(Schedule));

export const schedules = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /schedules',
    summary: 'List tasks that start again and again',
    role: 'viewer',
    output: refTo(Schedule),
  }),
  create: endpoint({
    route: 'POST /schedules',
    summary: 'Have a task start again and again',
    description: 'Once, at a certain time, is `start_at` of a task.',
    role: 'submitter',
    input: {
      spec: refTo(Spec),
      cron: Cron,
      zone: Type.Optional(Zone),
      overlap: Type.Optional(Overlap),
      missed: Type.Optional(Missed),
    },
    output: refTo(Schedule),
    creates: true,
    audit: ({ cron }) => ({ action: 'schedule.create', subject: '', details: cron }),
  }),
  pause: change('POST /schedules/:id/pause', 'Start nothing more, and keep the schedule'),
  resume: change('POST /schedules/:id/resume', 'Go on with a paused schedule'),
  run: change('POST /schedules/:id/run', 'Start a run now, as if it were due: see last_task_id'),
  remove: endpoint({
    route: 'DELETE /schedules/:id',
    summary: 'Delete a schedule',
    description: 'What runs goes on.',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Schedule),
    audit: ({ id }) => ({ action: 'schedule.remove', subject: id }),
  }),
});
