import { Option } from 'commander';
import { group, leaf, type MusterCommand, type Run } from '../../cli/command.ts';

/**
 * The flags of the daemon, for every command that starts one. Their values are passed on as they are:
 * `src/daemon` gives them their meaning, and says what is wrong with one.
 */
export function addDaemonOptions(command: MusterCommand): MusterCommand {
  return command
    .option('--bind <address>', 'address to listen on (default: all)')
    .option('--name <name>', 'name of this node (default: the host name)')
    .option('--http-port <port>', 'console and API, by HTTPS (default: 7443)')
    .option('--link-port <port>', 'links of the workers (default: 7947)')
    .option('--gateway-port <port>', 'services, by HTTPS (default: 443, or 8443)')
    .option('--gossip-port <port>', 'membership (default: 7946)')
    .option('--no-gossip-encryption', 'membership in the clear; the same on all nodes')
    .option(
      '--gossip-key <base64>',
      'key of a Serf cluster to be part of; better in MUSTER_GOSSIP_KEY, where nobody sees it',
    )
    .option('--memory-port <port>', 'remote memory (default: 9999)')
    .option('--beacon-port <port>', 'beacons on the LAN (default: 47100)')
    .option('--agent-rpc <port>', "Serf's agent RPC for its tools, on loopback (default: off)")
    .option('--config <file>', 'configuration file (default: MUSTER_HOME/muster.toml)')
    .option('--moved', 'this folder was moved here on purpose: the node keeps its identity')
    .option('-d, --detach', 'run in the background; returns once the node is ready');
}

/** The node on this machine: `up`, `join`, `down`, `leave`, `upgrade`, `uninstall`, `lab`, `daemon`. */
export function define(program: MusterCommand, run: Run): void {
  addDaemonOptions(
    leaf(program, 'up', 'start the node on this machine; the first start makes a cluster', [
      ['muster up', 'in the foreground, until Ctrl-C'],
      ['muster up --detach', 'in the background'],
      ['muster up --name nas --bind 192.168.1.10', 'with a name, on one address'],
      ['muster up --http-port 443', 'with the console on the usual port'],
    ]),
  )
    .option('--accept-loss', 'start with what is readable of a damaged store')
    .option('--welcome', 'show a sign-in link and a join code again')
    .action(run(async () => (await import('./up-down.ts')).up));

  addDaemonOptions(
    leaf(program, 'join [code-or-address]', 'make this machine a node of a cluster', [
      [
        'muster join',
        'finds the clusters on this network, asks one to be let in, and shows six digits to compare',
      ],
      ['muster join muster1-…', 'with the code that `muster nodes invite` shows there'],
      ['muster join 192.168.1.10', 'asks the node there, for where nothing is heard'],
      ['muster join 192.168.1.10 --detach', 'and stays in the background'],
    ]),
  )
    .option('-y, --yes', 'ask the only cluster heard, without a question here')
    .option('--new-identity', 'join as a new node: for one that was removed from the cluster')
    .action(run(async () => (await import('../../cluster/enrolment/cli/join.ts')).join));

  leaf(program, 'down', 'stop the node on this machine; its tasks keep running', [
    ['muster down', 'tasks go on, and are taken up again by the next `muster up`'],
    ['muster down --kill-tasks', 'end its tasks too'],
  ])
    .option('--kill-tasks', 'end the tasks that run on this node')
    .duration('--timeout <duration>', 'how long to wait for its end (default: 30s)')
    .action(run(async () => (await import('./up-down.ts')).down));

  leaf(program, 'leave', 'take this machine out of its cluster for good', [
    ['muster leave', 'asks before it does; refused while tasks run here'],
    ['muster leave --force --yes', 'ends the tasks here, they start elsewhere; does not ask'],
  ])
    .option('--force', 'also when tasks run here, or no controller can be told')
    .option('-y, --yes', 'do not ask')
    .action(run(async () => (await import('./up-down.ts')).leave));

  defineProgram(program, run);

  leaf(program, 'lab', 'a cluster of several nodes on this machine, for trying things', [
    ['muster lab', 'three nodes on 127.0.0.1, .2 and .3, until Ctrl-C; also beside a node'],
    ['muster lab --nodes 5', 'five nodes'],
    ['muster lab --directory ~/lab', 'keep the nodes and their tasks in a folder'],
  ])
    .number('--nodes <n>', 'how many nodes (default: 3)', { min: 1, max: 9 })
    .option(
      '--directory <directory>',
      'keep the state here (default: a temporary folder, removed at the end)',
    )
    .action(run(async () => (await import('./lab.ts')).lab));

  defineDaemon(program, run);
}

/** Muster itself, as it is installed on this machine. */
function defineProgram(program: MusterCommand, run: Run): void {
  leaf(program, 'upgrade [file]', 'put the Muster of the cluster in the place of this one', [
    ['sudo muster upgrade', 'where it was installed as one file; tasks go on'],
    ['sudo muster upgrade ./muster-linux-x64', 'from a file, as for the first controller'],
  ])
    .option('--older', 'also when it is older than this one')
    .action(run(async () => (await import('../../install/cli/upgrade.ts')).upgrade));

  leaf(program, 'uninstall', 'take Muster off this machine: says what goes, and asks', [
    ['sudo muster uninstall', 'its keys and data stay, for when it is installed again'],
    ['sudo muster uninstall --data', 'nothing stays; the machine leaves its cluster'],
  ])
    .option('--data', 'also delete MUSTER_HOME, with keys, results and settings')
    .option('--force', 'also when tasks run here, or other machines need this controller')
    .option('-y, --yes', 'do not ask')
    .action(run(async () => (await import('../../install/cli/uninstall.ts')).uninstall));
}

/** The node as a service of systemd. */
function defineDaemon(program: MusterCommand, run: Run): void {
  const daemon = group(program, 'daemon', 'let systemd run the node here, from every boot on');
  const actions = () => import('../../install/cli/system-service.ts');

  addScopeOptions(
    leaf(daemon, 'install', 'write, enable and start a systemd unit for the node here', [
      ['sudo muster daemon install', 'for the machine; state in /var/lib/muster'],
      ['muster daemon install', 'for you alone, without root'],
      ['muster daemon install --print', 'show the unit, change nothing'],
    ]),
  )
    .option('--print', 'print the unit and change nothing')
    .action(run(async () => (await actions()).installService));

  addScopeOptions(
    leaf(daemon, 'uninstall', 'stop the node and remove its unit; its state and tasks stay', [
      ['muster daemon uninstall', 'removes only a unit that `muster daemon install` wrote'],
    ]),
  ).action(run(async () => (await actions()).uninstallService));

  addScopeOptions(
    leaf(daemon, 'status', 'show whether the node runs as a service; ends with 1 if not', [
      ['muster daemon status', 'state, process, restarts'],
    ]),
  ).action(run(async () => (await actions()).showService));
}

function addScopeOptions(command: MusterCommand): MusterCommand {
  return command
    .addOption(
      new Option('--system', 'a service of the machine (default as root)').conflicts('user'),
    )
    .option('--user', 'a service of this user (default otherwise)');
}
