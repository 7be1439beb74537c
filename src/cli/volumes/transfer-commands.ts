/** Command definitions for transferring, backing up and restoring volumes. */
import { Option } from 'commander';
import { leaf, type MusterCommand, type Run } from '../command.ts';

const stop = [
  '--stop',
  'stop the services that use the volume, and start them again afterwards',
] as const;
const repository = '/DIRECTORY, NODE, NODE:/DIRECTORY or s3:URL';

const maxPause = [
  '--max-pause <duration>',
  'longest pause of the writers for a consistent copy (default: 5s)',
  { minMs: 100, maxMs: 60_000 },
] as const;
const live = [
  '--live',
  'read the files while they change, instead of taking a consistent copy',
] as const;

function withReplaceFlags(command: MusterCommand): MusterCommand {
  return command
    .option(
      '--on <node>',
      'node for the volume (default: that of the existing volume, or the only worker)',
    )
    .option('--replace', 'overwrite the files of an existing volume')
    .option(...stop);
}

function withRepositoryFlags(command: MusterCommand): MusterCommand {
  return command
    .option(
      '--password-secret <name>',
      'secret with the repository’s password (default: RESTIC_PASSWORD)',
    )
    .option(
      '--s3-key-id-secret <name>',
      'secret with the access key id (default: AWS_ACCESS_KEY_ID)',
    )
    .option('--s3-key-secret <name>', 'secret with the access key (default: AWS_SECRET_ACCESS_KEY)')
    .option('--s3-region <region>', 'region of the bucket');
}

export function defineVolumeTransfers(volumes: MusterCommand, run: Run): void {
  const actions = () => import('./transfer-actions.ts');
  const from = ['--from <repository>', `${repository} (default: that of the last backup)`] as const;

  leaf(volumes, 'export <name> [file]', 'write a volume to a tar archive', [
    ['muster volumes export data data.tar.gz', 'compress with gzip'],
    ['muster volumes export data | tar -t', 'write to stdout'],
  ])
    .duration(...maxPause)
    .option(...live)
    .action(run(async () => (await actions()).exportVolume));

  withReplaceFlags(
    leaf(volumes, 'import <name> [file]', 'create a volume from a tar archive', [
      ['muster volumes import data data.tar.gz --on nas', 'keeps owners and modes'],
      ['tar -C site -c . | muster volumes import site', 'read from stdin'],
    ]),
  ).action(run(async () => (await actions()).importVolume));

  leaf(volumes, 'move <name> <node>', 'move a volume to another node', [
    ['muster volumes move data nas --stop', 'its service starts again on nas'],
  ])
    .option(...stop)
    .remoteAction(run(async () => (await actions()).moveVolume));

  leaf(volumes, 'replicate [name]', 'keep a recent copy of a volume or project on another node', [
    ['muster volumes replicate shop_data --to nas --every 5m', 'with the rest of its project'],
    ['muster volumes replicate shop --failover auto', 'start on nas if its node fails'],
    ['muster volumes replicate', 'list the replications'],
  ])
    .option('--to <node>', 'node that receives the copies')
    .duration('--every <duration>', 'interval between copies (default: 5m)', {
      minMs: 10_000,
      maxMs: 7 * 86_400_000,
    })
    .addOption(
      new Option('--failover <mode>', 'auto needs three controllers (default: manual)').choices([
        'manual',
        'auto',
      ]),
    )
    .duration(...maxPause)
    .option('--accept-source', 'resume from new or older files, and set the copy aside')
    .option('--off', 'end the replication, and delete the copy')
    .remoteAction(run(async () => (await actions()).replicateVolume));

  leaf(volumes, 'promote <name>', 'move a replicated volume or project to the node of its copy', [
    ['muster volumes promote shop_data', 'shows the age of the copy, and asks'],
  ])
    .option('--last-copy', 'take no final copy, even if the current node is online')
    .option('--force', 'the current node is switched off: do not wait for its lease')
    .option('-y, --yes', 'skip the confirmation')
    .remoteAction(run(async () => (await actions()).promoteVolume));

  withRepositoryFlags(
    leaf(volumes, 'backup <name>', 'back up a volume with restic, now and on a schedule', [
      ['muster volumes backup data --to nas --schedule @daily', 'to another node, every night'],
      [
        "muster volumes backup db --to /mnt/usb --pre-command 'pg_dumpall >$PGDATA/all.sql'",
        'dump first',
      ],
      ['muster volumes backup data', 'back up now, with the saved settings'],
    ])
      .option('--to <repository>', `${repository}; replaces the saved settings`)
      .option('--schedule <cron>', "also back up at these times, e.g. '0 3 * * *' or @daily")
      .option('--time-zone <zone>', 'time zone of the schedule (default: the local one)')
      .number('--keep <count>', 'number of snapshots to keep (default: 30)', {
        min: 1,
        max: 10_000,
      })
      .option('--pre-command <command>', 'shell command to run in the service before each backup')
      .option('--service <name>', 'service for --pre-command, if several use the volume')
      .option(...stop)
      .duration(...maxPause)
      .option(...live)
      .option('--off', 'delete the saved settings, and keep the snapshots'),
  ).remoteAction(run(async () => (await actions()).backUpVolume));

  withRepositoryFlags(
    leaf(volumes, 'snapshots <name>', 'list the backups of a volume', [
      ['muster volumes snapshots data', 'oldest first'],
    ]).option(...from),
  ).remoteAction(run(async () => (await actions()).listSnapshots));

  const restore = leaf(volumes, 'restore <name>', 'restore a volume from a backup', [
    ['muster volumes restore data --replace --stop', 'go back to the latest snapshot'],
    ['muster volumes restore data --snapshot 4f1c09ab --into old', 'restore to a new volume'],
  ])
    .option(...from)
    .option('--snapshot <id>', 'snapshot to restore (default: the latest)')
    .option('--into <name>', 'restore to a volume with this name');
  withRepositoryFlags(withReplaceFlags(restore)).remoteAction(
    run(async () => (await actions()).restoreVolume),
  );
}
