/** Stores the password of a backup repository as a secret, the first time that a command needs it. */

import { defaultPasswordSecret } from '../../apps/backups/model/backup.ts';
import { hasReason } from '../../lib/errors.ts';
import { decodeExactly } from '../../lib/text.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, readFileArgument, readNewPassword, readSecret } from '../prompt.ts';

interface PasswordFlags {
  readonly to?: string;
  readonly from?: string;
  readonly passwordSecret?: string;
}

/** Runs `use`. A new secret is removed if the repository rejects it, so that the user can try again. */
export async function withPassword<Result>(
  cli: Cli,
  id: string,
  { to, from, passwordSecret }: PasswordFlags,
  use: () => Promise<Result>,
): Promise<Result> {
  const repository = to ?? from;
  const name = passwordSecret ?? defaultPasswordSecret;
  // A remote caller must not read the daemon's files or environment.
  if (repository === undefined || cli.remoteCaller !== null) return await use();
  if (passwordSecret === undefined && (await isSaved(cli, id, repository))) return await use();
  const value = await readIfMissing(cli, name, to !== undefined);
  if (!value) return await use();
  await cli.request('POST /secrets', { name, value, create_only: true });
  await cli.note(
    `muster: stored the password as the secret ${name}; keep a copy outside the cluster`,
  );
  try {
    return await use();
  } catch (error) {
    if (hasReason(error, 'wrong_repository_password')) {
      await cli.request('DELETE /secrets/:id', { id: name });
      await cli.note(`muster: removed the secret ${name}, because the password is wrong`);
    }
    throw error;
  }
}

/** Saved settings name their own secret. */
async function isSaved(cli: Cli, id: string, repository: string): Promise<boolean> {
  const backups = await cli.request('GET /application-backups').catch(() => []);
  return backups.some(({ name, to }) => name === id && `:${to}`.endsWith(`:${repository}`));
}

async function readIfMissing(cli: Cli, name: string, isNew: boolean) {
  const { RESTIC_PASSWORD_FILE: file, RESTIC_PASSWORD: password } = cli.env;
  // A key's scopes may exclude this endpoint.
  const secrets = await cli.request('GET /secrets').catch(() => undefined);
  if (secrets === undefined || secrets.some((it) => it.name === name)) {
    if (file || password)
      await cli.note(`muster: using the secret ${name}, not the password in the environment`);
    return undefined;
  }
  // restic also prefers the file, and trims it. Line ends within it are part of the password.
  if (file) return decodeExactly(await readFileArgument(file), file).trim();
  if (password || !canPrompt(cli)) return password;
  if (!isNew) return await readSecret(cli, 'Repository password', `muster secrets set ${name}`);
  await cli.note(
    'Backups are encrypted. Choose a password, or enter that of an existing repository.',
  );
  return await readNewPassword(cli);
}
