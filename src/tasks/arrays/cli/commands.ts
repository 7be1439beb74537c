import { group, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { defineSubmit } from '../../cli/commands.ts';
import {
  arrayOption,
  defineInputs,
  defineMany,
  defineOutcome,
  definePlace,
  defineResources,
} from '../../cli/run-commands.ts';

function defineSchedules(program: MusterCommand, run: Run): void {
  const schedules = group(program, 'schedules', 'tasks that start again and again');
  const actions = () => import('../../schedules/cli.ts');
  const examples = [
    ['muster schedules list', 'when each is due, and how its last run ended'],
  ] as const;
  leaf(schedules, 'list', 'list the schedules', examples, { isDefault: true }).guestAction(
    run(async () => (await actions()).listSchedules),
  );
  const changes = [
    ['pause', 'start nothing more, and keep it', 'until: muster schedules resume s3'],
    ['resume', 'go on with a paused schedule', 'what was due meanwhile is not made up for'],
  ] as const;
  for (const [how, does, more] of changes) {
    leaf(schedules, `${how} <schedule>`, does, [[`muster schedules ${how} s3`, more]]).guestAction(
      run(async () => (await actions()).changeSchedule(how)),
    );
  }
  leaf(schedules, 'run <schedule>', 'start a run now, and print its id', [
    ['muster logs --follow $(muster schedules run s3)', 'the next one is due as before'],
  ]).guestAction(run(async () => (await actions()).runSchedule));
  leaf(schedules, 'remove <schedule...>', 'delete schedules; what runs goes on', [
    ['muster schedules remove s3', 'for a new one: muster run --every …'],
  ]).guestAction(run(async () => (await actions()).removeSchedule));
}

/** `muster map`, `muster groups`, `muster schedules`: many tasks by one command. */
export function define(program: MusterCommand, run: Run): void {
  const map = leaf(program, 'map [command...]', 'run a command for each item of a list', [
    ["muster map 'convert {} {.}.png' ::: *.jpg", 'as GNU parallel: {} {.} {/} {//} {/.} {#}'],
    ["muster map 'wc -l {}' --input {} < files.txt", 'with the file of each line sent along'],
    ["muster map --input {} --output {.}.png 'convert {} {.}.png' < photos.txt", 'and one fetched'],
    ['muster map -j 4 --keep-order ./check < hosts.txt', 'four at once; output in order'],
    ['muster map < commands.txt', 'each line is a command'],
    ["muster map --array 1-1000 './sweep.sh $MUSTER_INDEX'", 'without a list: by numbers alone'],
  ]).passThroughOptions();
  map
    .optionsGroup('The list:')
    .option('-a, --arg-file <file>', 'read it from this file (default: stdin, or what follows :::)')
    .option('-0, --null', 'its items end with a NUL, as those of find -print0')
    .addOption(arrayOption())
    .option('--quote', 'run the words as they are, without a shell');
  defineMany(map);
  definePlace(map);
  defineResources(map);
  defineInputs(map);
  defineOutcome(map);
  map.guestAction(
    run(async () => (await import('./actions.ts')).map),
    '--arg-file',
    '--null',
    '--env-from',
    '--input',
    '--output',
    '--output-dir',
  );

  defineSubmit(program, run);
  defineSchedules(program, run);
  const groups = group(
    program,
    'groups',
    'many tasks under one id: arrays, lists, one per machine',
  );
  const actions = () => import('./actions.ts');
  leaf(groups, 'list', 'list groups of tasks, the newest first', [
    ['muster groups list', 'how far each is, and how long it will take'],
  ]).guestAction(run(async () => (await actions()).listGroups));
  leaf(groups, 'show <group>', 'show everything about a group of tasks', [
    ['muster groups show g12', 'its tasks are in: muster tasks list --group g12'],
  ]).guestAction(run(async () => (await actions()).showGroup));
}
