/** Command definitions for installing, upgrading and removing Muster on this machine. */

import { Option } from 'commander';
import { portableSystem } from '../../lib/operating-system.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `setup`, `upgrade`, `signing-key`, `uninstall` and `daemon`. */
export function define(program: MusterCommand, run: Run): void {
  leaf(program, 'setup', 'install Muster and its helper programs, and run the node at boot', [
    ['sudo muster setup', 'show the changes, prompt once, and run the self-test'],
    ['sudo muster setup --yes', 'no prompt; as ./muster in a newer clone, this upgrades the node'],
    ['sudo muster setup --dry-run', 'only show the changes'],
    ['sudo muster setup --no-start', 'prepare a machine that will join a cluster'],
  ])
    .option('-y, --yes', 'skip the confirmation prompt')
    .option('--dry-run', 'show the changes without making them')
    .option('--no-start', 'only install Muster, packages, the AppArmor profile and firewall rules')
    .action(run(async () => (await import('./setup.ts')).setup));

  defineProgram(program, run);
  defineDaemon(program, run);
}

/** Defines the commands that manage the installed executable. */
function defineProgram(program: MusterCommand, run: Run): void {
  leaf(program, 'upgrade [file]', 'upgrade this node to the cluster’s version', [
    ['sudo muster upgrade', 'for a single-binary installation; tasks keep running'],
    ['sudo muster upgrade ./muster-linux-x64', 'upgrade from a file, as on the controller'],
    ['muster upgrade --all', 'upgrade the other nodes to the controller’s version'],
  ])
    .option('--all', 'upgrade all other nodes, one at a time; stop at the first failure')
    .option('--older', 'allow a downgrade')
    .option('--no-restart', 'do not restart the systemd service')
    .action(run(async () => (await import('./upgrade.ts')).upgrade));

  const keys = group(program, 'signing-key', 'show or change the key that verifies upgrades');
  const keyActions = () => import('./signing-key.ts');
  leaf(
    keys,
    'show',
    'show this machine’s pinned key and local build key',
    [['sudo muster signing-key show', 'only a controller has a local build key']],
    { isDefault: true },
  ).action(run(async () => (await keyActions()).showSigningKey));
  leaf(keys, 'pin <key>', 'accept only upgrades that are signed with this public key', [
    ['sudo muster signing-key pin ed25519:…', 'replace the pinned key'],
  ]).action(run(async () => (await keyActions()).pinSigningKey));

  leaf(program, 'uninstall', 'remove Muster from this machine', [
    ['sudo muster uninstall', 'keep the keys and data for a later reinstall'],
    ['sudo muster uninstall --data', 'leave the cluster and delete everything'],
  ])
    .option('--data', 'also delete the data directory, including keys, results and settings')
    .option('--force', 'uninstall even if tasks are running or other nodes need this controller')
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await import('./uninstall.ts')).uninstall));
}

/** Defines `daemon`, which manages the node's systemd unit. */
function defineDaemon(program: MusterCommand, run: Run): void {
  const daemon = group(
    program,
    'daemon',
    'run the local node at boot, with systemd (experimental: launchd, Windows Task Scheduler)',
  );
  const actions = () =>
    portableSystem === null ? import('./system-service.ts') : import('./portable-service.ts');

  addScopeOptions(
    leaf(daemon, 'install', 'install, enable and start the systemd unit', [
      ['sudo muster daemon install', 'system service, with data in /var/lib/muster'],
      ['muster daemon install', 'user service, without root'],
      ['muster daemon install --print', 'preview the unit'],
    ]),
  )
    .option('--print', 'print the unit instead of installing it')
    .action(run(async () => (await actions()).installService));

  addScopeOptions(
    leaf(daemon, 'uninstall', 'stop the node and remove its unit; data and tasks are kept', [
      ['muster daemon uninstall', 'removes only a unit that `muster daemon install` wrote'],
    ]),
  ).action(run(async () => (await actions()).uninstallService));

  addScopeOptions(
    leaf(daemon, 'status', 'show the systemd service’s status; exit with 1 if it is not active', [
      ['muster daemon status', 'state, PID and restart count'],
    ]),
  ).action(run(async () => (await actions()).showService));
}

function addScopeOptions(command: MusterCommand): MusterCommand {
  return command
    .addOption(new Option('--system', 'use a system service (default for root)').conflicts('user'))
    .option('--user', 'use a user service (default for other users)');
}
