/** Renames files on systems that reject a rename while a file is open. */
import { rename } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';

/** Windows cannot rename a directory while a log reader or a virus scanner has one of its files open. */
const busyRetries = 50;
const busyRetryMs = 100;

export async function renameWhenFree(from: string, to: string): Promise<void> {
  for (let retries = 0; ; retries++) {
    try {
      return await rename(from, to);
    } catch (error) {
      const isBusy =
        error instanceof Error && 'code' in error && /^(EPERM|EBUSY)$/.test(String(error.code));
      if (!isBusy || retries === busyRetries) throw error;
      await delay(busyRetryMs);
    }
  }
}
