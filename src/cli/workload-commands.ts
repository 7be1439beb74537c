/** Command definitions for Docker's verbs. */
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
    .option('--accept-loss', 'also delete unfetched results, and the data of a service')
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
  leaf(program, 'pull [name...]', 'download an image, or the current images of services', [
    ['muster pull', 'in a project’s directory; muster deploy then updates to them'],
    ['muster pull postgres:17', 'one image'],
  ]).remoteAction(run(async () => (await import('./services/pull.ts')).pull));
  leaf(program, 'docker <command> [args...]', 'run a Docker command on the cluster', [
    ['muster docker run -d --name db -v db:/var/lib/mysql mysql:8', 'a project with one service'],
    ['muster docker run --on nas --rm -it alpine sh', 'run also takes --on, --allow and --yes'],
    ['muster docker exec db mysql', 'also ps, logs, cp, stop, start, rm, pull, volume and compose'],
  ])
    .passThroughOptions()
    .action(run(async () => (await import('./docker/actions.ts')).docker));
}
