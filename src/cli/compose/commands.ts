/** Command definitions for Compose projects. */

import { MusterError } from '../../lib/errors.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import type { GatewayFlags } from '../services/gateway-flags.ts';
import { withLogFlags } from '../tasks/log-flags.ts';

/** The flags of `muster deploy` that apply to a Compose project. */
export interface ComposeOptions extends GatewayFlags {
  readonly file?: readonly string[];
  readonly project?: string;
  readonly profile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly dryRun?: boolean;
  readonly plan?: string;
  readonly allow?: readonly string[];
  readonly yes?: boolean;
  readonly pull?: boolean;
  readonly forceRecreate?: boolean;
  readonly copy?: boolean;
  readonly nodeDirectory?: string;
  readonly skipImport?: boolean;
  readonly skipBackup?: boolean;
  readonly node?: string;
  readonly detach?: boolean;
  readonly allowUntrusted?: boolean;
}

export function defineComposeFlags(command: MusterCommand): void {
  command
    .optionsGroup('Compose:')
    .repeated(
      '-f, --file <compose>',
      'a Compose file, or a directory with compose.yaml and its override file (default: .)',
    )
    .option(
      '--project <name>',
      'project name (default: the name in the file, or that of its directory)',
    )
    .repeated('--profile <name>', 'also deploy the services of this profile')
    .repeated(
      '--env-file <file>',
      'read variables for interpolation from this file instead of .env',
    )
    .option('--force-recreate', 'discard the files that containers wrote outside their mounts')
    .option('--node-directory <path>', 'mount relative paths from this directory of the node')
    .option('--copy', 'mount copies of relative paths, even on this machine')
    .option('--skip-backup', 'with --pull, take no snapshot of a project that has a backup')
    .option('--skip-import', 'create empty volumes instead of importing Docker’s');
}

export const flagName = (option: string): string =>
  `--${option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** Throws if a deploy without a Compose file has a flag that needs one. */
export function rejectComposeFlags(options: ComposeOptions): void {
  const option = (
    [
      'project',
      'profile',
      'envFile',
      'forceRecreate',
      'copy',
      'nodeDirectory',
      'skipImport',
      'skipBackup',
    ] as const
  ).find((name) => options[name] !== undefined);
  if (option === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `${flagName(option)} needs a Compose file`, {
    suggestion:
      option === 'envFile'
        ? 'to give a service the variables of a file, use --env-from'
        : 'add -f compose.yaml',
  });
}

export function defineProjects(program: MusterCommand, run: Run): void {
  const projects = group(program, 'projects', 'manage Compose projects');
  const actions = () => import('./actions.ts');

  leaf(projects, 'list', 'list projects', [
    ['muster projects list', 'state, node and services'],
  ]).remoteAction(run(async () => (await actions()).listProjects));
  leaf(projects, 'show <project>', 'show a project and its services', [
    ['muster projects show shop', 'includes what each service is waiting for'],
  ]).remoteAction(run(async () => (await actions()).showProject));
  leaf(projects, 'history <project>', 'list the changes to a project’s services', [
    ['muster projects history shop', 'who changed which fields, newest first'],
  ]).remoteAction(
    run(async () => (await import('../services/history.ts')).historyHandler('projects')),
  );
  const logs = leaf(
    projects,
    'logs <project> [services...]',
    'print the output of a project’s services',
    [
      ['muster projects logs shop', 'all services'],
      ['muster projects logs shop --tail 20', 'the last lines of each service; same as -n 20'],
      ['muster projects logs shop db --follow', 'stream the output of one service'],
    ],
  );
  withLogFlags(logs, 'show only the last n lines of each service').remoteAction(
    run(async () => (await actions()).projectLogs),
  );
  leaf(projects, 'run <service> [command...]', 'run a one-off container of a deployed service', [
    ['muster projects run web -- ./manage.py migrate', 'in the directory of the Compose file'],
    ['muster projects run --project shop db -- sh', 'from anywhere'],
  ])
    .option('--project <name>', 'project name (default: the project in the current directory)')
    .repeated('-e, --env <name=value>', 'set an environment variable')
    .option('-u, --user <user>', 'run as this user[:group]')
    .option('--entrypoint <program>', 'replace the entrypoint')
    .option('--no-deps', 'do not start or wait for the services that it depends on')
    .option(
      '-T, --no-tty',
      'allocate no terminal (default: only if stdin and stdout are terminals)',
    )
    .passThroughOptions()
    .action(run(async () => (await import('./run.ts')).runOneOff));
  leaf(projects, 'stop <project>', 'stop a project’s services but keep their definitions', [
    ['muster projects stop shop', 'a service stops before those that it depends on'],
  ]).remoteAction(run(async () => (await actions()).stopProject));
  leaf(
    projects,
    'down [services...]',
    'stop the project of the current directory',
    [['muster down', 'to stop the node instead, run: muster system down']],
    { isHidden: true },
  )
    .option('-v, --volumes', 'remove the project, and delete its volumes')
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await import('../workloads.ts')).down));
  leaf(projects, 'start <project>', 'start a stopped project', [
    ['muster projects start shop', 'one-off services run again'],
  ]).remoteAction(run(async () => (await actions()).startProject));
  leaf(projects, 'restart <project>', 'replace the replicas of a project’s services', [
    ['muster projects restart shop', 'in dependency order; one-off services run again'],
  ]).remoteAction(run(async () => (await actions()).restartProject));
  leaf(projects, 'remove <project>', 'remove a project with its services and secrets', [
    ['muster projects remove shop', 'keep its volumes'],
    ['muster projects remove shop --volumes', 'also delete its volumes and their data'],
  ])
    .option(
      '--volumes',
      'also delete the project’s volumes, except external ones and the data of bind mounts',
    )
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await actions()).removeProject));
}
