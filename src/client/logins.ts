/** Stores a user's logins in the user's home directory. Under sudo, that is the invoking user's. */

import {
  chmodSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import type { LoginView } from '../cluster/accounts/api/logins.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { isWindows } from '../lib/operating-system.ts';
import { suggestionFor } from '../lib/suggestions.ts';
import { runProgramSync } from '../lib/system/programs.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export interface Login {
  readonly server: string;
  readonly apiKey: string;
  /** Matches the login to a node on this machine. */
  readonly clusterId?: string;
  /** The origins of all controllers, which are tried if `server` is down. */
  readonly controllers?: readonly string[];
}

/** The clusters that a user has signed in to, keyed by local name. */
export interface Logins {
  /** The cluster that commands use on a machine without a node. */
  readonly current: string;
  readonly clusters: Readonly<Record<string, Login>>;
}

/** The user who ran sudo, or null if this process does not run as root on another user's behalf. */
function invokingUser(env: Environment): { readonly uid: number; readonly gid: number } | null {
  const uid = Number(env['SUDO_UID']);
  const gid = Number(env['SUDO_GID']);
  // oxlint-disable-next-line eslint/no-restricted-properties -- only root acts for another user
  return uid > 0 && gid >= 0 && process.getuid?.() === 0 ? { uid, gid } : null;
}

function homeOf(env: Environment): string | undefined {
  const user = invokingUser(env);
  if (user === null) return env['HOME'];
  if (env['SUDO_HOME']) return env['SUDO_HOME'];
  const homeIn = (passwd: string) =>
    passwd
      .split('\n')
      .map((line) => line.split(':'))
      .find((fields) => fields[2] === String(user.uid))?.[5];
  try {
    // Accounts from LDAP are not in the file.
    return (
      homeIn(readFileSync('/etc/passwd', 'utf8')) ??
      homeIn(runProgramSync('getent', ['passwd', String(user.uid)]))
    );
  } catch {
    // macOS has no getent, and its sudo keeps HOME.
    return env['HOME'];
  }
}

/**
 * Runs synchronous file operations with the rights of the user who ran sudo. New files then belong to that
 * user, and a symbolic link in the home directory leads only where that user could go.
 */
function asInvokingUser<Result>(env: Environment, work: () => Result): Result {
  const user = invokingUser(env);
  if (user === null) return work();
  // oxlint-disable-next-line eslint/no-restricted-properties -- these ids belong to the whole process
  const { getegid, getgroups, setegid, seteuid, setgroups } = process;
  const gid = getegid?.() ?? 0;
  const groups = getgroups?.() ?? [];
  try {
    setgroups?.([user.gid]);
    setegid?.(user.gid);
    seteuid?.(user.uid);
    return work();
  } finally {
    seteuid?.(0);
    setegid?.(gid);
    setgroups?.(groups);
  }
}

/** Returns the path of the logins file. Throws INVALID_CONFIG if HOME is not set. */
export function loginsPath(env: Environment): string {
  const config = env['XDG_CONFIG_HOME'];
  const home = homeOf(env);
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
  // The effective user id does not apply to `existsSync`, and root cannot see into a home on NFS.
  return asInvokingUser(env, () => (isFile(path) ? parseLogins(path) : none));
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function parseLogins(path: string): Logins {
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
      suggestion: 'delete the file, and sign in again: muster login',
      cause: error,
    });
  }
}

/** Saves the logins atomically, in a file that only its owner can read. */
export function writeLogins(env: Environment, logins: Logins): void {
  const path = loginsPath(env);
  asInvokingUser(env, () => replaceFile(path, logins));
}

function replaceFile(path: string, logins: Logins): void {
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

interface SaveOptions {
  /** The origin at which this machine has reached the cluster. Default: the first controller. */
  readonly server?: string | undefined;
  /** Replaces any login of this name. Default: the cluster's name, with a suffix if another has it. */
  readonly name?: string | undefined;
  /** Whether commands on a machine without a node use this cluster from now on. Default: true. */
  readonly isCurrent?: boolean;
}

/** Saves a login in place of an earlier one for the same cluster, and returns its local name. */
export function saveLogin(
  env: Environment,
  { key, cluster, controllers }: Pick<LoginView, 'key' | 'cluster' | 'controllers'>,
  { server = controllers[0] ?? '', name: chosen, isCurrent = true }: SaveOptions = {},
): string {
  const logins = readLogins(env);
  let free = cluster.name;
  for (let count = 2; Object.hasOwn(logins.clusters, free); count++)
    free = `${cluster.name}-${count}`;
  const name = chosen ?? loginNameFor(logins, cluster.id) ?? free;
  const login = { server, apiKey: key, clusterId: cluster.id, controllers };
  const current = isCurrent ? name : logins.current;
  writeLogins(env, { current, clusters: { ...logins.clusters, [name]: login } });
  return name;
}

/** Returns the name of the login for a cluster. Of several, the current one is preferred. */
export function loginNameFor({ current, clusters }: Logins, clusterId: string): string | undefined {
  return [current, ...Object.keys(clusters)].find(
    (name) => clusters[name]?.clusterId === clusterId,
  );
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
