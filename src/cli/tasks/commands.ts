/** Command definitions for managing tasks. */

import { Option } from 'commander';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { taskStates } from '../../domain/tasks/states.ts';
import {
  forEachName,
  group,
  leaf,
  type MusterCommand,
  parseResourceSize,
  type Run,
} from '../command.ts';
import { defineGrants } from '../grants/commands.ts';
import { withTableFlags } from '../sweeps/table-options.ts';
import { sinceOption, withLogFlags } from './log-flags.ts';

const signalNames = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGKILL', 'SIGUSR1', 'SIGUSR2'];

/** Defines `tasks`, `fetch`, and the verbs that accept the name of any workload. */
export function define(program: MusterCommand, run: Run): void {
  const tasks = group(program, 'tasks', 'manage tasks');
  defineReading(tasks, run);
  defineGrants(tasks, 'task', run);
  defineChanging(tasks, run);
  defineVerbs(program, run);

  leaf(
    program,
    'fetch <task> [file...]',
    'download the output files and the checkpoint of a task',
    [
      ['muster fetch 01hf3k', 'all outputs, into the current directory'],
      ["muster fetch 01hf3k 'out/*.csv' --into results", 'matching files, into another directory'],
      ['muster fetch 01hf3k loss.csv', 'any file of a running task, as it is now'],
      ['muster fetch 01hf3k --follow', 'wait for the task to end first'],
      ['muster fetch 01hf3k model.pt', 'an undeclared file that its node still retains'],
      ['muster fetch g13.23 --inputs --into best', 'the code and the results of that run'],
    ],
  )
    .option('--into, --output-dir <directory>', 'destination directory (default: the current one)')
    .option('--all', 'also download the files that were not declared with --output')
    .option('--inputs', 'also download the files with which the task started')
    .option('-f, --follow', 'wait until the task has ended, and exit with its exit code')
    .action(run(async () => (await import('../sweeps/actions.ts')).fetch));

  definePrune(tasks, run);
}

function definePrune(parent: MusterCommand, run: Run): void {
  leaf(parent, 'prune', 'delete the input and output files of finished tasks', [
    ['muster tasks prune', 'show the space to be freed and prompt'],
    ['muster tasks prune --unused 7d --yes', 'all files unused for a week, fetched or not'],
    ['muster tasks prune --unused 0', 'include new outputs, and those that were never fetched'],
  ])
    .duration('--unused <duration>', 'delete only files unused for this long')
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await import('./actions.ts')).prune));
}

function defineVerbs(program: MusterCommand, run: Run): void {
  const actions = () => import('../workloads.ts');
  withListFlags(
    leaf(program, 'ps [name]', 'list tasks, or those of a job array, service or project', [
      ['muster ps', 'current work, then the latest tasks that have ended'],
      ['muster ps shop', 'the replicas of a project'],
    ]),
  )
    .option('-a, --all', 'show more of the tasks that have ended')
    .remoteAction(run(async () => (await actions()).ps));
  leaf(program, 'stats [name...]', 'list the CPU, memory and GPU that each running workload uses', [
    ['muster stats', 'the latest measurements; 100 % is one core'],
    ['muster stats shop', 'the services of a project'],
  ]).remoteAction(run(async () => (await import('./stats.ts')).showStats));
  withTableFlags(
    leaf(program, 'show <name...>', 'show a task, job array, service or project', [
      ['muster show train', 'by name, ID or ID prefix'],
      ['muster show trees --sort -auc', 'a row for each item of all job arrays with this name'],
      ['muster show service/web', 'if a task or project has the same name'],
    ]),
  ).remoteAction(run(async () => forEachName((await actions()).show)));
  leaf(program, 'why <name>', 'explain why a workload is waiting or failing', [
    ['muster why web', 'how its replicas last ended'],
    ['muster why 01hf3k --format json', 'every placement rule on every node'],
  ]).remoteAction(run(async () => (await actions()).why));
  withWaitFlags(
    leaf(program, 'wait <name...>', 'wait until tasks have ended and services are ready', [
      ['muster wait train', 'exit with its exit code'],
      ['muster wait shop --timeout 5m', 'exit with 1 if a service fails or is stopped'],
    ]),
  ).remoteAction(run(async () => (await actions()).wait));
  withCancelFlags(
    leaf(program, 'stop [name...]', 'cancel tasks, or stop services and projects', [
      ['muster stop train', 'SIGTERM, then SIGKILL after the grace period'],
      ['muster stop web', 'until: muster start web'],
    ]),
  ).remoteAction(run(async () => (await actions()).stop));
}

