/** Command definitions for Compose projects. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { withLogFlags } from '../tasks/log-flags.ts';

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
  leaf(projects, 'files <project>', 'write a project’s Compose and environment files', [
    ['muster projects files shop --into ~/shop', 'after a restore; existing files are kept'],
  ])
    .requiredOption('--into <directory>', 'directory to create or complete')
    .action(run(async () => (await import('./recover-files.ts')).writeProjectFiles));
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
    ["muster projects run --every '*/5 * * * *' app -- php cron.php", 'on a schedule'],
  ])
    .option('--project <name>', 'project name (default: the project in the current directory)')
    .repeated('-e, --env <name=value>', 'set an environment variable')
    .option('-u, --user <user>', 'run as this user[:group]')
    .option('-w, --workdir <path>', 'directory to start in')
    .option('-d, --detach', 'print the task ID and return without waiting')
    .option('--entrypoint <program>', 'replace the entrypoint')
    .option('--every <cron>', 'run on a cron schedule, while the service is not stopped')
    .option('--zone <zone>', 'with --every: time zone, e.g. Europe/Berlin (default: local)')
    .option('--name <name>', 'name of the task or schedule (default: derived from the service)')
    .option('-y, --yes', 'with --every: confirm what the replaced schedule drops')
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
