/** Command definitions for automatic backups and the recovery key. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `auto-backup` and `recovery-key`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const backups = group(program, 'auto-backup', 'manage the controller’s automatic backups');
  leaf(
    backups,
    'status',
    'show where the newest automatic backup is, and its age',
    [['muster auto-backup status', 'also shows why the last attempt failed']],
    { isDefault: true },
  ).remoteAction(run(async () => (await actions()).showBackups));
  leaf(backups, 'run', 'create an automatic backup now, and wait until it is stored', [
    ['muster auto-backup run', 'before maintenance on the controller'],
  ]).action(run(async () => (await actions()).runBackup));

  const key = group(program, 'recovery-key', 'manage the key that decrypts automatic backups');
  leaf(key, 'show', 'print the recovery key', [
    ['muster recovery-key show', 'keep it outside the cluster, such as in a password manager'],
  ]).action(run(async () => (await actions()).showRecoveryKey));
  leaf(key, 'rotate', 'replace the recovery key, and print the new one', [
    ['muster recovery-key rotate', 'existing backups still need the previous key'],
  ]).action(run(async () => (await actions()).rotateRecoveryKey));
}
