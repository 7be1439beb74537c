/** API schemas and endpoints for automatic backups and the recovery key. */
import { Count, nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { BackupState } from './model/status.ts';

export const Backups = namedObject('ControllerBackups', {
  state: BackupState,
  summary: Type.String({ description: 'the state in one line' }),
  newest: nullable(
    Type.Object({
      name: Type.String({ description: 'file name' }),
      location: Type.String({ description: 'name of the worker, or the configured directory' }),
      created_at: Time,
      size_bytes: Count,
      omitted_files: Type.Integer({
        minimum: 0,
        description: 'input files of unfinished work that exceeded `backups.files_max`',
      }),
    }),
  ),
  problem: nullable(Type.String({ description: 'why the last attempt failed' })),
  is_running: Type.Boolean({ description: 'whether a backup is requested or in progress' }),
});
export type BackupsView = Wire<typeof Backups>;

export const backups = defineEndpoints('cluster', {
  show: endpoint({
    route: 'GET /controller-backups',
    summary: 'Show the state of the controller’s automatic backups',
    role: 'viewer',
    output: refTo(Backups),
  }),
  run: endpoint({
    route: 'POST /controller-backups',
    summary: 'Start an automatic backup of the controller now',
    description: 'The backup has ended when `is_running` is false in `GET /controller-backups`.',
    role: 'admin',
    output: refTo(Backups),
    audit: () => ({ action: 'backup.run', subject: 'cluster' }),
  }),
});

const RecoveryKey = Type.Object({
  recovery_key: Type.String({ description: 'an age identity, which decrypts the backups' }),
});

/** No API key scope covers the tag `keys`, so a scoped key cannot obtain the recovery key. */
export const recoveryKey = defineEndpoints('keys', {
  show: endpoint({
    route: 'POST /recovery-key',
    summary: 'Show the recovery key',
    role: 'admin',
    output: RecoveryKey,
    audit: () => ({ action: 'recovery_key.show', subject: 'cluster' }),
  }),
  rotate: endpoint({
    route: 'POST /recovery-key/rotate',
    summary: 'Replace the recovery key, and start a new backup',
    description: 'Existing backups still need the previous key.',
    role: 'admin',
    output: RecoveryKey,
    audit: () => ({ action: 'recovery_key.rotate', subject: 'cluster' }),
  }),
});
