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
import { suggestionFor } from '../lib/compare-names.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export interface Login {
  readonly server: string;
  readonly apiKey: string;
}

/** Clusters that a person reaches with keys, by the names that they have here. */
export interface Logins {
  /** Where commands go on a machine without a node. */
  readonly current: string;
  readonly clusters: Readonly<Record<string, Login>>;
}

/** Throws INVALID_CONFIG. */
function loginsPath(env: Environment): string {
  const { XDG_CONFIG_HOME: config, HOME: home } = env;
  if (config?.startsWith('/')) return `${config}/muster/clusters.json`;
  if (home) return `${home}/.config/muster/clusters.json`;
  throw new MusterError('INVALID_CONFIG', 'there is no place for the keys of clusters', {
    details: 'HOME is not set',
  });
}

/** Throws INVALID_CONFIG when what is there cannot be read. */
export function readLogins(env: Environment): Logins {
  const none = { current: '', clusters: {} };
  if (!env['XDG_CONFIG_HOME'] && !env['HOME']) return none;
  const path = loginsPath(env);
  if (!existsSync(path)) return none;
  try {
    // By hand: a validator takes longer to load than the rest of a command.
    const { current, clusters } = JSON.parse(readFileSync(path, 'utf8')) as Partial<Logins>;
    const isLogin = (one?: Partial<Login>) =>
      typeof one?.server === 'string' && typeof one.apiKey === 'string';
    if (typeof current === 'string' && Object.values(clusters ?? {}).every(isLogin)) {
      return { current, clusters: clusters ?? {} };
    }
    throw new Error('it is something else');
  } catch (error) {
    throw new MusterError('INVALID_CONFIG', 'the keys of clusters cannot be read', {
      details: `${path}: ${toMusterError(error).details ?? toMusterError(error).message}`,
      suggestion: 'delete the file, and sign in again: muster login SERVER',
      cause: error,
    });
  }
}

/** Only their owner may read them. A crash leaves the old file or the new one. */
export function writeLogins(env: Environment, logins: Logins): void {
  const path = loginsPath(env);
  const temporary = `${path}.${crypto.randomUUID()}`;
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  try {
    writeFileSync(temporary, `${JSON.stringify(logins, null, 1)}\n`, { mode: 0o600, flag: 'wx' });
    // Whatever the umask took away.
    chmodSync(temporary, 0o600);
    renameSync(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}

/** Throws NOT_FOUND. */
export function findLogin({ clusters }: Logins, name: string): Login {
  const found = Object.hasOwn(clusters, name) ? clusters[name] : undefined;
  if (found !== undefined) return found;
  const names = Object.keys(clusters);
  throw new MusterError('NOT_FOUND', `you are not signed in to a cluster ${name}`, {
    details: `known here: ${names.join(', ') || 'none'}`,
    suggestion: suggestionFor(name, names, `muster login SERVER --cluster ${name}`),
  });
}
