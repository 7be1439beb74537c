/** Command definitions for shared directories. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineGrants } from '../grants/commands.ts';

const nodeFlag = ['--on, --node <node>', 'a managed node (default: this machine)'] as const;

/** Defines `shares`. */
export function define(program: MusterCommand, run: Run): void {
  const shares = group(program, 'shares', 'manage the directories that tasks may mount');
  const actions = () => import('./actions.ts');
  leaf(shares, 'create [directory]', 'give tasks access to a directory of a node', [
    ['muster shares create /mnt/models', 'then: muster run --mount /mnt/models -- COMMAND'],
    ['muster shares create /srv/photos --write', 'then: --mount /srv/photos:/photos:rw'],
    ['muster shares create /mnt/nfs/apps --as apps --write', 'on each node that has mounted it'],
    ['muster shares create /srv/data --as data --serve', 'then, on any node: --mount data:/data'],
  ])
    .alias('add')
    .option('--read-only', 'let tasks read the files that every user can read (default)')
    .option(
      '--write',
      'let admins and grantees write with the permissions of the directory’s owner',
    )
    .option(
      '--as <name>',
      'name of a served share, or of a file system that several nodes have mounted',
    )
    .option('--serve', 'let tasks on other nodes mount the directory by its name')
    .option('--no-locks', 'with --write on NFS or FUSE, allow concurrent writers')
    .repeated('--user <name>', 'with --serve, admit only the work of this user, or of key:NAME')
    .option(...nodeFlag)
    .action(run(async () => (await actions()).share));
  leaf(shares, 'list', 'list the shared directories', [
    ['muster shares list', 'includes the access and the name'],
  ])
    .option('--all', 'list the shares of all nodes')
    .option(...nodeFlag)
    .action(run(async () => (await actions()).share));
  leaf(shares, 'remove <directory>', 'stop sharing a directory with new tasks', [
    ['muster shares remove /mnt/models', 'running tasks on this node keep their access'],
  ])
    .option(...nodeFlag)
    .action(run(async () => (await actions()).unshare));
  defineGrants(shares, 'share', run);
}
