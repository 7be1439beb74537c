/** Reads the registry credentials of the user that runs Muster. */
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { type ImageReference, registryName } from '../../domain/runtimes/image-reference.ts';

/** Returns the Base64 `user:password` that `docker login` stored for this registry. */
export async function loginOf(reference: ImageReference): Promise<string | undefined> {
  const path = join(homedir(), '.docker', 'config.json');
  try {
    // Docker writes this file. All fields are treated as optional.
    const { auths = {} } = JSON.parse(await readFile(path, 'utf8')) as {
      auths?: Record<string, { auth?: string }>;
    };
    const name = registryName(reference);
    return auths[name === 'docker.io' ? 'https://index.docker.io/v1/' : name]?.auth;
  } catch {
    return undefined;
  }
}