function defineList(tasks: MusterCommand, run: Run): void {
  withListFlags(
    leaf(tasks, 'list', 'list tasks, newest first', [
      ['muster tasks list', 'the latest 50, active tasks first'],
      ['muster tasks list --state running --on nas', 'tasks running on one node'],
      ['muster tasks list --state failed --since 2h', 'failures in the last two hours'],
      ['muster tasks list --state queued --quiet', 'print only the IDs'],
    ]),
  ).remoteAction(run(async () => (await import('./actions.ts')).listTasks));
}

function withListFlags(command: MusterCommand): MusterCommand {
  return command
    .choices('--state <state>', 'show only tasks in this state', taskStates)
    .option('--on, --node <node>', 'show only tasks on this node')
    .option('--owner <owner>', 'show only tasks of this owner')
    .option('--mine', 'show only tasks of the user or API key that runs this command')
    .option('--name <name>', 'show only tasks with this exact name')
    .option(
      '--array <array>',
      'show only tasks of this job array (an ID such as g12, or a name), or "none" for standalone tasks',
    )
    .addOption(sinceOption('show only tasks created since a time or within a duration'))
    .number('-n, --limit <n>', 'maximum number of tasks (default: 50 in a table, otherwise all)', {
      min: 1,
      max: taskLimits.finishedTasksMax + taskLimits.activeTasksMax,
    });
}

function defineReading(tasks: MusterCommand, run: Run): void {
  defineList(tasks, run);

  defineShow(tasks, run);
  leaf(tasks, 'metrics <task>', 'show a task’s CPU, memory and GPU memory usage over time', [
    ['muster tasks metrics train', 'by name, ID or ID prefix'],
    ['muster tasks metrics train --format csv', 'for a spreadsheet'],
  ]).remoteAction(run(async () => (await import('./insights.ts')).showTaskMetrics));
  leaf(tasks, 'graph <task>', 'show the tasks that are connected to a task by dependencies', [
    ['muster tasks graph train', 'each task after those that it waits for'],
    ['muster tasks graph train --format json', 'with the IDs of the dependencies'],
  ]).remoteAction(run(async () => (await import('./insights.ts')).showTaskGraph));

  const logs = leaf(tasks, 'logs <task>', 'print a task’s output', [
    ['muster tasks logs 01hf3k', 'stdout and stderr of the latest attempt'],
    ['muster tasks logs 01hf3k --follow', 'stream new output'],
    ['muster tasks logs train --stderr -n 20', 'the last 20 lines of stderr'],
    ['muster tasks logs 01hf3k --attempt 1', 'output of an earlier attempt'],
  ]);
  withLogFlags(logs, 'show only the last n lines of each stream')
    .option('--tag', 'for a job array: start each line with the values of its item and a tab')
    .option('--stdout', 'show only stdout')
    .option('--stderr', 'show only stderr')
    .number('--attempt <n>', 'show the output of this attempt', { min: 1, max: 1e6 })
    .remoteAction(run(async () => (await import('./logs.ts')).showLogs));

  leaf(tasks, 'outputs <task>', 'list a task’s output files', [
    ['muster tasks outputs 01hf3k', 'includes files retained only on its node'],
  ]).action(run(async () => (await import('./fetch.ts')).listOutputs));

  leaf(tasks, 'inputs <task>', 'list the files with which a task started', [
    ['muster tasks inputs g13.23', 'download them with: muster fetch g13.23 --inputs --into best'],
  ]).action(run(async () => (await import('../sweeps/actions.ts')).showInputs));

  leaf(tasks, 'compare <task> <other>', 'list the differences between two runs', [
    ['muster tasks compare g12.4 g13.4', 'in their commands, packages, inputs and outputs'],
  ]).action(run(async () => (await import('../sweeps/actions.ts')).compareRuns));

  defineWait(tasks, run);
}

function defineCancel(tasks: MusterCommand, run: Run): void {
  withCancelFlags(
    leaf(
      tasks,
      'cancel [task...]',
      'cancel tasks: SIGTERM, then SIGKILL after the grace period (default: 10s)',
      [
        ['muster tasks cancel train', 'cancel one task'],
        ['muster tasks cancel --all', 'cancel all of your active tasks'],
        ['muster tasks cancel 01hf3k --signal SIGINT', 'send SIGINT instead of SIGTERM'],
      ],
    ),
  ).remoteAction(run(async () => (await import('./actions.ts')).cancelTasks));
}

