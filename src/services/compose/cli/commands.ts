/** Command definitions for Compose projects. */
import { group, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { MusterError } from '../../../lib/errors.ts';
import { linesOption, tailOption } from '../../../tasks/cli/commands.ts';
import type { GatewayFlags } from '../../cli/gateway-flags.ts';

/** The flags of `muster deploy` that apply to a Compose project. */
export interface ComposeOptions extends GatewayFlags {
  readonly file?: readonly string[];
  readonly project?: string;
  readonly profile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly dryRun?: boolean;
  readonly adopt?: boolean;
  readonly yes?: boolean;
  readonly allowStorageChange?: boolean;
  readonly node?: string;
  readonly detach?: boolean;
  readonly allowPrivileged?: boolean;
  readonly allowUntrusted?: boolean;
}

export function defineComposeFlags(command: MusterCommand): void {
  command
    .optionsGroup('Compose:')
    .repeated(
      '-f, --file <compose>',
      'a Compose file, or a directory with compose.yaml and its override file',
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
    .option(
      '--dry-run',
      'print the plan; exit with 0 if deployable, 7 if permissions are missing, 2 if invalid',
    )
    .option(
      '-y, --yes',
      'allow what the plan lists outside the project directory, without a prompt',
    )
    .option('--adopt', 'take over services and volumes that do not belong to this Compose project');
}

export const flagName = (option: string): string =>
  `--${option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** Throws if a deploy without a Compose file has a flag that needs one. */
export function rejectComposeFlags(options: ComposeOptions): void {
  const option = (['project', 'profile', 'envFile', 'dryRun'] as const).find(
    (name) => options[name] !== undefined,
  );
  if (option === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `${flagName(option)} needs a Compose file`, {
    suggestion:
      option === 'envFile'
        ? 'to give a service the variables of a file, use --env-from'
        : 'add -f compose.yaml',
  });
}

/** Rejects `muster deploy compose.yaml`, which would otherwise fail because it has no command. */
export function rejectFileAsName(name: string): void {
  if (name !== '' && name !== '.' && !/\.ya?ml$/.test(name)) return;
  throw new MusterError('INVALID_ARGUMENT', 'expected a service name, or a Compose file after -f', {
    suggestion: `run muster deploy -f ${name || 'compose.yaml'}, or muster deploy NAME -- COMMAND`,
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
  leaf(projects, 'logs <project> [services...]', 'print the output of a project’s services', [
    ['muster projects logs shop', 'all services'],
    ['muster projects logs shop --tail 20', 'the last lines of each service; same as -n 20'],
    ['muster projects logs shop db --follow', 'stream the output of one service'],
  ])
    .option('-f, --follow', 'stream new lines until Ctrl-C')
    .addOption(linesOption('show only the last n lines of each replica’s stdout and stderr'))
    .addOption(tailOption())
    .remoteAction(run(async () => (await actions()).projectLogs));
  leaf(projects, 'stop <project>', 'stop a project’s services but keep their definitions', [
    ['muster projects stop shop', 'a service stops before those that it depends on'],
  ]).remoteAction(run(async () => (await actions()).stopProject));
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
