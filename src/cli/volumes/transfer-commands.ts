/** Command definitions for transferring, backing up and restoring volumes. */

import { Option } from 'commander';
import { retentionOf } from '../../apps/backups/model/retention.ts';
import { leaf, type MusterCommand, type Run } from '../command.ts';

const stop = [
  '--stop',
  'stop the services that use the volume, and start them again afterwards',
] as const;
const repository = '/DIRECTORY, NODE, NODE:/DIRECTORY, s3:URL, rest:URL or sftp:USER@HOST:PATH';

const maxPause = [
  '--max-pause <duration>',
  'longest pause of the writers for a consistent copy (default: 5s)',
  { minMs: 100, maxMs: 60_000 },
] as const;
const live = [
  '--live',
  'read the files while they change, instead of taking a consistent copy',
] as const;

const liveParts = [
  '--live <data>',
  "copy this volume or bind mount while it changes, without a pause; '*' for all",
] as const;

const kept = retentionOf({});
const keep = (rule: 'hourly' | 'daily' | 'weekly' | 'monthly' | 'yearly', periods: string) =>
  [
    `--keep-${rule} <count>`,
    `keep one for each of so many ${periods} (default: ${kept[`keep_${rule}`]})`,
    { min: 0, max: 10_000 },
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
    .option('--s3-region <region>', 'region of the bucket')
    .option(
      '--login-secret <name>',
      'secret with USER:PASSWORD for rest:, or a private key for sftp:',
    )
    .option('--host-key <key>', "public key of the SFTP server, such as 'ssh-ed25519 AAAA…'");
}

export function defineVolumeTransfers(volumes: MusterCommand, run: Run): void {
  const actions = () => import('./transfer-actions.ts');
  const backups = () => import('./backup-actions.ts');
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

  leaf(volumes, 'move <name> <node>', 'move a project, service or volume to another node', [
    ['muster volumes move shop nas --stop', 'a project with its volumes and bind mounts'],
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
      new Option(
        '--failover <mode>',
        'auto is experimental, and needs three controllers (default: manual)',
      ).choices(['manual', 'auto']),
    )
    .duration(...maxPause)
    .repeated(...liveParts)
    .option('--acknowledge', 'end the alert about a possible loss of data')
    .option('--accept-source', 'resume from new or older files, and set the copy aside')
    .option('--off', 'end the replication, and delete the copy')
    .remoteAction(run(async () => (await actions()).replicateVolume));

  leaf(volumes, 'promote <name>', 'move a replicated volume or project to the node of its copy', [
    ['muster volumes promote shop_data', 'shows the age of the copy, and asks'],
  ])
    .option('--last-copy', 'take no final copy, even if the current node is online')
    .option('-y, --yes', 'skip the confirmation')
    .remoteAction(run(async () => (await actions()).promoteVolume));

  withRepositoryFlags(
    leaf(volumes, 'backup [name]', 'back up a project, service or volume, now and on a schedule', [
      [
        'muster backup shop --to nas --schedule @daily',
        'data, Compose files and secrets, every night',
      ],
      ["muster backup db --to /mnt/usb --pre-command 'pg_dumpall >$PGDATA/all.sql'", 'dump first'],
      ['muster backup data', 'back up now, with the saved settings'],
      ['muster backup', 'list the backups and their states'],
    ])
      .option('--to <repository>', `${repository}; each has its own settings`)
      .option('--schedule <cron>', "also back up at these times, e.g. '0 3 * * *' or @daily")
      .option('--no-schedule', 'end the schedule')
      .option('--time-zone <zone>', 'time zone of the schedule (default: the local one)')
      .number('--keep-last <count>', `keep the newest snapshots (default: ${kept.keep_last})`, {
        min: 1,
        max: 10_000,
      })
      .number(...keep('hourly', 'hours'))
      .number(...keep('daily', 'days'))
      .number(...keep('weekly', 'weeks'))
      .number(...keep('monthly', 'months'))
      .number(...keep('yearly', 'years'))
      .option('--pre-command <command>', 'shell command to run in the service before each backup')
      .option('--no-pre-command', 'remove the saved command')
      .option('--service <name>', 'service for --pre-command, if several use the volume')
      .option(...stop)
      .option('--no-stop', 'keep the services running')
      .duration(...maxPause)
      .repeated(
        '--live <data>',
        "read this volume, bind mount or subdirectory while it changes; '*' for all",
      )
      .option('--no-live', 'copy all data consistently')
      .repeated(
        '--exclude <data>',
        "omit this volume, bind mount, subdirectory or pattern, such as '*.tmp'",
      )
      .option('--no-exclude', 'omit nothing')
      .repeated('--include <path>', 'also save this read-only path outside the project')
      .option('--no-include', 'save no such path')
      .option(
        '--accept-loss',
        'accept the reported loss: data has shrunk, or a snapshot or the repository is gone',
      )
      .option('--loss-id <id>', 'accept it only if it is still the one that an alert has named')
      .option('--off', 'delete the settings for --to, or for all repositories; the snapshots stay')
      .option('-y, --yes', 'confirm that a shorter retention deletes snapshots'),
  ).remoteAction(run(async () => (await backups()).backUpVolume));

  withRepositoryFlags(
    leaf(volumes, 'snapshots [name]', 'list the backups of a project, service or volume', [
      ['muster volumes snapshots data', 'oldest first'],
      ['muster volumes snapshots --from /mnt/usb/restic', 'everything in a repository'],
    ]).option(...from),
  ).remoteAction(run(async () => (await backups()).listSnapshots));

  leaf(volumes, 'repositories', 'list or remove the backup repositories that nodes keep', [
    ['muster volumes repositories', 'those of muster backup --to NODE, with their sizes'],
  ])
    .option('--remove <id>', 'delete this repository with all its snapshots')
    .option('-y, --yes', 'skip the confirmation')
    .remoteAction(run(async () => (await backups()).manageRepositories));

  const restore = leaf(
    volumes,
    'restore <name>',
    'restore a project, service or volume from a backup',
    [
      ['muster restore shop', 'go back to the latest snapshot, and set the present data aside'],
      ['muster restore shop --from /mnt/usb/restic', 'also on a new cluster'],
      ['muster restore shop --path ./photos/cat.jpg', 'one file or directory'],
      ['muster restore shop --undo', 'return to the state before the last restore'],
      ['muster restore data --snapshot 4f1c09ab --into old', 'restore to a new volume'],
    ],
  )
    .option(...from)
    .option('--snapshot <id>', 'snapshot to restore (default: the latest)')
    .option('--into <name>', 'restore only files, to a volume with this name')
    .repeated('--path <data>', 'restore only this volume, bind mount, directory or file')
    .repeated('--include <data>', 'also restore this path outside the project')
    .repeated('--exclude <data>', 'keep the present files of this path outside the project')
    .option('--skip-live', 'keep the present data that was saved with --live')
    .option('--in-place', 'if both do not fit, delete the present data first; this has no undo')
    .option('--undo', 'put back what the last restore has replaced')
    .option(
      '--on <node>',
      'node for the data (default: its current or original node, or the only worker)',
    )
    .option(
      '--node-directory <path>',
      'directory for relative bind mounts (default: the original one)',
    )
    .repeated('--allow <item>', 'approve access that the backup needs, as for muster deploy')
    .option('--skip-backup', 'take no snapshot before an image changes')
    .option('-y, --yes', 'skip the confirmations');
  withRepositoryFlags(restore).remoteAction(run(async () => (await backups()).restoreVolume));
}
