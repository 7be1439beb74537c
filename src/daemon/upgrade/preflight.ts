/**
 * The subprocess in which a new executable checks that it can start the local node, before it replaces the
 * installed one. It changes nothing.
 *
 * Every earlier release calls it, so its interface must not change: it takes no arguments, finds the node
 * through MUSTER_HOME, and either exits with 0, or writes an `ErrorData` as JSON to stdout and exits with 1.
 */
import { existsSync } from 'node:fs';
import { toErrorData, toMusterError } from '../../lib/errors.ts';
import { assertDataFormat } from '../../lib/system/data-format.ts';
import { exportSettings } from '../../observability/export/model/export-settings.ts';
import { textOf } from '../../platform/config/model/config.ts';
import { ownHome, readConfig } from '../../platform/config/read-config.ts';
import { storePath } from '../../platform/store/data-directory.ts';
import { isPostgresUrl } from '../../platform/store/model.ts';
import { callStoreProcess } from '../store-process.ts';

/** Resolves with the exit code. */
export async function main(): Promise<number> {
  try {
    await checkNode(ownHome());
    return 0;
  } catch (error) {
    process.stdout.write(JSON.stringify(toErrorData(toMusterError(error))));
    return 1;
  }
}

async function checkNode(home: string): Promise<void> {
  await assertDataFormat(home);
  const config = await readConfig(home);
  exportSettings(config);
  const store = textOf(config, 'store');
  const path = storePath(store, home);
  if (!isPostgresUrl(store) && existsSync(path))
    await callStoreProcess(home, 'tryMigrations', { path });
}
