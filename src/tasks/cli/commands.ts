import type { Option } from 'commander';
import {
  type Example,
  group,
  type LeafOptions,
  leaf,
  type MusterCommand,
  numberOption,
  type Run,
} from '../../cli/command.ts';
import { limits } from '../../lib/limits.ts';
import { taskStates } from '../model/states.ts';

const signalNames = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGKILL', 'SIGUSR1', 'SIGUSR2'];

/** `muster tasks`: what runs, ran and waits; `muster why` and `fetch`. */
export function define(program: MusterCommand, run: Run): void {
  const tasks = group(program, 'tasks', 'what runs, ran and waits to run');
  defineReading(tasks, run);
  defineChanging(tasks, run);
  defineList(program, run, 'ps');
  defineShow(program, run, 'show');
  defineWait(program, run, 'wait');
  defineCancel(program, run, 'stop');
  defineCancel(program, run, 'cancel');
  defineRetry(program, run, 'retry');

  leaf(program, 'why <task>', 'say why a task waits, node by node', [
    ['muster why 01hf3k', 'by its id, or the beginning of it'],
    ['muster why 01hf3k --format json', 'every rule on every node'],
  ]).guestAction(run(async () => (await import('./actions.ts')).why));

  leaf(program, 'fetch <task> [file...]', 'fetch the output files of a task that has ended', [
    ['muster fetch 01hf3k', 'all, into this folder'],
    ["muster fetch 01hf3k 'out/*.csv' --into results", 'some, into another'],
    ['muster fetch 01hf3k --follow', 'waits for its end'],
    ['muster fetch 01hf3k model.pt', 'also what no --output named, if its node still has it'],
  ])
    .option('--into, --output-dir <folder>', 'where the files go (default: here)')
    .option('-f, --follow', 'wait until the task has ended')
    .action(run(async () => (await import('./fetch.ts')).fetchFiles));

  definePrune(tasks, run);
  definePrune(program, run, { isHidden: true });
}

function definePrune(parent: MusterCommand, run: Run, options?: LeafOptions): void {
  leaf(
    parent,
    'prune',
    'delete the inputs and outputs of ended tasks',
    [
      ['muster tasks prune', 'says what it would free, and asks'],
      ['muster tasks prune --unused 7d --yes', 'only what nobody has used for a week'],
      ['muster tasks prune --unused 0', 'also outputs of the last half hour, which stay otherwise'],
    ],
    options,
  )
    .duration('--unused <duration>', 'only files that nobody has used for so long')
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await import('./actions.ts')).prune));
}

/** @param habit the name that it has elsewhere, at the program itself */
function defineList(parent: MusterCommand, run: Run, habit?: string): void {
  const name = habit ?? 'tasks list';
  const examples: readonly Example[] = [
    [`muster ${name}`, 'the last 50; those that have not ended first'],
    [`muster ${name} --state running --on nas`, 'what runs on a node'],
    [`muster ${name} --state failed --since 2h`, 'what failed in the last two hours'],
    [`muster ${name} --state queued --quiet`, 'the ids alone'],
  ];
  leaf(parent, habit ?? 'list', 'list tasks, the newest first', examples, habitOf(habit))
    .choices('--state <state>', 'only those in this state', taskStates)
    .option('--on, --node <node>', 'only those on this node')
    .option('--owner <owner>', 'only those of this owner')
    .option('--name <name>', 'only those with exactly this name')
    .option('--group <group>', 'only those of this group, e.g. g12; none: those of no group')
    .duration('--since <duration>', 'only those made this long ago or later')
    .number('-n, --limit <n>', 'at most so many (default: 50 in tables, else all)', {
      min: 1,
      max: limits.finishedTasksMax + limits.activeTasksMax,
    })
    .guestAction(run(async () => (await import('./actions.ts')).listTasks));
}

function habitOf(name: string | undefined): LeafOptions {
  return name === undefined ? {} : { isHidden: true };
}

function defineReading(tasks: MusterCommand, run: Run): void {
  defineList(tasks, run);

  defineShow(tasks, run);

  leaf(tasks, 'logs <task>', 'print what a task wrote', [
    ['muster tasks logs 01hf3k', 'stdout and stderr of the last attempt'],
    ['muster tasks logs 01hf3k --follow', 'and what it writes from now on'],
    ['muster tasks logs train --stderr -n 20', 'the last lines of one stream'],
    ['muster tasks logs 01hf3k --attempt 1', 'of an earlier attempt'],
  ])
    .option('-f, --follow', 'go on until the task ends')
    .option('--stdout', 'only its stdout')
    .option('--stderr', 'only its stderr')
    .number('--attempt <n>', 'of this attempt', { min: 1, max: 1e6 })
    .addOption(linesOption('only the last lines of each stream'))
    .addOption(tailOption())
    .guestAction(run(async () => (await import('./logs.ts')).showLogs));

  leaf(tasks, 'outputs <task>', 'list the output files of a task', [
    ['muster tasks outputs 01hf3k', 'also those that only its node has'],
  ]).action(run(async () => (await import('./fetch.ts')).listOutputs));

  defineWait(tasks, run);
}

