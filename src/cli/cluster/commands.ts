/** Command definitions for cluster status, diagnostics, backups and configuration. */

import { logLevels } from '../../lib/log-line.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { withLogFlags } from '../tasks/log-flags.ts';

/** Defines `status`, `network`, `events`, `logs`, `doctor`, `store` and `config`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(program, 'status', 'show the cluster status', [
    ['muster status', 'nodes, tasks and resource usage'],
    ['muster status --format json', 'machine-readable output'],
  ]).remoteAction(run(async () => (await actions()).showStatus));

  const network = group(program, 'network', 'inspect peer discovery and gossip membership');
  leaf(
    network,
    'show',
    'list the machines discovered on the local network',
    [
      ['muster network', 'includes other clusters and machines requesting to join'],
      ['muster network show --format json', 'includes interfaces and counters'],
    ],
    { isDefault: true },
  ).remoteAction(run(async () => (await import('./actions.ts')).showNetwork));
  defineMembers(network, run);

  leaf(program, 'events', 'show node, task and cluster events', [
    ['muster events', 'the last 50 events'],
    ['muster events --follow', 'stream new events until Ctrl-C'],
    ['muster events --follow --kind node --format json', 'one JSON object per line'],
  ])
    .option('-f, --follow', 'stream new events')
    .number('-n, --limit <n>', 'number of past events (default: 50, or 10 with --follow)', {
      min: 0,
      max: 10_000,
    })
    .choice('--kind <kind>', 'show only events of this kind', ['node', 'task', 'alert', 'cluster'])
    .remoteAction(run(async () => (await import('./events.ts')).showEvents));

  defineLogs(program, run);

  leaf(program, 'doctor', 'diagnose problems with this machine and its network', [
    ['muster doctor', 'works while the node is down; exits with 1 if it finds a blocker'],
    ['muster doctor --format json', 'machine-readable output'],
  ])
    .option('--report', 'also write a redacted file for a bug report to the current directory')
    .action(run(async () => (await import('./doctor.ts')).runDoctorCommand));

  defineStore(program, run);

  const config = group(program, 'config', 'inspect the local node’s configuration');
  leaf(config, 'show', 'show every setting with its value and origin', [
    ['muster config show', 'origins: environment, muster.toml or default'],
    ['muster config show --format json', 'machine-readable output'],
  ])
    .option('--config <file>', 'configuration file (default: MUSTER_HOME/muster.toml)')
    .action(run(async () => (await actions()).showConfig));
}

function defineStore(program: MusterCommand, run: Run): void {
  const store = group(program, 'store', 'manage the controller’s database');
  leaf(store, 'migrate <target>', 'move a stopped controller’s state to PostgreSQL or to SQLite', [
    [
      'muster store migrate postgres://muster@db/muster --password-file pw',
      'the database must be empty',
    ],
    ['muster store migrate sqlite', 'back to a file in the data directory'],
  ])
    .option('--password-file <file>', 'file (mode 0600) with the PostgreSQL password')
    .option('--config <file>', 'configuration file to update (default: MUSTER_HOME/muster.toml)')
    .action(run(async () => (await import('./actions.ts')).migrateStore));
}

function defineMembers(parent: MusterCommand, run: Run): void {
  leaf(parent, 'members', 'list gossip members, as seen by the local node', [
    ['muster network members', 'works even if the controller is unreachable'],
    ['muster network members --format json', 'includes all tags'],
  ]).remoteAction(run(async () => (await import('./actions.ts')).listMembers));
}

function defineLogs(program: MusterCommand, run: Run): void {
  const logs = leaf(program, 'logs [name]', 'print the output of a workload, or the daemon log', [
    ['muster logs train -f', 'follow a task, like muster tasks logs'],
    ['muster logs web --since 1h', 'a service or project, across restarts'],
    ['muster logs @last -n 20', 'the last 20 lines of your latest task'],
    ['muster logs', 'the local daemon log, even if the daemon is down'],
    ['muster logs --node nas --level warn --since 2h', 'recent warnings from another node'],
    ['muster logs --follow --level debug', 'stream all messages until Ctrl-C'],
    ['muster logs --request 5f0c1e7a9b42-1c', 'everything that one API request caused'],
  ]);
  withLogFlags(logs, 'show only the last n lines (default for a daemon: 100)')
    // Several services of the current project.
    .allowExcessArguments()
    .option('--on, --node <node>', 'show this node’s daemon log (default: the local node)')
    .option(
      '--request <id>',
      'search all daemon logs, the audit log and events for this request id',
    )
    .choice('--level <level>', 'minimum log level (default: info)', logLevels)
    .option('--tag', 'for a job array: start each line with the values of its item and a tab')
    .option('--stdout', 'show only the task’s stdout')
    .option('--stderr', 'show only the task’s stderr')
    .number('--attempt <n>', 'show the output of this attempt of the task', { min: 1, max: 1e6 })
    .remoteAction(run(async () => (await import('../workloads.ts')).logs));
}

/** Defines `admin backup` and `admin restore`. Without `admin`, these names are for applications. */
export function defineStateBackups(admin: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  leaf(admin, 'backup <directory>', 'write a consistent backup of the cluster state', [
    ['muster admin backup /mnt/usb/muster-today', 'runs online; the directory must not exist'],
  ]).action(run(async () => (await actions()).backup));

  leaf(admin, 'restore <backup>', 'restore a backup into an empty data directory', [
    [
      'muster admin restore /mnt/usb/muster-today',
      'on the same or another machine; prints how to start the node',
    ],
    [
      'muster admin restore muster-….tar.gz.age',
      'an automatic backup; prompts for the recovery key',
    ],
  ])
    .option('--key-file <file>', 'file with the recovery key (default: a prompt, or stdin)')
    .option(
      '--force',
      'restore even if the cluster is running; its controllers then lose their role',
    )
    .action(run(async () => (await actions()).restore));
}
