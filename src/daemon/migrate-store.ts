/**
 * `muster store migrate`: moves a stopped controller's state to another store. The new setting is written
 * only after the copy has been verified, so an interruption leaves the controller on its old store.
 */

import { rename, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { readMachineIds } from '../cluster/membership/identity/read-machine-ids.ts';
import { type CopyJob, notAController } from '../core/high-availability/store-migration/copy.ts';
import { MusterError } from '../lib/errors.ts';
import { lockDataDirectory } from '../lib/system/directory-lock.ts';
import { syncPath } from '../lib/system/private-files.ts';
import { readConfigFile, replaceConfigFile } from '../platform/config/config-file.ts';
import { loadConfig, textOf } from '../platform/config/model/config.ts';
import { withSetting } from '../platform/config/model/edit.ts';
import { readSecretSetting } from '../platform/config/secret-file.ts';
import { storePath } from '../platform/store/data-directory.ts';
import { describeAddress, isPostgresUrl, parsePostgresUrl } from '../platform/store/model.ts';
import type { MigratedStore, StoreMigration } from './model/store-migration.ts';
import { callStoreProcess } from './store-process.ts';

/** Rejects with INVALID_ARGUMENT, INVALID_CONFIG, CONFLICT or UNAVAILABLE. */
export async function migrateStore(
  home: string,
  migration: StoreMigration,
): Promise<MigratedStore> {
  checkTarget(migration.target);
  await assertOwner(home);
  const unlock = await lockDataDirectory(home).catch((error: unknown) => {
    if (!(error instanceof MusterError) || error.code !== 'CONFLICT') throw error;
    throw new MusterError(
      'CONFLICT',
      'the store cannot be migrated while the controller is running',
      {
        details: error.details,
        suggestion: 'stop it first; its tasks keep running: muster system down',
      },
    );
  });
  try {
    return await migrateLocked(home, migration);
  } finally {
    await unlock();
  }
}

async function migrateLocked(
  home: string,
  { target, configPath, passwordFile }: StoreMigration,
): Promise<MigratedStore> {
  const file = (await readConfigFile(home, configPath)) ?? {
    path: join(home, 'muster.toml'),
    text: '',
  };
  const env = {
    ...process.env,
    ...(passwordFile !== null && { MUSTER_STORE_PASSWORD_FILE: passwordFile }),
  };
  const config = loadConfig({ flags: {}, env, file });
  const current = textOf(config, 'store');
  const isToPostgres = isPostgresUrl(target);
  if (isPostgresUrl(current) === isToPostgres) throw sameEngine(isToPostgres, config.store.origin);
  let edited = withSetting(file.text, 'store', target);
  if (isToPostgres && passwordFile !== null)
    edited = withSetting(edited, 'store_password_file', passwordFile);

  const parsed = parsePostgresUrl(isToPostgres ? target : current);
  const password = parsed.password ?? (await readSecretSetting(config, 'store_password_file'));
  const job: CopyJob = {
    home,
    machineIds: await readMachineIds(process.env),
    target: isToPostgres ? 'postgres' : 'sqlite',
    sqlitePath: storePath(isToPostgres ? current : target, home),
    address: { ...parsed, password },
  };
  const { documents, tasks, attempts, auditEntries } = await callStoreProcess(home, 'copy', job);
  await replaceConfigFile(file.path, edited);
  return {
    store: target,
    old_store: isToPostgres ? await setAside(job.sqlitePath) : describeAddress(parsed),
    config_file: file.path,
    documents,
    tasks,
    attempts,
    audit_entries: auditEntries,
  };
}

function checkTarget(target: string): void {
  if (target === 'sqlite') return;
  if (!isPostgresUrl(target)) {
    throw new MusterError('INVALID_ARGUMENT', 'the target must be sqlite or a postgres:// URL', {
      suggestion: 'see: muster store migrate --help',
    });
  }
  if (parsePostgresUrl(target).password === null) return;
  throw new MusterError('INVALID_ARGUMENT', 'the URL must not contain a password', {
    details: 'other users of this machine can read the arguments of a command',
    suggestion: 'put the password in a file with mode 0600, and pass it with --password-file',
  });
}

/** Files that another user creates would be unreadable for the node. */
async function assertOwner(home: string): Promise<void> {
  const found = await stat(home).catch(() => undefined);
  if (found === undefined) throw notAController(home);
  if (found.uid === process.getuid?.()) return;
  throw new MusterError('PERMISSION_DENIED', 'the data directory belongs to another user', {
    details: `${home} belongs to uid ${found.uid}`,
    suggestion: 'run the command as the user that starts the node',
  });
}

function sameEngine(isPostgres: boolean, origin: string): MusterError {
  return new MusterError(
    'CONFLICT',
    `this controller already uses ${isPostgres ? 'PostgreSQL' : 'SQLite'}`,
    {
      details: `the store setting comes from: ${origin}`,
      suggestion: isPostgres
        ? 'to change servers, use pg_dump and pg_restore, then edit the store setting'
        : 'if the daemon is started with MUSTER_STORE, set that variable for this command too',
    },
  );
}

/** Renames the old store, so that a daemon without the new setting cannot start from outdated state. */
async function setAside(path: string): Promise<string> {
  const kept = `${path}.migrated-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}`;
  await rename(path, kept);
  await syncPath(dirname(path));
  return kept;
}