export function linesOption(meaning: string): Option {
  return numberOption('-n, --lines <n>', meaning, { min: 0, max: limits.logLinesShownMax });
}

/** What `--lines` is elsewhere. */
export function tailOption(): Option {
  return numberOption('--tail <n>', 'as --lines', {
    min: 0,
    max: limits.logLinesShownMax,
  }).hideHelp();
}

/** @param habit see `defineList` */
function defineCancel(parent: MusterCommand, run: Run, habit?: string): void {
  const name = habit ?? 'tasks cancel';
  leaf(
    parent,
    `${habit ?? 'cancel'} [task...]`,
    'end tasks: SIGTERM, and SIGKILL after 10 seconds or its --grace',
    [
      [`muster ${name} train`, 'one'],
      [`muster ${name} --all`, 'everything that has not ended'],
      [`muster ${name} 01hf3k --signal SIGINT`, 'with another signal first'],
    ],
    habitOf(habit),
  )
    .option('--all', 'all tasks that have not ended')
    .choice('--signal <signal>', 'the first signal', signalNames)
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await import('./actions.ts')).cancelTasks));
}

/** `muster submit`, which is also at its noun. */
export function defineSubmit(parent: MusterCommand, run: Run): void {
  leaf(parent, 'submit [file]', 'submit the tasks of a file: TOML, YAML, JSON', [
    ['muster submit sweep.toml', 'tasks with names, which run after each other; prints their ids'],
    ['generate | muster submit -', 'JSON from stdin: a task, or a list of tasks'],
    ['echo \'{"command":["date"]}\' | muster submit', 'the smallest task'],
    ['muster submit night.yaml --idempotency-key night-0412', 'again: no second time'],
  ])
    .option('--idempotency-key <key>', 'submitted again with the same key, they are the same tasks')
    .action(run(async () => (await import('./submit.ts')).submitTasks));
}

function defineChanging(tasks: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  defineSubmit(tasks, run);

  defineCancel(tasks, run);

  leaf(tasks, 'remove <task...>', 'delete ended tasks, with their files', [
    ['muster tasks remove 01hf3k', 'inputs and outputs go, too, unless another task names them'],
    ['muster tasks remove $(muster tasks list --state failed -q)', 'all that failed'],
  ])
    .alias('delete')
    .guestAction(run(async () => (await actions()).deleteTasks));

  defineRetry(tasks, run);
}

/** @param habit see `defineList` */
function defineShow(parent: MusterCommand, run: Run, habit?: string): void {
  const name = habit ?? 'tasks show';
  const examples: readonly Example[] = [
    [`muster ${name} train`, 'by its name, its id, or the beginning of it'],
    [`muster ${name} @last`, 'the last one of yours'],
  ];
  const summary = 'show everything about a task, with its attempts';
  leaf(parent, 'show <task>', summary, examples, habitOf(habit)).guestAction(
    run(async () => (await import('./actions.ts')).showTask),
  );
}

/** @param habit see `defineList` */
function defineWait(parent: MusterCommand, run: Run, habit?: string): void {
  const name = habit ?? 'tasks wait';
  const examples: readonly Example[] = [
    [`muster ${name} 01hf3k`, 'prints how it ended'],
    [`muster ${name} 01hf3k --exit-code`, 'and ends with its exit code'],
    [`muster ${name} $(cat ids) --timeout 1h`, 'for many, at most an hour'],
  ];
  leaf(parent, 'wait <task...>', 'wait until tasks have ended', examples, habitOf(habit))
    .option('--exit-code', 'end with the exit code of the task (of several: the first that failed)')
    .duration('--timeout <duration>', 'give up after this long (exit code 8)')
    .guestAction(run(async () => (await import('./actions.ts')).waitTasks));
}

/** @param habit see `defineList` */
function defineRetry(parent: MusterCommand, run: Run, habit?: string): void {
  const examples: readonly Example[] = [
    [`muster ${habit ?? 'tasks retry'} 01hf3k`, 'prints the id of the new task'],
  ];
  leaf(
    parent,
    'retry <task...>',
    'submit tasks again, as new ones',
    examples,
    habitOf(habit),
  ).guestAction(run(async () => (await import('./actions.ts')).retryTasks));
}
