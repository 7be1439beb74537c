/**
 * Stores provider definitions. A definition is the owner's consent, so only the CLI writes it, and no
 * endpoint or link message does. On a node that was started as root, `run/` belongs to root.
 */
import { chmod, chown, mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { writePrivateFile } from '../../lib/system/private-files.ts';
import { isDivided, serviceUids } from '../../lib/system/service-users.ts';
import { matches } from '../../lib/validate.ts';
import { ProviderDefinition, poolNamePattern } from './model/definition.ts';

const pathOf = (home: string, pool: string) => join(home, 'run', `pool-${pool}.json`);

/** Writes a definition, or deletes it if `definition` is null. */
export async function saveProvider(
  home: string,
  pool: string,
  definition: ProviderDefinition | null,
): Promise<void> {
  if (!poolNamePattern.test(pool)) throw new Error(`invalid pool name ${pool}`);
  const path = pathOf(home, pool);
  if (definition === null) return await rm(path, { force: true });
  await mkdir(join(home, 'run'), { recursive: true, mode: 0o700 });
  await writePrivateFile(path, `${JSON.stringify(definition, null, 2)}\n`);
  if (!(await isDivided(home))) return;
  await chown(path, 0, serviceUids.daemon);
  await chmod(path, 0o640);
}

/** Returns null if there is no readable definition. Rejects with INVALID_CONFIG. */
export async function readProvider(home: string, pool: string): Promise<ProviderDefinition | null> {
  if (!poolNamePattern.test(pool)) return null;
  const path = pathOf(home, pool);
  const text = await readFile(path, 'utf8').catch(() => null);
  if (text === null) return null;
  try {
    const definition: unknown = JSON.parse(text);
    if (matches(ProviderDefinition, definition)) return definition;
  } catch {
    // The parser's message could quote a credential.
  }
  throw new MusterError('INVALID_CONFIG', 'the definition of the pool is not valid', {
    details: path,
    suggestion: 'delete the file, and repeat: muster pools add',
  });
}
