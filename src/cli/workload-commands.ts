/** Command definitions for Docker's verbs, which are not listed in the help. */
import { leaf, type MusterCommand, type Run } from './command.ts';
import { perReplicaVolumes, withRollbackFlags } from './services/commands.ts';

export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./workloads.ts');
  leaf(program, 'start [name...]', 'start services and projects, or run finished tasks again', [
    ['muster start web', 'undo muster stop'],
  ]).remoteAction(run(async () => (await actions()).startHandler('start')));
  leaf(program, 'restart [name...]', 'restart services and projects, or run tasks again', [
    ['muster restart web', 'for the local node, use: muster system restart'],
  ]).remoteAction(run(async () => (await actions()).startHandler('restart')));
  leaf(program, 'rm [name...]', 'remove finished tasks, schedules, services and projects', [
    ['muster rm shop', 'keep its volumes'],
  ])
    .option('-v, --volumes', 'also delete the volumes of a project')
    .option('--force', 'like --yes, and first cancel your running tasks')
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await actions()).remove));
  leaf(program, 'scale <name=replicas...>', 'set the number of replicas of services', [
    ['muster scale web=3', 'the same as: muster scale web 3'],
  ])
    .option(...perReplicaVolumes)
    .remoteAction(run(async () => (await actions()).scale));
  withRollbackFlags(
    leaf(program, 'rollback [name]', 'roll a service back to its previous version', [
      ['muster rollback web', 'run it again to undo the rollback'],
    ]),
  ).remoteAction(run(async () => (await actions()).rollBack));
  leaf(program, 'images', 'list the images on the nodes', [
    ['muster images', 'to delete unused ones, run: muster prune'],
  ]).remoteAction(run(async () => (await import('./disks/actions.ts')).listImages));
  leaf(program, 'pull [name...]', 'update services to the current images of their tags', [
    ['muster pull shop', 'replaces the replicas whose image has changed'],
  ])
    .option('--skip-backup', 'take no snapshot before an image changes')
    .option('--dry-run', 'print the plan, and change nothing')
    .option('-y, --yes', 'confirm what the plan drops, without a prompt')
    .remoteAction(run(async () => (await actions()).pull));
}
