/** Command definitions for job arrays. */
import { Option } from 'commander';
import { shells } from '../../core/tasks/arrays/model/placeholders.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { choiceOption, group, leaf, type MusterCommand, type Run } from '../command.ts';
import { withTableFlags } from '../sweeps/table-options.ts';
import {
  arrayOption,
  defineArrayFlags,
  defineInputs,
  defineOutcome,
  definePlacementFlags,
  defineResources,
  defineSnapshotFlags,
  defineTimes,
} from '../tasks/run-commands.ts';

/** Defines `map` and `arrays`. */
export function define(program: MusterCommand, run: Run): void {
  const map = leaf(
    program,
    'map [command...]',
    'run a command for each item of a list, as a job array',
    [
      [
        "muster map 'convert {} {.}.png' ::: *.jpg",
        'GNU parallel placeholders: {} {.} {/} {//} {/.} {#}',
      ],
      ["muster map 'train --lr {1} --batch {2}' ::: 0.1 0.01 ::: 32 64", 'every combination'],
      [
        "muster map --csv --header : --tag 'ping -c {count} {host}' :::: hosts.csv",
        'named columns, and labelled output',
      ],
      ["muster map 'wc -l {}' < files.txt", 'an item that names a local file is uploaded'],
      [
        'muster map --reuse --packages lame ./encode.sh {} ::: flac/*.flac',
        'install a program, and run only the new items',
      ],
      [
        "muster map --share photos --reuse --every @daily ./thumb.sh {} ::: '**/*.jpg'",
        'process the new files of a share every night',
      ],
      ['muster map -j 4 --keep-order ./check < hosts.txt', 'four at a time, output in order'],
      ['muster map < commands.txt', 'run each line as a command'],
      [
        "muster map --array 1-1000 './sweep.sh $MUSTER_INDEX'",
        'use an index range instead of a list',
      ],
    ],
  ).passThroughOptions();
  map
    .optionsGroup('Items:')
    .repeated('-a, --arg-file <file>', 'read a list from this file, like :::: FILE; - is stdin')
    .option('-0, --null', 'items are separated by NUL, as from find -print0')
    .option('-C, --colsep <regexp>', 'split each item into the columns {1}, {2} …')
    .addOption(
      new Option(
        '--csv',
        'read the lists as CSV, separated by commas, semicolons or tabs',
      ).conflicts('null'),
    )
    .option('--header', 'the first line names the columns, as in {name}; also written --header :')
    .number('-n, --max-args <n>', 'number of items per task', {
      min: 0,
      max: taskLimits.itemValuesMax,
    })
    .option('--xapply', 'pair the lists and repeat the shorter ones (--link in GNU parallel)')
    .addOption(
      arrayOption().conflicts([
        'null',
        'colsep',
        'csv',
        'header',
        'maxArgs',
        'xapply',
        'tag',
        'dryRun',
      ]),
    )
    .optionsGroup('Batches in a share:')
    .addOption(
      new Option(
        '--share <name[/path]>',
        'run the batch in this shared directory, and expand quoted patterns there',
      ).conflicts(['array', 'argFile', 'header']),
    )
    .option(
      '--output-share <name[/path]>',
      'with --share: save the results in this shared directory',
    )
    .optionsGroup('Command:')
    .addOption(
      choiceOption(
        '--shell <name>',
        'shell that runs the command (default: $SHELL, or sh with --image)',
        shells,
      ).conflicts('quote'),
    )
    .option('--quote', 'run the command directly, without a shell')
    .addOption(
      new Option('--tag', 'start each output line with the task’s items and a tab').conflicts(
        'detach',
      ),
    )
    .option('--dry-run', 'print the commands instead of running them');
  defineArrayFlags(map);
  definePlacementFlags(map);
  defineResources(map);
  defineInputs(map);
  defineSnapshotFlags(map);
  defineOutcome(map);
  defineTimes(map);
  map
    .option('--plan <id>', 'with --every: fail unless the plan is the one that --dry-run printed')
    .option('-y, --yes', 'with --every: confirm what the replaced schedule drops');
  map.withCommonFlags(`--arg-file --csv --header --tag --dry-run --max-running --keep-order --node --cpus
    --memory --gpus --env --sync --packages --input --output --retries --name --detach --reuse --share --every`);
  map.remoteAction(
    run(async () => (await import('./map.ts')).map),
    '--arg-file',
    '--null',
    // Forbid the next three flags for remote callers, who could use them to consume the daemon's CPU and
    // memory without limit.
    '--colsep',
    '--csv',
    '--dry-run',
    '--env-from',
    '--input',
    '--output',
    '--output-dir',
  );

  const arrays = group(
    program,
    'arrays',
    'inspect job arrays (from map, run --array and run --each)',
  );
  const actions = () => import('./actions.ts');
  leaf(arrays, 'list', 'list job arrays, newest first', [
    ['muster arrays list', 'progress and estimated time remaining'],
  ]).remoteAction(run(async () => (await actions()).listArrays));
  withTableFlags(
    leaf(arrays, 'show <array>', 'show a job array’s details and its items', [
      ['muster arrays show g12', 'its progress, and the first rows of its table'],
      ['muster arrays show g12 --table --format csv', 'a row for each item'],
    ]),
  ).remoteAction(run(async () => (await actions()).showArrayWithItems));
}
