/** Stores the server addresses and API keys saved by `muster login`. */

import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { isWindows } from '../lib/operating-system.ts';
import { suggestionFor } from '../lib/suggestions.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export interface Login {
  readonly server: string;
  readonly apiKey: string;
  /** The origins of all controllers, which are tried if `server` is down. */
  readonly controllers?: readonly string[];
}

/** The clusters that a user has signed in to, keyed by local name. */
export interface Logins {
  /** The cluster that commands use on a machine without a node. */
  readonly current: string;
  readonly clusters: Readonly<Record<string, Login>>;
}

/** Returns the path of the logins file. Throws INVALID_CONFIG if HOME is not set. */
export function loginsPath(env: Environment): string {
  const { XDG_CONFIG_HOME: config, HOME: home } = env;
  if (isWindows && env['APPDATA']) return `${env['APPDATA']}\\muster\\clusters.json`;
  if (config?.startsWith('/')) return `${config}/muster/clusters.json`;
  if (home) return `${home}/.config/muster/clusters.json`;
  throw new MusterError('INVALID_CONFIG', 'cannot determine where to store cluster credentials', {
    details: 'HOME is not set',
  });
}

/**
 * Reads the saved logins. Throws INVALID_CONFIG if the file exists but is unreadable or malformed.
 */
export function readLogins(env: Environment): Logins {
  const none = { current: '', clusters: {} };
  if (!env['XDG_CONFIG_HOME'] && !env['HOME'] && !(isWindows && env['APPDATA'])) return none;
  const path = loginsPath(env);
  if (!existsSync(path)) return none;
  try {
    // Validated by hand because loading a schema validator would dominate a command's run time.
    const { current, clusters } = JSON.parse(readFileSync(path, 'utf8')) as Partial<Logins>;
    const isLogin = (one?: Partial<Login>) =>
      typeof one?.server === 'string' &&
      typeof one.apiKey === 'string' &&
      (one.controllers ?? []).every((origin) => typeof origin === 'string');
    if (typeof current === 'string' && Object.values(clusters ?? {}).every(isLogin)) {
      return { current, clusters: clusters ?? {} };
    }
    throw new Error('unexpected file format');
  } catch (error) {
    throw new MusterError('INVALID_CONFIG', 'cannot read the saved cluster credentials', {
      details: `${path}: ${toMusterError(error).details ?? toMusterError(error).message}`,
      suggestion: 'delete the file, and sign in again: muster login SERVER',
      cause: error,
    });
  }
}

/** Saves the logins atomically, in a file that only its owner can read. */
export function writeLogins(env: Environment, logins: Logins): void {
  const path = loginsPath(env);
  const temporary = `${path}.${crypto.randomUUID()}`;
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  try {
    writeFileSync(temporary, `${JSON.stringify(logins, null, 1)}\n`, { mode: 0o600, flag: 'wx' });
    // Restore any permission bits that the umask removed.
    chmodSync(temporary, 0o600);
    renameSync(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}

/** Updates the controllers of a saved login. Ignores failures, because the next command tries again. */
export function saveControllers(
  env: Environment,
  name: string,
  controllers: readonly string[],
): void {
  try {
    const logins = readLogins(env);
    const login = findLogin(logins, name);
    if (String(login.controllers) === String(controllers)) return;
    writeLogins(env, {
      ...logins,
      clusters: { ...logins.clusters, [name]: { ...login, controllers } },
    });
  } catch {
    // Ignore the failure: the file may be read-only, or the user may have signed out in the meantime.
  }
}

/** Returns the named login. Throws NOT_FOUND. */
export function findLogin({ clusters }: Logins, name: string): Login {
  const found = Object.hasOwn(clusters, name) ? clusters[name] : undefined;
  if (found !== undefined) return found;
  const names = Object.keys(clusters);
  throw new MusterError('NOT_FOUND', `you are not signed in to cluster ${name}`, {
    details: `known clusters: ${names.join(', ') || 'none'}`,
    suggestion: suggestionFor(name, names, `muster login SERVER --cluster ${name}`),
  });
}
