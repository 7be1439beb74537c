/** Sends the current directory for `--sync`. */

import { listOfPaths, type SyncResult, syncDirectory } from '../../client/sync/sync-directory.ts';
import { defaultCacheDirectory } from '../../client/sync/sync-state.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { showTransfer } from '../progress.ts';
import { canPrompt, promptLine } from '../prompt.ts';
import { printStatus } from './notices.ts';

/** Likely secrets need a confirmation. Without a terminal, the command fails before it sends anything. */
export async function syncCurrentDirectory(cli: Cli): Promise<SyncResult['sync']> {
  if (cli.remoteCaller !== null) {
    throw new MusterError('INVALID_ARGUMENT', '--sync is not available on a remote command line', {
      suggestion: 'use muster run on your own machine',
    });
  }
  await using cleanup = new AsyncDisposableStack();
  const { sync, uploadedBytes } = await syncDirectory(await cli.client(), '.', {
    cacheDirectory: defaultCacheDirectory(cli.env),
    onSkipped: (paths) =>
      cli.note(
        `muster: skipped special files and links that leave this directory: ${printable(listOfPaths(paths))}`,
      ),
    async confirmSecrets(paths) {
      if (!canPrompt(cli)) return false;
      const question = `These files may contain secrets: ${printable(listOfPaths(paths))}. Send them?`;
      return /^(y|yes)$/i.test(await promptLine(`${question} [y/N] `));
    },
    onStart(totalBytes) {
      const bar = showTransfer(cli, 'syncing', totalBytes);
      cleanup.defer(bar.end);
      return bar.add;
    },
  });
  await cleanup.disposeAsync();
  const files = sync.files === 1 ? '1 file' : `${sync.files} files`;
  printStatus(cli, `muster: synced ${files}; uploaded ${formatSize(uploadedBytes)}`);
  return sync;
}
