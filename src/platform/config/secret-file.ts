/** Reads a secret from the private file that a setting names. */
import { readFile, stat } from 'node:fs/promises';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { decodeText } from '../../lib/text.ts';
import type { Config } from './model/config.ts';
import type { SettingKey } from './model/settings.ts';

/** The settings that name a secret file. */
export const secretFileSettings = [
  'oidc.client_secret_file',
  'store_password_file',
  'files.s3_credentials_file',
  'otlp.headers_file',
  'hypercore_key_file',
] as const;
export type SecretFileSetting = (typeof secretFileSettings)[number];

/** Returns the first line of the file that the setting names, or null if the setting is unset. */
export async function readSecretSetting(config: Config, key: SettingKey): Promise<string | null> {
  const { text: path, origin } = config[key];
  if (path === null) return null;
  const secret = await readSecret(path, origin);
  if (secret !== '') return secret;
  throw new MusterError('INVALID_CONFIG', `the first line of ${path} is empty`, {
    details: `${key}, ${origin}`,
  });
}

async function readSecret(path: string, origin: string): Promise<string> {
  try {
    const { mode } = await stat(path);
    if ((mode & 0o077) !== 0)
      throw new Error(`the file is accessible to other users; run: chmod 600 ${path}`);
    return (
      decodeText(await readFile(path), path)
        .split('\n', 1)[0]
        ?.trim() ?? ''
    );
  } catch (error) {
    const details = error instanceof Error ? error.message : toMusterError(error).message;
    throw new MusterError('INVALID_CONFIG', `cannot use the secret file ${path}`, {
      details: `${origin}: ${details}`,
      suggestion: 'the file must be readable only by the user that starts the node',
      cause: error,
    });
  }
}
