import { Option } from 'commander';
import { localRoles } from '../../../accounts/model/roles.ts';
import { choiceOption, group, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { limits } from '../../../lib/limits.ts';
import { defineMetrics } from '../../inventory/cli/commands.ts';
import { nodeStates } from '../model/liveness.ts';

/** A node that was removed is in no list. */
const shownStates = nodeStates.filter((state) => state !== 'removed');
const newRoleNames = ['worker', 'gateway', 'memory'];
const roleNames = ['controller', ...newRoleNames];

/** `muster nodes`: the machines of the cluster, who may join and who must leave. */
export function define(program: MusterCommand, run: Run): void {
  const nodes = group(program, 'nodes', 'the machines of the cluster');
  const actions = () => import('./actions.ts');

  leaf(nodes, 'list', 'list the nodes', [
    ['muster nodes list', 'all of them'],
    ['muster nodes list --state offline', 'those that are away'],
    ["muster nodes list --on 'vram>8g os:debian'", 'by what they are and have'],
    ['muster nodes list --watch', 'as they change; ctrl-c ends it'],
    ['muster nodes list --format json', 'everything about them, for programs'],
  ])
    .choice('--state <state>', 'only those in this state', shownStates)
    .choice('--role <role>', 'only those with this role', roleNames)
    .option('--on <where>', 'only those where a task with this --on may run')
    .addOption(
      new Option('-w, --watch', 'show them again whenever something about them changes').conflicts(
        'on',
      ),
    )
    .guestAction(run(async () => (await actions()).listNodes));

  leaf(nodes, 'show <node>', 'show everything about a node', [
    ['muster nodes show nas', 'by name; the id works too'],
  ]).guestAction(run(async () => (await actions()).showNode));

  defineMetrics(nodes, run);

  defineJoining(nodes, run);

  leaf(nodes, 'drain <node>', 'give a node no new work; what runs there goes on', [
    ['muster nodes drain laptop', 'before a restart of the machine'],
  ]).guestAction(run(async () => (await actions()).setDraining(true)));

  leaf(nodes, 'undrain <node>', 'give a drained node work again', [
    ['muster nodes undrain laptop', 'the opposite of drain'],
  ]).guestAction(run(async () => (await actions()).setDraining(false)));

  leaf(
    nodes,
    'label <node> <labels...>',
    'write labels on a node, for tasks and people to find it',
    [
      ['muster nodes label nas rack=2 ssd=yes', 'then: muster run --on rack=2 -- COMMAND'],
      ['muster nodes label nas ssd=', 'takes it off'],
    ],
  ).guestAction(run(async () => (await actions()).labelNode));

  leaf(nodes, 'rename <node> <name>', 'call a node something else', [
    ['muster nodes rename n2 rig', 'everywhere, and for good; what runs there goes on'],
  ]).guestAction(run(async () => (await actions()).renameNode));

  leaf(nodes, 'local-role <node> <role>', 'change what users on that machine may do, at once', [
    ['muster nodes local-role laptop operator', `one of ${localRoles.join(', ')}`],
  ]).guestAction(run(async () => (await actions()).setLocalRole));

  leaf(nodes, 'remove <node>', 'put a node out of the cluster and revoke its certificate', [
    ['muster nodes remove laptop', 'asks before it does'],
    ['muster nodes remove laptop --yes', 'does not ask'],
  ])
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await actions()).removeNode));
}

function localRoleOption(): Option {
  const description = 'what users on that machine may do (default: submitter, for their own tasks)';
  return choiceOption('--local-role <role>', description, [...localRoles]);
}

/** Join codes, and machines that ask to be let in. */
function defineJoining(nodes: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(nodes, 'invite', 'make a code that lets one machine join', [
    ['muster nodes invite', 'prints what to type on the other machine; valid for 10 minutes'],
    ['muster nodes invite --ttl 1h --role worker', 'longer, for a node that only works'],
    ['muster nodes invite --quiet', 'the code alone'],
  ])
    .duration('--ttl <duration>', 'how long the code is valid (default: 10m)', {
      minMs: 1000,
      maxMs: limits.joinCodeMsMax,
    })
    .choices('--role <role>', 'role of the node (default: worker and memory)', newRoleNames)
    .addOption(localRoleOption())
    .guestAction(run(async () => (await actions()).inviteNode));

  leaf(nodes, 'invites', 'list the codes that still let a machine join', [
    ['muster nodes invites', 'without the codes themselves: they are shown once'],
  ]).guestAction(run(async () => (await actions()).listInvites));

  leaf(nodes, 'uninvite <id>', 'end a code before it expires', [
    ['muster nodes uninvite 0123456789', 'by its id in: muster nodes invites'],
  ]).guestAction(run(async () => (await actions()).endInvite));

  leaf(nodes, 'requests', 'list the machines that ask to be let in', [
    ['muster nodes requests', 'with the six digits that both sides show'],
  ]).guestAction(run(async () => (await actions()).listRequests));

  leaf(nodes, 'approve [request]', 'let a machine in that asks for it', [
    ['muster nodes approve', 'the only one that asks, after comparing the digits'],
    ['muster nodes approve laptop', 'by its name or the id of the request'],
    ['muster nodes approve laptop --digits 123456', 'only if these are the digits it shows'],
    [
      'muster nodes approve nas --local-role admin',
      'whoever sits at it is an admin of the cluster',
    ],
  ])
    .addOption(localRoleOption())
    .option('--digits <digits>', 'the six digits that the other machine shows')
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await actions()).approveRequest));

  leaf(nodes, 'deny <request>', 'refuse a machine that asks to be let in', [
    ['muster nodes deny laptop', 'by its name or the id of the request'],
  ]).guestAction(run(async () => (await actions()).denyRequest));
}
