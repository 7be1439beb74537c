/** Creates encrypted backups of a running controller, with the backup helper. */
import { createReadStream } from 'node:fs';
import { mkdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type HelperProcess, startUnprivileged } from '../../../lib/system/confined-process.ts';
import { storeFileName } from '../../../platform/store/data-directory.ts';
import type { Replica } from '../../../platform/store/sqlite/store.ts';
import { assertFreeSpace } from './archive-directory.ts';
import { stagingDirectory } from './backup.ts';
import type { Archiver } from './ports.ts';
import type { backupOperations } from './protocol.ts';

const helperBytesMax = 512 << 20;

export function startBackupHelper(clock: Clock): HelperProcess<typeof backupOperations> {
  return startUnprivileged(
    '__backup',
    { [Symbol.dispose]() {} },
    { name: 'the backup helper', memoryBytesMax: helperBytesMax, clock },
  );
}

/** Creates an empty staging directory, which is deleted when the result is disposed of. */
export async function openStaging(home: string): Promise<AsyncDisposable & { path: string }> {
  const path = join(home, stagingDirectory);
  const remove = () => rm(path, { recursive: true, force: true });
  await remove();
  await mkdir(path, { mode: 0o700 });
  return { path, [Symbol.asyncDispose]: remove };
}

interface ArchiverDeps {
  readonly home: string;
  /** `path` is absent if the store is on a server. */
  readonly store: Pick<Replica, 'backup' | 'onCommit'> & { readonly path?: string };
  readonly clock: Clock;
  readonly filesBytesMax: number;
}

export function createArchiver({ home, store, clock, filesBytesMax }: ArchiverDeps): Archiver {
  return {
    async createRecoveryKey() {
      await using helper = startBackupHelper(clock);
      return await helper.call('createKey', {});
    },
    onCommit: (listener) => store.onCommit(listener),
    async create({ name, recoveryKey, blobs, signal }) {
      await assertFreeSpace(home, store.path ? (await stat(store.path)).size : 0);
      const staging = await openStaging(home);
      const storeCopy = join(staging.path, storeFileName);
      const target = join(staging.path, name);
      try {
        const createdAt = clock.wallNow();
        await store.backup(storeCopy);
        signal.throwIfAborted();
        await using helper = startBackupHelper(clock);
        signal.addEventListener('abort', () => helper.kill(toMusterError(signal.reason)));
        const job = { home, storeCopy, target, recoveryKey, createdAt, filesBytesMax };
        const written = await helper.call('write', { ...job, blobs: [...blobs] });
        await rm(storeCopy);
        return {
          archive: { name, size_bytes: written.sizeBytes, sha256: written.sha256 },
          omittedFiles: written.omittedFiles,
          open: () => createReadStream(target),
          [Symbol.asyncDispose]: staging[Symbol.asyncDispose],
        };
      } catch (error) {
        await staging[Symbol.asyncDispose]();
        throw toMusterError(error);
      }
    },
  };
}
