/** Command definitions for managing nodes and enrolment. */

import { Option } from 'commander';
import { nodeStates } from '../../domain/nodes/liveness.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineMetrics } from '../inventory/commands.ts';
import { defineNodeInvitations } from './invitation-commands.ts';

/** Removed nodes are never listed. */
const shownStates = nodeStates.filter((state) => state !== 'removed');
const newRoleNames = ['worker', 'gateway', 'memory'];
const roleNames = ['controller', ...newRoleNames];

/** Defines `nodes`. */
export function define(program: MusterCommand, run: Run): void {
  const nodes = group(program, 'nodes', 'manage nodes');
  const actions = () => import('./actions.ts');

  leaf(nodes, 'list', 'list nodes', [
    ['muster nodes list', 'all nodes'],
    ['muster nodes list --state offline', 'only offline nodes'],
    ["muster nodes list --on 'vram>8g os:debian'", 'filter by node selector'],
    ['muster nodes list --watch', 'update on every change until Ctrl-C'],
    ['muster nodes list --format json', 'all fields, machine-readable'],
  ])
    .choice('--state <state>', 'show only nodes in this state', shownStates)
    .choice('--role <role>', 'show only nodes with this role', roleNames)
    .option('--on <selector>', 'show only nodes that match this node selector')
    .option('--ids', 'add the ID of each node to the table')
    .addOption(new Option('-w, --watch', 'update the list whenever a node changes').conflicts('on'))
    .remoteAction(run(async () => (await actions()).listNodes));

  leaf(nodes, 'show <node>', 'show a node’s details', [
    ['muster nodes show nas', 'by name or ID'],
  ]).remoteAction(run(async () => (await actions()).showNode));

  defineMetrics(nodes, run);

  defineJoining(nodes, run);

  leaf(
    nodes,
    'drain <node>',
    'stop scheduling new tasks on a node, and move its replicated applications',
    [['muster nodes drain laptop', 'for example, before a reboot']],
  ).remoteAction(run(async () => (await actions()).setDraining(true)));

  leaf(nodes, 'undrain <node>', 'resume scheduling on a drained node', [
    ['muster nodes undrain laptop', 'undo muster nodes drain'],
  ]).remoteAction(run(async () => (await actions()).setDraining(false)));

  leaf(nodes, 'trust <node>', 'let a node run any work and receive secrets and certificates', [
    ['muster nodes trust laptop', 'let a lent node run any work, and receive secrets'],
  ]).remoteAction(run(async () => (await actions()).setTrust(true)));

  leaf(nodes, 'untrust <node>', 'treat a node as borrowed; work that requires trust moves off it', [
    ['muster nodes untrust laptop', 'from now on, it runs only work with --allow-untrusted'],
  ]).remoteAction(run(async () => (await actions()).setTrust(false)));

  leaf(nodes, 'gateway <node> <on|off>', 'grant or revoke the gateway role', [
    ['muster nodes gateway nas on', 'nas serves public domains and services with --auth'],
    ['muster nodes gateway nas off', 'nas deletes the keys of custom certificates'],
  ]).remoteAction(run(async () => (await actions()).setGateway));

  leaf(nodes, 'label <node> <labels...>', 'set or remove node labels, for use in node selectors', [
    ['muster nodes label nas rack=2 ssd=yes', 'then: muster run --on rack=2 -- COMMAND'],
    ['muster nodes label nas ssd=', 'an empty value removes the label'],
  ]).remoteAction(run(async () => (await actions()).labelNode));

  leaf(nodes, 'price <node> <price>', 'set or remove the price of a node, for use in policies', [
    ['muster nodes price rig 0.35', 'any unit, such as cost per hour; policies read node.price'],
    ['muster nodes price rig none', 'remove the price'],
  ]).remoteAction(run(async () => (await actions()).setPrice));

  leaf(nodes, 'rename <node> <name>', 'rename a node', [
    ['muster nodes rename n2 rig', 'running tasks are not affected'],
  ]).remoteAction(run(async () => (await actions()).renameNode));

  leaf(nodes, 'remove <node>', 'remove a node from the cluster and revoke its certificate', [
    ['muster nodes remove laptop', 'prompt for confirmation'],
    ['muster nodes remove laptop --yes', 'skip the prompt'],
  ])
    .option('--accept-loss', 'remove the node although some data exists only there')
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await actions()).removeNode));
}

/** Defines the commands for join codes and join requests. */
function defineJoining(nodes: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  defineNodeInvitations(nodes, run, newRoleNames);

  leaf(nodes, 'requests', 'list pending join requests', [
    ['muster nodes requests', 'includes the six verification digits'],
  ]).remoteAction(run(async () => (await actions()).listRequests));

  leaf(nodes, 'approve [request]', 'approve a join request', [
    ['muster nodes approve', 'approve the only request, after comparing the digits'],
    ['muster nodes approve laptop', 'by node name or request ID'],
    ['muster nodes approve laptop --digits 123456', 'approve only if the digits match'],
  ])
    .option('--lent', 'the machine obeys only its owner, and gets only work that opts in')
    .option('--digits <digits>', 'the six verification digits shown on the joining machine')
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await actions()).approveRequest));

  leaf(nodes, 'deny <request>', 'deny a join request', [
    ['muster nodes deny laptop', 'by node name or request ID'],
  ]).remoteAction(run(async () => (await actions()).denyRequest));
}
