import { group, type LeafOptions, leaf, type MusterCommand, type Run } from '../../cli/command.ts';
import { logLevels } from '../../observability/logs/model/log-line.ts';
import { linesOption, tailOption } from '../../tasks/cli/commands.ts';

/** The cluster as a whole (`status`, `network`, `events`), and what it stands on. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(program, 'status', 'show how the cluster is', [
    ['muster status', 'nodes, tasks and room'],
    ['muster status --format json', 'for programs'],
  ]).guestAction(run(async () => (await actions()).showStatus));

  const network = group(program, 'network', 'peer discovery and gossip membership');
  leaf(
    network,
    'show',
    'list who is heard on the local network, members or not',
    [
      ['muster network', 'also other clusters, and machines that want to join'],
      ['muster network show --format json', 'with interfaces and counters, for programs'],
    ],
    { isDefault: true },
  ).guestAction(run(async () => (await import('./actions.ts')).showNetwork));
  defineMembers(network, run);
  defineMembers(program, run, { isHidden: true });

  leaf(program, 'events', 'show what happened to nodes and tasks, and why', [
    ['muster events', 'the last 50'],
    ['muster events --follow', 'and whatever happens from now on, until Ctrl-C'],
    ['muster events --follow --kind node --format json', 'for programs, one per line'],
  ])
    .option('-f, --follow', 'go on with what happens')
    .number('-n, --limit <n>', 'so many of the past (default: 50; 10 with --follow)', {
      min: 0,
      max: 10_000,
    })
    .choice('--kind <kind>', 'only about these', ['node', 'task', 'alert', 'cluster'])
    .guestAction(run(async () => (await import('../../observability/events/cli.ts')).showEvents));

  defineLogs(program, run);

  leaf(
    program,
    'doctor',
    'examine this machine and its network: what stands in the way, what to do',
    [
      [
        'muster doctor',
        'also while the node is down; ends with 1 when something stands in the way',
      ],
      ['muster doctor --format json', 'for programs'],
    ],
  ).action(run(async () => (await import('../doctor/cli.ts')).examine));

  leaf(program, 'backup <folder>', 'write a consistent copy of the cluster’s state', [
    ['muster backup /mnt/usb/muster-today', 'while everything runs; the folder must not exist'],
  ]).action(run(async () => (await actions()).backup));

  leaf(program, 'restore <folder>', 'bring a backup back into an empty MUSTER_HOME', [
    [
      'muster restore /mnt/usb/muster-today',
      'on the same or another machine; says how to start it there',
    ],
  ]).action(run(async () => (await actions()).restore));

  const config = group(program, 'config', 'the configuration of the node here');
  leaf(config, 'show', 'show every setting, its value, and where the value comes from', [
    ['muster config show', 'environment, muster.toml or default'],
    ['muster config show --format json', 'for programs'],
  ])
    .option('--config <file>', 'configuration file (default: MUSTER_HOME/muster.toml)')
    .action(run(async () => (await actions()).showConfig));
}

function defineMembers(parent: MusterCommand, run: Run, options?: LeafOptions): void {
  leaf(
    parent,
    'members',
    'list who takes part in gossip, as the node here sees it',
    [
      ['muster network members', 'also when no controller can be reached'],
      ['muster network members --format json', 'with all tags, for programs'],
    ],
    options,
  ).guestAction(run(async () => (await import('./actions.ts')).listMembers));
}

function defineLogs(program: MusterCommand, run: Run): void {
  leaf(program, 'logs [task]', 'print what a task wrote; without one, the log of a daemon', [
    ['muster logs train -f', 'the output of a task, as with muster tasks logs'],
    ['muster logs @last -n 20', 'the last lines of your last task'],
    ['muster logs', 'what the daemon here logged, also when it is down'],
    ['muster logs --node nas --level warn --since 2h', 'what troubled another node'],
    ['muster logs --follow --level debug', 'everything, as it comes, until Ctrl-C'],
  ])
    .option('-f, --follow', 'go on with what comes')
    .option('--node <node>', 'of the daemon of this node (default: the one here)')
    .choice('--level <level>', 'at least this (default: info)', logLevels)
    .duration('--since <duration>', 'only lines of so long ago or later')
    .addOption(linesOption('so many of the past (default: 100, of a task all)'))
    .addOption(tailOption())
    .option('--stdout', 'of a task: only its stdout')
    .option('--stderr', 'of a task: only its stderr')
    .number('--attempt <n>', 'of a task: of this attempt', { min: 1, max: 1e6 })
    .guestAction(run(async () => (await import('../../tasks/cli/logs.ts')).showLogsOf));
}
