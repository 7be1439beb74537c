/** Derives the project of a Compose file in the same way as Docker Compose. */
import { realpath } from 'node:fs/promises';
import { basename } from 'node:path';
import type { Environment } from '../../../cli/environment.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ComposeProject } from '../model/project.ts';

/**
 * Returns the project. Its name is `COMPOSE_PROJECT_NAME`, else the file's top-level `name`, else
 * the name of the file's directory. Rejects with INVALID_ARGUMENT if no valid character is left
 * after normalisation.
 */
export async function projectOf(
  name: string | undefined,
  directory: string,
  env: Environment,
): Promise<ComposeProject> {
  const explicit = [env['COMPOSE_PROJECT_NAME'], name].find(Boolean);
  const text = explicit ?? basename(directory);
  const normalized = text
    .toLowerCase()
    .replace(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '');
  if (normalized === '') {
    throw new MusterError('INVALID_ARGUMENT', `"${text}" is not a valid Compose project name`, {
      details: 'a project name consists of lowercase letters, digits, dashes and underscores',
      suggestion: 'set the top-level name in the file, for example `name: shop`',
    });
  }
  if (explicit !== undefined) return { name: normalized };
  return { name: normalized, directory: await realpath(directory) };
}
