/** Controller module for schedules. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import { checkPlan, planChange } from '../../../domain/changes/plan.ts';
import { comparableSpec, specLosses } from '../../../domain/changes/spec-changes.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type TaskSpec, withoutControllerFields } from '../../../domain/tasks/spec.ts';
import { MusterError, reworded } from '../../../lib/errors.ts';
import { pick } from '../../../lib/pick.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call, ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Input, type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import { checkOwnerQuota } from '../../../platform/store/controller/collection.ts';
import type { Admission } from '../admission/admission.ts';
import type { BlobAccess } from '../controller/blob-access.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskSubmissions } from '../controller/task-submissions.ts';
import { checkCanReachController } from '../share-batches/model.ts';
import { type ScheduleView, schedules as scheduleEndpoints } from './api.ts';
import { findSchedule, Schedules } from './controller.ts';
import {
  type CopyOfService,
  nextRun,
  type ScheduleProgress,
  type ScheduleRecord,
} from './model.ts';

interface SchedulesDeps {
  readonly copyFor: CopyOfService;
  later(): SubmissionDeps;
}

interface SubmissionDeps {
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly queue: Pick<Queue, 'placement' | 'checkCapacity' | 'flush' | 'wake'>;
  readonly taskSubmissions: Pick<TaskSubmissions, 'policyWarnings'>;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
  readonly secrets: { digestOf(text: string): string };
}

export function schedulesModule(context: ControllerContext, { later, copyFor }: SchedulesDeps) {
  const { store, clock } = context;
  const schedules = new Schedules(store, clock, () => later().queue.wake(), copyFor);
  const module: ControllerModule = {
    start: () => schedules.start(),
    addEndpoints: (endpoints) =>
      endpoints.add(
        scheduleEndpoints,
        scheduleOperations({ ...later(), schedules, clock, address: () => context.address() }),
      ),
  };
  return { ...module, schedules };
}

/** Returns the handlers of the schedule endpoints. */
export function scheduleOperations(
  deps: SubmissionDeps & { readonly schedules: Schedules; readonly clock: Clock } & Pick<
      ControllerContext,
      'address'
    >,
): Operations<typeof scheduleEndpoints, Call> {
  const { schedules, taskSubmissions, access, admission, blobAccess, clock, queue } = deps;
  const view = (schedule: ScheduleRecord) =>
    viewOf(schedule, schedules.progressOf(schedule), clock.wallNow());
  const findForUpdate = (caller: AuthenticatedCaller, id: string): ScheduleRecord => {
    const schedule = findSchedule(deps, caller, id);
    access.require(caller, 'schedule.manage', schedule);
    return schedule;
  };
  const checkRestart = (caller: AuthenticatedCaller, schedule: ScheduleRecord) => {
    admission.check(['restart'], schedule.spec, { caller, work: schedule });
    queue.placement.checkPolicies(schedule.spec, schedule.owner);
  };
  const pause = async (id: string, isPaused: boolean, { caller, commit }: Call) => {
    const schedule = findForUpdate(caller, id);
    if (!isPaused) checkRestart(caller, schedule);
    return view(await schedules.save({ ...schedule, isPaused }, commit));
  };
  /** The schedules that the caller may replace, by unique name. The caller's newest has the plain name. */
  const replaceable = (caller: AuthenticatedCaller) => {
    const byName = new Map<string, ScheduleRecord>();
    const rules = ['schedule.manage', 'service.readSpec', 'data.entrust'] as const;
    const candidates = schedules.all
      .filter((one) => rules.every((rule) => access.may(caller, rule, one)))
      .toSorted((a, b) => Number(access.owns(caller, a)) - Number(access.owns(caller, b)));
    for (const one of candidates.toReversed()) {
      const { name } = one.spec;
      const isUnique = name !== undefined && !byName.has(name);
      byName.set(isUnique ? name : `${one.id}-${Math.floor(one.createdAt).toString(36)}`, one);
    }
    return byName;
  };
  /** The result of the returned function holds until the caller awaits something. */
  const prepare = async (
    request: Input<typeof scheduleEndpoints.create>,
    caller: AuthenticatedCaller,
  ) => {
    const {
      cron,
      zone = 'UTC',
      overlap = 'skip',
      missed = 'run',
      paused: isPaused = false,
    } = request;
    // The schema describes TaskSpec and only the wire type is read-only, so a copy is safe to cast.
    const requested = structuredClone(request.spec as TaskSpec);
    const createdAt = clock.wallNow();
    if (nextRun({ cron, zone }, createdAt) === null) throw neverDue(cron);
    const once = (['after', 'start_at', 'stdin'] as const).find((field) => requested[field]);
    if (once !== undefined) throw onlyOnce(once);
    if (requested.share_batch && overlap !== 'skip') throw cannotOverlap();
    checkCanReachController(requested, deps.address());
    const { name = '' } = requested;
    const stored = [replaceable(caller).get(name)?.spec ?? []].flat();
    const fileSizes = await blobAccess.sizesOf(caller, [requested], { stored });
    return () => {
      const known = replaceable(caller).get(name);
      // The name may only stand for the schedule; see `replaceable`.
      const { name: _name, ...unnamed } = requested;
      const ownName = known ? known.spec.name : requested.name;
      const named = { ...unnamed, ...(ownName !== undefined && { name: ownName }) };
      const spec = admission.admit(named, { caller, fileSizes, work: known });
      if (known) admission.check(['restart'], spec, { caller, work: known });
      else
        checkOwnerQuota(
          'schedules',
          schedules.all,
          caller.principal.actor,
          taskLimits.schedulesMax,
        );
      const identity = known ?? { ...ownedBy(caller.principal), createdAt };
      const next = { ...identity, spec, cron, zone, overlap, missed, isPaused };
      const losses = known ? specLosses(name, known.spec, spec) : [];
      // Accounts can choose the same name independently.
      if (known && !access.owns(caller, known))
        losses.push(`the definition of ${name} by ${known.owner}`);
      const plan = planChange(known && comparable(known), comparable(next), {
        losses,
        showsValues: request.show_values ?? false,
        digestOf: (text) => deps.secrets.digestOf(text),
      });
      return { known, next, plan: plan.action === 'keep' ? { ...plan, losses: [] } : plan };
    };
  };
  return {
    list: (page, { caller }) => {
      const { items, total } = pageOf(schedules.all, page);
      const visible = (one: ScheduleRecord) =>
        access.mayRead(caller, one) ? view(one) : summaryOf(view(one));
      return { items: items.map(visible), total };
    },
    definitions: (_input, { caller }) =>
      [...replaceable(caller)].map(
        ([name, { id, cron, zone, overlap, missed, isPaused, spec }]) => ({
          id,
          cron,
          zone,
          overlap,
          missed,
          ...(isPaused && { paused: true }),
          spec: { ...withoutControllerFields(spec), name },
        }),
      ),
    plan: async (request, { caller }) => (await prepare(request, caller))().plan,
    create: async (request, { caller, commit }) => {
      const { known, next, plan } = (await prepare(request, caller))();
      checkPlan(next.spec.name ?? 'the schedule', plan, request);
      const saved = known
        ? await schedules.save(
            { ...next, id: known.id },
            commit.withAuditFields({ subject: known.id }),
          )
        : await schedules.add(next, commit);
      return { ...view(saved), ...taskSubmissions.policyWarnings(caller, [saved.spec]) };
    },
    pause: ({ id }, call) => pause(id, true, call),
    resume: ({ id }, call) => pause(id, false, call),
    run: async ({ id }, { caller, commit }) => {
      const schedule = findSchedule(deps, caller, id);
      const isGranted = access.hasScheduleGrant(caller, schedule);
      try {
        access.require(caller, 'schedule.start', { ...schedule, isGranted });
      } catch (error) {
        const grant = `muster schedules grant ${schedule.id} ${caller.principal.actor}`;
        throw reworded(error, { suggestion: `its owner can allow that with: ${grant}` });
      }
      checkRestart(caller, schedule);
      queue.checkCapacity(schedule.owner, schedule.spec);
      await schedules.runNow(schedule, commit);
      // Wait until the scheduler has created the task, so that the response contains its id.
      await queue.flush();
      return view(schedule);
    },
    remove: async ({ id }, { caller, commit }) => {
      const schedule = findForUpdate(caller, id);
      const removed = view(schedule);
      await schedules.remove(schedule, commit);
      return removed;
    },
  };
}

