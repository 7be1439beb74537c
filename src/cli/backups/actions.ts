/** Handlers for `muster auto-backup` and `muster recovery-key`. */
import { setTimeout as delay } from 'node:timers/promises';
import type { BackupsView } from '../../core/high-availability/backups/api.ts';
import { findRecoveryKey } from '../../core/high-availability/backups/model/archives.ts';
import { needsAttention } from '../../core/high-availability/backups/model/status.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, showing } from '../cli.ts';
import { readSecret, readTextArgument } from '../prompt.ts';
import { timeAndAge, type View } from '../render/column.ts';

const pollMs = 250;

const backupsView: View<BackupsView> = {
  id: ({ state }) => state,
  columns: [
    {
      key: 'state',
      value: ({ state }) => state,
      text: ({ state, summary }) => (state === 'ok' ? state : summary),
      tone: ({ state }) => (needsAttention(state) ? 'danger' : 'plain'),
    },
    { key: 'location', value: ({ newest }) => newest?.location ?? null },
    { key: 'file', value: ({ newest }) => newest?.name ?? null },
    {
      key: 'created',
      value: ({ newest }) => newest?.created_at ?? null,
      text: ({ newest }) => (newest ? timeAndAge(newest.created_at) : '-'),
    },
    {
      key: 'size',
      value: ({ newest }) => newest?.size_bytes ?? null,
      text: ({ newest }) => (newest ? formatSize(newest.size_bytes) : '-'),
    },
    {
      key: 'omitted_files',
      title: 'omitted inputs',
      value: ({ newest }) => newest?.omitted_files ?? null,
    },
    { key: 'problem', title: 'last error', value: ({ problem }) => problem },
  ],
};

export const showBackups = showing(backupsView, (cli) => cli.request('GET /controller-backups'));

export async function runBackup(cli: Cli): Promise<void> {
  let view = await cli.request('POST /controller-backups');
  while (view.is_running) {
    await delay(pollMs);
    view = await cli.request('GET /controller-backups');
  }
  const where = view.newest ? ` to ${view.newest.location}` : '';
  if (view.problem === null)
    return await cli.showChange(backupsView, view, `backed up the state of the cluster${where}`);
  throw new MusterError('UNAVAILABLE', 'the backup failed', {
    details: view.problem,
    suggestion:
      'fix the cause and try again, or run on the controller: muster admin backup DIRECTORY',
  });
}

async function printKey(cli: Cli, view: { readonly recovery_key: string }): Promise<void> {
  if (cli.format === 'json') await cli.writeJson(view);
  else await cli.out.write(`${view.recovery_key}\n`);
  await cli.note(
    'Keep this key outside the cluster. Automatic backups cannot be restored without it.',
  );
}

export async function showRecoveryKey(cli: Cli): Promise<void> {
  await printKey(cli, await cli.request('POST /recovery-key'));
}

export async function rotateRecoveryKey(cli: Cli): Promise<void> {
  await printKey(cli, await cli.request('POST /recovery-key/rotate'));
  await cli.note('Existing backups still need the previous key.');
}

/**
 * Reads the recovery key from a file, a prompt or stdin, but not from an argument, which other users
 * could see.
 */
export async function readRecoveryKey(
  cli: Cli,
  file: string | undefined,
  command: string,
): Promise<string> {
  // Detect a key that was passed as the file name, because the "file not found" error would print the
  // key.
  if (file !== undefined && findRecoveryKey(file) !== null) {
    throw new MusterError('INVALID_ARGUMENT', '--key-file takes a file, not the key itself', {
      suggestion: 'omit the flag, and enter the key at the prompt',
    });
  }
  if (file !== undefined) return (await readTextArgument(file)).slice(0, 4096);
  const text = await readSecret(cli, 'Recovery key', command).catch(() => {
    throw new MusterError('INVALID_ARGUMENT', 'this backup needs the recovery key', {
      suggestion: `run the command in a terminal, or pass the key: ${command} --key-file FILE`,
    });
  });
  return text.slice(0, 4096);
}
