/** Command definitions for volumes and caches. */

import { forEachName, group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineGrants } from '../grants/commands.ts';
import { defineVolumeTransfers } from './transfer-commands.ts';

/** Defines `volumes`. */
export function define(program: MusterCommand, run: Run): void {
  const volumes = group(program, 'volumes', 'manage persistent volumes and caches');
  const actions = () => import('./actions.ts');

  leaf(volumes, 'list', 'list volumes and caches with their nodes and sizes', [
    ['muster deploy db --volume data:/data -- ./db', 'create a volume'],
    ['muster volumes list', 'see which node holds it'],
  ]).remoteAction(run(async () => (await actions()).listVolumes));

  leaf(volumes, 'create <name>', 'create an empty volume, unless it exists', [
    ['muster volumes create data --on nas', 'work that mounts it will run on nas'],
  ])
    .option('--on, --node <node>', 'node to hold it (default: this machine, if it is a node)')
    .action(run(async () => (await actions()).createVolume));

  leaf(volumes, 'show <name>', 'show a volume or cache, its backup and its last operation', [
    ['muster volumes show data', 'includes the reason for a failed backup'],
  ]).remoteAction(run(async () => (await actions()).showVolume));

  leaf(volumes, 'remove <name...>', 'delete a volume or cache and its files', [
    ['muster volumes remove data', 'prompt for confirmation'],
    ['muster volumes remove data --yes', 'skip the prompt'],
    ['muster volumes remove user:ann/pip@nas', 'delete the pip cache on node nas'],
  ])
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => forEachName((await actions()).removeVolume)));

  defineVolumeTransfers(volumes, run);

  const operations = () => import('./operations.ts');
  leaf(volumes, 'operations', 'list running and recent backups, restores and other operations', [
    ['muster volumes operations', 'with their progress or their error'],
  ]).remoteAction(run(async () => (await operations()).listOperations));

  leaf(volumes, 'wait <name>', 'wait for an operation, by its id or the name of its application', [
    ['muster volumes wait shop', 'exits with 1 unless the operation succeeds'],
  ]).remoteAction(run(async () => (await operations()).waitOperation));

  leaf(volumes, 'cancel <name>', 'cancel an operation, by its id or the name of its application', [
    ['muster volumes cancel shop', 'the services that it stopped start again'],
  ]).remoteAction(run(async () => (await operations()).cancelOperation));

  defineGrants(volumes, 'volume', run);
}
