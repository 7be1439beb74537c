/** Command definitions for starting and stopping the local node. */

import { Option } from 'commander';
import { poolLimits } from '../../core/pools/limits.ts';
import { leaf, type MusterCommand, type Run } from '../command.ts';

/**
 * Adds the daemon's flags to a command that starts one. The values are passed through unparsed; the
 * daemon validates them.
 */
export function addDaemonOptions(command: MusterCommand): MusterCommand {
  return command
    .option('--bind <address>', 'address to listen on (default: all)')
    .option('--advertise <hosts>', 'public names or forwarded ports of a controller: HOST[:PORT],…')
    .option('--reach <mode>', 'outbound for a worker behind NAT, or direct (default: detected)')
    .option('--name <name>', 'node name (default: the hostname)')
    .option('--http-port <port>', 'HTTPS port for the console and API (default: 7443)')
    .option('--link-port <port>', 'port for control links from workers (default: 7947)')
    .option('--gateway-port <port>', 'HTTPS port of the service gateway (default: 443, or 8443)')
    .option('--gossip-port <port>', 'port for gossip membership (default: 7946)')
    .option('--no-gossip-encryption', 'disable gossip encryption; must match on all nodes')
    .option(
      '--gossip-key <base64>',
      'encryption key of an existing Serf cluster; prefer MUSTER_GOSSIP_KEY, which ps does not show',
    )
    .option('--memory-port <port>', 'port for remote memory (default: 9999)')
    .option('--beacon-port <port>', 'port for LAN discovery beacons (default: 47100)')
    .option('--config <file>', 'configuration file (default: MUSTER_HOME/muster.toml)')
    .option('--moved', 'keep the node’s identity after moving its data directory to this machine')
    .option('-d, --detach', 'run in the background and return once the node is ready');
}

/** Defines `up`, `join`, `down`, `restart` and the other commands for the local node. */
export function define(program: MusterCommand, run: Run): void {
  addDaemonOptions(
    leaf(program, 'up', 'start the local node, or the Compose project in this directory', [
      ['muster up', 'in the foreground, until Ctrl-C; the first start creates a cluster'],
      ['muster up --detach', 'in the background'],
      ['muster up --name nas --bind 192.168.1.10', 'set the name and listen address'],
      ['muster up --http-port 443', 'serve the console on port 443'],
    ]),
  )
    .option('--accept-loss', 'start with the recoverable data of a corrupt store')
    .option(
      '--welcome',
      'print a new sign-in link and join code; Ctrl-C then stops the workloads too',
    )
    .action(run(async () => (await import('./up-down.ts')).up));

  addDaemonOptions(
    leaf(program, 'join [code-or-address]', 'join this machine to a cluster', [
      ['muster join', 'discover clusters, request to join and show six verification digits'],
      ['muster join muster1-…', 'use a code from `muster nodes invite`'],
      ['muster join 192.168.1.10', 'contact a node directly, without discovery'],
      ['muster join 192.168.1.10 --detach', 'keep running in the background'],
      ['muster join muster1-… --ephemeral --wall-time 1h', 'work for at most an hour, then leave'],
    ]),
  )
    .option('-y, --yes', 'do not prompt if exactly one cluster is found')
    .option('--lent', 'keep control of this machine: admins get no shell, host paths or privileges')
    .option('--new-identity', 'join with a new identity, after this node was removed')
    .addOption(
      new Option(
        '--ephemeral',
        'run a temporary worker in the foreground, which leaves the cluster when it ends',
      ).conflicts(['detach', 'moved', 'newIdentity', 'reach']),
    )
    .duration('--wall-time <duration>', 'with --ephemeral: end within this time', {
      minMs: poolLimits.wallTimeMsMin,
      maxMs: poolLimits.wallTimeMsMax,
    })
    .duration(
      '--idle-timeout <duration>',
      'with --ephemeral: end after this long without a task, or never with 0 (default: 5m)',
    )
    .action(run(async () => (await import('./join.ts')).join));

  leaf(program, 'down', 'stop the local node, or the Compose project in this directory', [
    ['muster system down', 'always the node; its tasks keep running'],
    [
      'muster system down --stop-tasks',
      'let tasks and services save their data, as before a reboot',
    ],
    ['muster system down --kill-tasks', 'kill its tasks too'],
  ])
    .option('--stop-tasks', 'first stop its tasks in dependency order, with their grace periods')
    .option('--kill-tasks', 'also kill its tasks, and stop its gateway and memory servers')
    .duration(
      '--timeout <duration>',
      'how long to wait for the node to stop (default: 30s, plus 10m with --stop-tasks)',
    )
    .action(run(async () => (await import('./up-down.ts')).down));

  leaf(program, 'restart', 'restart the local node; its tasks keep running', [
    [
      'muster system restart',
      'apply changes in muster.toml; the flags and the environment stay the same',
    ],
  ])
    .duration('--timeout <duration>', 'how long to wait for the node (default: 2m)')
    .action(run(async () => (await import('./up-down.ts')).restart));

  leaf(program, 'leave', 'permanently remove this machine from its cluster', [
    ['muster leave', 'prompt for confirmation; fails if tasks are running'],
    ['muster leave --force --yes', 'stop and reschedule running tasks; no prompt'],
  ])
    .option('--force', 'leave even if tasks are running or the controller is unreachable')
    .option('--accept-loss', 'leave although some data exists only on this machine')
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await import('./up-down.ts')).leave));

  leaf(program, 'lab', 'run a multi-node test cluster on this machine', [
    ['muster lab', 'three nodes on 127.0.0.1 to .3, until Ctrl-C; works beside a real node'],
    ['muster lab --demo', 'watch a service, a memory region and a batch survive a node failure'],
    ['muster lab --nodes 5', 'five nodes'],
    ['muster lab --directory ~/lab', 'keep the cluster’s state between runs'],
  ])
    .number('--nodes <n>', 'number of nodes (default: 3)', { min: 1, max: 9 })
    .option(
      '--directory <directory>',
      'directory for the state (default: a temporary directory, removed on exit)',
    )
    .addOption(
      new Option(
        '--demo',
        'run a tour of real commands first; without a terminal, exit afterwards',
      ).conflicts(['nodes', 'directory']),
    )
    .action(run(async () => (await import('./lab.ts')).lab));
}
