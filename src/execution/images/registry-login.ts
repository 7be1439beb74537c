/** Reads the registry credentials of the user that runs Muster. */
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { type ImageReference, registryName } from '../../domain/runtimes/image-reference.ts';

/** The fields of Docker's `config.json` that concern logins. */
interface DockerConfig {
  readonly auths?: Readonly<Record<string, { readonly auth?: string }>>;
  readonly credHelpers?: Readonly<Record<string, string>>;
  readonly credsStore?: string;
}

export interface MachineLogin {
  /** The Base64 `user:password`. */
  readonly login?: string;
  /** The program that has the login instead. It needs the user's session, so a node cannot run it. */
  readonly credentialHelper?: string;
}

/** Returns what `docker login` has stored for this registry. */
export async function loginOf(reference: ImageReference, home = homedir()): Promise<MachineLogin> {
  const name = registryName(reference);
  const host = name === 'docker.io' ? 'index.docker.io' : name;
  // Docker accepts a URL as the key too, and uses one for Docker Hub.
  const entryIn = <Value>(entries: Readonly<Record<string, Value>> = {}): Value | undefined =>
    entries[host] ??
    Object.entries(entries).find(([key]) => /^https?:\/\/([^/]+)/.exec(key)?.[1] === host)?.[1];
  try {
    const text = await readFile(join(home, '.docker', 'config.json'), 'utf8');
    // Docker writes this file. All fields are treated as optional.
    const config = JSON.parse(text) as DockerConfig;
    const entry = entryIn(config.auths);
    if (entry?.auth) return { login: entry.auth };
    const helper = entryIn(config.credHelpers) ?? (entry && config.credsStore);
    return helper ? { credentialHelper: `docker-credential-${helper}` } : {};
  } catch {
    return {};
  }
}
