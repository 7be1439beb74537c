/** API schema and endpoints for schedules (recurring tasks). */
import { ChangePlan, planFields } from '../../../domain/changes/plan.ts';
import { missedRuns, overlaps } from '../../../domain/tasks/schedule-options.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  actionEndpointsFor,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { IsSummary, PolicyWarnings, Spec } from '../api/tasks.ts';

const Cron = Type.String({
  minLength: 1,
  maxLength: 256,
  description:
    'cron expression (minute, hour, day, month, weekday) such as `0 3 * * *`, or a macro such as `@daily`',
});
const Zone = Type.String({ minLength: 1, maxLength: 64, description: 'e.g. Europe/Berlin' });
const Overlap = Type.Enum([...overlaps], {
  description:
    'if the previous run is still active: skip the new run, run both, or cancel the previous run',
});
const Missed = Type.Enum([...missedRuns], {
  description:
    'for runs missed while no controller was running: run once to catch up, or skip them',
});

export const Schedule = namedObject('Schedule', {
  id: Type.String(),
  name: nullable(Type.String({ description: 'name given to the tasks' })),
  cron: Cron,
  zone: Zone,
  overlap: Overlap,
  missed: Missed,
  is_paused: Type.Boolean(),
  next_at: nullable(Time),
  runs: Count,
  skipped: Count,
  last_task_id: nullable(Type.String()),
  last_state: nullable(Type.String({ description: 'state of the last task' })),
  last_at: Type.Optional({ ...Time, description: 'when the last task was created' }),
  owner: Type.String(),
  command: Texts,
  service: Type.Optional(
    Type.String({ description: 'the service with whose settings the command runs' }),
  ),
  share: Type.Optional(Type.String({ description: 'the directory of a batch in a share' })),
  is_summary: IsSummary,
  created_at: Time,
  policy_warnings: PolicyWarnings,
});
export type ScheduleView = Wire<typeof Schedule>;

export const scheduleFields = {
  cron: Cron,
  ...optional({ zone: Zone, overlap: Overlap, missed: Missed, paused: Type.Boolean() }),
  spec: refTo(Spec),
};

const change = actionEndpointsFor('schedule', refTo(Schedule));

export const schedules = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /schedules',
    summary: 'List schedules',
    role: 'viewer',
    output: refTo(Schedule),
  }),
  definitions: endpoint({
    route: 'GET /schedules/definitions',
    summary: 'List the requests that create the schedules as they are',
    description:
      'Only the schedules that the caller may replace. One without a unique name gets a generated one.',
    role: 'submitter',
    output: Type.Array(Type.Object({ id: Type.String(), ...scheduleFields })),
  }),
  plan: endpoint({
    route: 'POST /schedules/plan',
    summary: 'Plan the creation or replacement of a schedule, without changing anything',
    role: 'submitter',
    input: { ...scheduleFields, ...planFields },
    output: ChangePlan,
  }),
  create: endpoint({
    route: 'POST /schedules',
    summary: 'Create a schedule, or replace the one with the same name',
    description: 'To run a task once at a given time, set `start_at` on the task instead.',
    role: 'submitter',
    input: { ...scheduleFields, ...planFields },
    output: refTo(Schedule),
    creates: true,
    audit: ({ cron }) => ({ action: 'schedule.create', subject: '', details: cron }),
  }),
  pause: change('POST /schedules/:id/pause', 'Pause a schedule'),
  resume: change('POST /schedules/:id/resume', 'Resume a paused schedule'),
  run: change('POST /schedules/:id/run', 'Start a run now; its id is in last_task_id'),
  remove: endpoint({
    route: 'DELETE /schedules/:id',
    summary: 'Remove a schedule',
    description: 'Running tasks are not affected.',
    role: 'owner',
    input: { id: Id },
    output: refTo(Schedule),
    audit: ({ id }) => ({ action: 'schedule.remove', subject: id }),
  }),
});
