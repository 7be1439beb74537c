/** Definitions of `muster df` and `muster prune`. */
import { leaf, type MusterCommand, type Run } from '../command.ts';

export function define(program: MusterCommand, run: Run): void {
  leaf(program, 'df', 'show what fills the disk of each node', [
    ['muster df', 'one row per node'],
    ['muster df --verbose --on nas', 'each volume, image and cache'],
  ])
    .option('--on, --node <name>', 'only this node')
    .option('-v, --verbose', 'list each volume, image, cache and running task')
    .remoteAction(run(async () => (await import('./actions.ts')).showDisks));
  leaf(program, 'prune', 'delete unused images and caches; keeps volumes and results', [
    ['muster prune', 'on every node, after a prompt'],
    ['muster prune --unused 7d --yes', 'also the inputs and outputs of old tasks'],
  ])
    .option('--on, --node <name>', 'only this node')
    .duration(
      '--unused <duration>',
      'also delete the files of finished tasks that were unused for this long',
    )
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await import('./actions.ts')).prune));
}
