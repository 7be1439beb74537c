/** What the dialogs that back up and restore have in common. */
import type { Signal } from '@preact/signals';
import type { VolumeView } from '../../../src/client/client.ts';
import { TextField } from '../../components/form.tsx';

export interface DialogProps {
  /** A project, service or volume. */
  readonly name: string;
  readonly backup: VolumeView['backup'];
  readonly onClose: () => void;
}

export const repositoryHint =
  '/DIRECTORY, NODE, NODE:/DIRECTORY, s3:URL, rest:URL or sftp:USER@HOST:PATH';

/** Splits the text of a field at commas. */
export const itemsOf = (text: string): string[] =>
  text.split(',').flatMap((item) => item.trim() || []);

/** The interval for what a dialog loads only once. */
export const onceMs = 3_600_000;

/** The fields that a REST or an SFTP server needs. */
export function ServerFields({
  repository,
  login,
  hostKey,
}: {
  readonly repository: string;
  readonly login: Signal<string>;
  readonly hostKey: Signal<string>;
}) {
  const isSftp = repository.startsWith('sftp:');
  if (!isSftp && !repository.startsWith('rest:')) return null;
  return (
    <>
      <TextField
        label="Login secret"
        name="login_secret"
        value={login}
        required={isSftp}
        hint={
          isSftp ? 'The secret with the private key.' : 'Optional. The secret with USER:PASSWORD.'
        }
      />
      {isSftp && (
        <TextField
          label="Host key"
          name="host_key"
          value={hostKey}
          hint="Such as ssh-ed25519 AAAA…"
        />
      )}
    </>
  );
}
