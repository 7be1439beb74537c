/** Command definitions for the cluster's controllers. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `controllers` and `promote`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const controllers = group(
    program,
    'controllers',
    'run several controllers for high availability',
  );

  leaf(
    controllers,
    'list',
    'list the controllers, the leader and the replication lag',
    [
      ['muster controllers', 'also shows whether the cluster survives a failure'],
      ['muster controllers list --format json', 'machine-readable output'],
    ],
    { isDefault: true },
  ).remoteAction(run(async () => (await actions()).listControllers));

  leaf(controllers, 'add <nodes...>', 'make nodes controllers', [
    ['muster controllers add nas pi', 'three controllers, with automatic failover'],
    ['muster controllers add nas', 'a standby for a cluster of two machines'],
  ])
    .alias('create')
    .remoteAction(run(async () => (await actions()).addControllers));

  leaf(controllers, 'remove <node>', 'take the controller role from a node', [
    ['muster controllers remove pi', 'the node stays in the cluster as a worker'],
  ]).remoteAction(run(async () => (await actions()).removeController));

  leaf(controllers, 'transfer <node>', 'make another controller the leader', [
    ['muster controllers transfer nas', 'before maintenance on the current leader'],
  ]).action(run(async () => (await actions()).transferLeadership));

  leaf(program, 'promote', 'make this node the only controller, after the others have been lost', [
    ['muster promote', 'shows what may be lost, and prompts for confirmation'],
    ['muster promote --yes --key-file key.txt', 'on the worker that keeps the automatic backups'],
    ['muster promote --from /mnt/nas/muster', 'on a worker, with the backups in a directory'],
  ])
    .option(
      '--from <path>',
      'encrypted backup, or a directory of them (default: this worker’s own)',
    )
    .option('--key-file <file>', 'file with the recovery key (default: a prompt, or stdin)')
    .option('--force', 'promote even if the leader is still running; it then loses its role')
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await actions()).promote));
}
