/** Command definitions for the invitations of nodes and users. */
import { Option } from 'commander';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import { apiRoles } from '../../domain/roles.ts';
import { leaf, type MusterCommand, type Run } from '../command.ts';

const actions = () => import('./invitations.ts');
const yesHelp = 'skip the confirmation prompt for a used invitation';

function addInviteOptions(command: MusterCommand, lifetime: string): MusterCommand {
  return command
    .addOption(
      new Option('--for <tool>', 'the variant of the line (default: curl)').choices([
        'curl',
        'wget',
        'windows',
      ]),
    )
    .option('--address <host[:port]>', 'the address at which the machine reaches the leader')
    .duration('--ttl <duration>', `how long the line is valid (default: ${lifetime})`, {
      minMs: 1000,
      maxMs: clusterLimits.joinCodeMsMax,
    });
}

export function defineNodeInvitations(
  nodes: MusterCommand,
  run: Run,
  roles: readonly string[],
): void {
  addInviteOptions(
    leaf(nodes, 'invite [name]', 'print a line that installs Muster on a machine and joins it', [
      ['muster nodes invite --login', 'a machine of your own, on which you are then signed in'],
      ['muster nodes invite pc --lent', 'another person’s machine, as the node pc'],
      ['muster nodes invite --gateway', 'a server that also serves the other nodes’ services'],
      ['muster nodes invite --quiet', 'print only the code for `muster join`'],
    ]),
    '10m, or 3d with --lent',
  )
    .option(
      '--lent',
      'the machine obeys only its owner, and gets only work that opts in; needs a name',
    )
    .option('--login', 'also sign the account that pastes the line in as you')
    .choices('--role <role>', 'roles of the new node (default: worker and memory)', roles)
    .option('--gateway', 'add the gateway role, to serve public domains and other nodes’ services')
    .remoteAction(run(async () => (await actions()).inviteNode));

  leaf(nodes, 'invites', 'list the open and recently used invitations of machines', [
    ['muster nodes invites', 'their secrets are not shown'],
  ]).remoteAction(run(async () => (await actions()).listNodeInvitations));

  leaf(nodes, 'uninvite <id>', 'revoke an invitation, and the node and login that it created', [
    ['muster nodes uninvite 0123456789', 'use the ID from: muster nodes invites'],
  ])
    .option('--accept-loss', 'remove the node although some data exists only there')
    .option('-y, --yes', yesHelp)
    .remoteAction(run(async () => (await actions()).uninviteNode));
}

export function defineUserInvitations(users: MusterCommand, run: Run): void {
  addInviteOptions(
    leaf(
      users,
      'invite <name>',
      'invite a user with a link for the browser, or a line that installs the client',
      [
        ['muster users invite ben', 'create a submitter, or add a device of an existing user'],
        ['sudo muster users invite anna', 'on a controller, after `muster logout`: recover access'],
      ],
    ),
    '3d, or 10m for an admin',
  )
    .addOption(
      new Option('--role <role>', 'role of a new user (default: submitter)').choices(apiRoles),
    )
    .remoteAction(run(async () => (await actions()).inviteUser));

  leaf(users, 'invites', 'list the open and recently used invitations of users', [
    ['muster users invites', 'only an admin sees those of other users'],
  ]).remoteAction(run(async () => (await actions()).listUserInvitations));

  leaf(users, 'uninvite <id>', 'revoke an invitation, and the login and user that it created', [
    ['muster users uninvite 0123456789', 'use the ID from: muster users invites'],
  ])
    .option('-y, --yes', yesHelp)
    .remoteAction(run(async () => (await actions()).uninviteUser));
}
