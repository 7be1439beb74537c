/**
 * The subprocess in which a new executable checks that it can start the local node, before it replaces the
 * installed one. It changes nothing.
 *
 * Every earlier release calls it, so its interface must not change: it takes no arguments, finds the node
 * through MUSTER_HOME, and either exits with 0, or writes an `ErrorData` as JSON to stdout and exits with 1.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { toErrorData, toMusterError } from '../../lib/errors.ts';
import { assertDataFormat } from '../../lib/system/data-format.ts';
import { lockFileName } from '../../lib/system/directory-lock.ts';
import { isAlive, type ProcessIdentity, readBootId } from '../../lib/system/process-table.ts';
import { exportSettings } from '../../observability/export/model/export-settings.ts';
import { textOf } from '../../platform/config/model/config.ts';
import { ownHome, readArguments, readConfig } from '../../platform/config/read-config.ts';
import { storePath } from '../../platform/store/data-directory.ts';
import { isPostgresUrl } from '../../platform/store/model.ts';
import { supervisorRecordPath } from '../../privileged/paths.ts';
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
  const config = await readConfig(home, readArguments(await runningFlags(home)));
  exportSettings(config);
  const store = textOf(config, 'store');
  const path = storePath(store, home);
  if (!isPostgresUrl(store) && existsSync(path))
    await callStoreProcess(home, 'tryMigrations', { path });
}

/**
 * The flags of the running node, such as `--config`, or none if it is down. Root takes them from its own
 * process, because a compromised daemon could name any file, and would get its content in the error.
 */
async function runningFlags(home: string): Promise<readonly string[]> {
  const isRoot = process.getuid?.() === 0;
  try {
    const path = isRoot ? supervisorRecordPath(home) : join(home, lockFileName);
    // Only this user can write the file.
    const identity = JSON.parse(await readFile(path, 'utf8')) as ProcessIdentity;
    if (!isAlive(identity, await readBootId())) return [];
    const words = (await readFile(`/proc/${identity.pid}/cmdline`, 'utf8')).split('\0');
    const at = words.indexOf(isRoot ? '__privileged' : '__daemon');
    // The first argument of the privileged process is the daemon's pid.
    return at < 0 ? [] : words.slice(at + (isRoot ? 2 : 1), -1);
  } catch {
    return [];
  }
}