function withCancelFlags(command: MusterCommand): MusterCommand {
  return command
    .option('--all', 'cancel all of your own tasks and job arrays, but no services')
    .choice('--signal <signal>', 'signal to send first (default: SIGTERM)', signalNames)
    .option('-y, --yes', 'skip the confirmation prompt');
}

function defineChanging(tasks: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  defineCancel(tasks, run);

  leaf(tasks, 'remove <task...>', 'delete finished tasks and their files', [
    ['muster tasks remove 01hf3k', 'files that other tasks use are kept'],
    ['muster tasks remove $(muster tasks list --state failed -q)', 'all failed tasks'],
  ])
    .alias('delete')
    .option('--accept-loss', 'also delete results that have never been fetched')
    .remoteAction(run(async () => (await actions()).deleteTasks));

  defineRetry(tasks, run);

  leaf(tasks, 'orphans', 'list running work that the controller has no record of', [
    ['muster tasks orphans', 'for example, after restoring a backup'],
  ]).remoteAction(run(async () => (await import('./orphans.ts')).listOrphans));

  leaf(
    tasks,
    'stop-orphans [task...]',
    'stop orphans: SIGTERM, then SIGKILL after the grace period',
    [
      ['muster tasks stop-orphans 01hf3k', 'by ID or ID prefix'],
      ['muster tasks stop-orphans --all', 'all orphans'],
    ],
  )
    .option('--all', 'stop all orphans')
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await import('./orphans.ts')).stopOrphans));
}

function defineShow(tasks: MusterCommand, run: Run): void {
  leaf(tasks, 'show <task>', 'show a task’s details and attempts', [
    ['muster tasks show train', 'by name, ID or ID prefix'],
    ['muster tasks show @last', 'your latest task'],
  ]).remoteAction(run(async () => (await import('./actions.ts')).showTask));
}

function defineWait(tasks: MusterCommand, run: Run): void {
  withWaitFlags(
    leaf(tasks, 'wait <task...>', 'wait for tasks to end', [
      ['muster tasks wait 01hf3k', 'print its final state, and exit with its exit code'],
      ['muster tasks wait $(cat ids) --timeout 1h', 'wait for several, for up to an hour'],
    ]),
  ).remoteAction(run(async () => (await import('./actions.ts')).waitTasks));
}

function withWaitFlags(command: MusterCommand): MusterCommand {
  return command
    .option('--exit-code', 'exit with the first non-zero exit code of the tasks (default)')
    .duration('--timeout <duration>', 'maximum time to wait; exit with 8 if it expires');
}

function defineRetry(tasks: MusterCommand, run: Run): void {
  leaf(
    tasks,
    'retry <task...>',
    'run tasks again as new tasks, or the failed items of job arrays',
    [
      ['muster tasks retry 01hf3k', 'with its files as they were uploaded; prints the new ID'],
      ['muster tasks retry g12 --update-inputs', 'after you have corrected an input file'],
      ['muster tasks retry train --memory 32g', 'after it ran out of memory'],
      ['muster tasks retry g13.23 -- python3 train.py --trees 200', 'another command on its files'],
      ['muster tasks retry 01hf3k --compare', 'list the files that differ on another node'],
    ],
  )
    .acceptCommand()
    .number('--cpus <n>', 'new CPU reservation and limit', {
      min: 0.01,
      max: 4096,
      fractions: true,
    })
    .resourceSize('--memory <size>', 'new memory reservation and limit')
    .resourceSize('--disk <size>', 'new disk reservation and limit')
    .number('--gpus <n>', 'new number of GPUs', { min: 0, max: 64 })
    .valueOrWord('--gpu-memory <size>', 'new GPU memory reservation, or auto', {
      word: 'auto',
      parse: parseResourceSize,
    })
    .duration('--timeout <duration>', 'new time limit per attempt')
    .addOption(
      new Option(
        '--update-inputs',
        'upload the input files that have changed in the current directory',
      ).conflicts(['elsewhere', 'compare']),
    )
    .option('--elsewhere', 'repeat a finished task from its start on another node, with a receipt')
    .option(
      '--compare',
      'like --elsewhere, then wait; exit with 1 if the outputs, standard output or exit code differ',
    )
    .remoteAction(
      run(async () => (await import('./retry.ts')).retryTasks),
      '--update-inputs',
    );
  leaf(tasks, 'update <task>', 'extend the timeout of a waiting or running task', [
    ['muster tasks update train --timeout 12h', 'in total, counted from its start'],
  ])
    .alias('extend')
    .duration('--timeout <duration>', 'new time limit per attempt')
    .remoteAction(run(async () => (await import('./actions.ts')).updateTask));
}
