/** Command definitions for schedules. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineGrants } from '../grants/commands.ts';

/** Defines `schedules`. */
export function define(program: MusterCommand, run: Run): void {
  const schedules = group(program, 'schedules', 'manage recurring tasks and batches');
  const actions = () => import('./actions.ts');
  const examples = [['muster schedules list', 'next run and last result']] as const;
  leaf(schedules, 'list', 'list schedules', examples, { isDefault: true }).remoteAction(
    run(async () => (await actions()).listSchedules),
  );
  leaf(schedules, 'show <schedule>', 'show the definition of a schedule', [
    ['muster schedules show nightly', 'to change it, repeat its command with its --name'],
  ]).remoteAction(run(async () => (await actions()).showSchedule));
  leaf(schedules, 'history <schedule>', 'list the runs of a schedule, newest first', [
    ['muster schedules history thumbs', 'with their dates, item counts and CPU time'],
  ]).remoteAction(run(async () => (await actions()).listRuns));
  const changes = [
    ['pause', 'pause a schedule', 'undo with: muster schedules resume s3'],
    ['resume', 'resume a paused schedule', 'missed runs are skipped'],
  ] as const;
  for (const [action, summary, explanation] of changes) {
    leaf(schedules, `${action} <schedule>`, summary, [
      [`muster schedules ${action} s3`, explanation],
    ]).remoteAction(run(async () => (await actions()).changeSchedule(action)));
  }
  leaf(schedules, 'run <schedule>', 'run a schedule now and print the task ID', [
    ['muster logs --follow $(muster schedules run s3)', 'the next run is unaffected'],
  ]).remoteAction(run(async () => (await actions()).runSchedule));
  leaf(schedules, 'remove <schedule...>', 'remove schedules; running tasks continue', [
    ['muster schedules remove s3', 'create one with: muster run --every …'],
  ]).remoteAction(run(async () => (await actions()).removeSchedule));
  defineGrants(schedules, 'schedule', run);
}