function comparable({
  spec,
  cron,
  zone,
  overlap,
  missed,
  isPaused,
}: Omit<ScheduleRecord, 'id'>): object {
  return { ...comparableSpec(spec), cron, zone, overlap, missed, paused: isPaused || undefined };
}

function viewOf(
  schedule: ScheduleRecord,
  { nextAt, runs, skipped, last, lastAt }: ScheduleProgress,
  wallNow: number,
): ScheduleView {
  const { id, spec, cron, zone, overlap, missed, owner } = schedule;
  return {
    id,
    cron,
    zone,
    overlap,
    missed,
    owner,
    runs,
    skipped,
    name: spec.name ?? null,
    is_paused: schedule.isPaused,
    next_at: isoTimeOrNull(schedule.isPaused ? null : (nextAt ?? nextRun(schedule, wallNow))),
    last_task_id: last?.taskId ?? null,
    last_state: last?.state ?? null,
    ...(lastAt !== undefined && { last_at: isoTime(lastAt) }),
    command: spec.command,
    ...(spec.copy_of !== undefined && { service: spec.copy_of }),
    ...(spec.share_batch && { share: spec.share_batch.directory }),
    created_at: isoTime(schedule.createdAt),
  };
}

/** The fields of a schedule that every viewer may see. */
const summaryFields = [
  'id',
  'name',
  'owner',
  'cron',
  'zone',
  'overlap',
  'missed',
  'is_paused',
  'next_at',
  'runs',
  'skipped',
  'last_task_id',
  'last_state',
  'last_at',
  'created_at',
] as const;

function summaryOf(schedule: ScheduleView): ScheduleView {
  return { ...pick(schedule, summaryFields), command: [], is_summary: true };
}

function neverDue(cron: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the cron expression matches no future date', {
    details: cron,
  });
}

function cannotOverlap(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the runs of a batch cannot overlap', {
    details: 'they would write the same files',
    suggestion: 'remove --overlap',
  });
}

function onlyOnce(field: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'this field is not allowed in a schedule', {
    details: `${field} applies only to a task that runs once`,
  });
}
