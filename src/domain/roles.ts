/** Roles, API key scopes and the stored form of user accounts. */

/**
 * The roles that can use the API, in ascending order; each includes the previous one. A viewer sees the
 * cluster and summaries of all work. A submitter can also submit work and manage their own. An admin can
 * also manage the work of others, nodes, users and keys, and is root on managed machines.
 */
export const clusterRoles = ['viewer', 'submitter', 'admin'] as const;
export type ClusterRole = (typeof clusterRoles)[number];
/** All roles in ascending order. A guest can only sign in to services. */
export const apiRoles = ['guest', ...clusterRoles] as const;
export type ApiRole = (typeof apiRoles)[number];

const ranks: Readonly<Record<ApiRole, number>> = {
  guest: 0,
  viewer: 1,
  submitter: 2,
  admin: 3,
};

/** Whether `role` is `needed` or a higher role. */
export function hasRole(role: ApiRole | null, needed: ApiRole): boolean {
  return role !== null && ranks[role] >= ranks[needed];
}

/** Returns the lower of two roles. */
export function lesserRole(a: ApiRole, b: ApiRole): ApiRole {
  return ranks[a] <= ranks[b] ? a : b;
}

/** Returns the name of the user in an actor such as `user:anna`, or null for any other actor. */
export function userOfActor(actor: string): string | null {
  return actor.startsWith('user:') ? actor.slice('user:'.length) : null;
}

/**
 * The creator of a key, session, sign-in link or join code: an API key, an account, or the node
 * that a login is saved on. Removing the creator revokes everything that it created.
 */
export interface Creator {
  readonly kind: 'key' | 'user' | 'node';
  /** The key id, node id or user name. */
  readonly id: string;
}

/**
 * A credential with a creator. `maker` is absent or null if it was created locally on a controller.
 */
interface CreatedCredential {
  readonly maker?: Creator | null;
  /** The account that the credential belongs to. Absent or null if there is none. */
  readonly user?: string | null;
  /** The node that a login is saved on. */
  readonly nodeId?: string;
}

/** Whether the credential must be revoked when this creator is removed. */
export function isCreatedBy(
  { maker, user, nodeId }: CreatedCredential,
  { kind, id }: Creator,
): boolean {
  if (kind === 'node') return nodeId === id;
  return (kind === 'user' && user === id) || (maker?.kind === kind && maker.id === id);
}

/**
 * The parts of the API that a key can be limited to. No scope covers the management of users and
 * keys.
 */
export const scopes = [
  'tasks',
  'services',
  'memory',
  'nodes',
  'cluster',
  'metrics',
  'text',
  'audit',
  'gateway',
] as const;
export type Scope = (typeof scopes)[number];

/** The OpenAPI tags that each scope grants access to. */
const tagsByScope: Readonly<Record<Scope, readonly string[]>> = {
  tasks: ['tasks', 'files'],
  services: ['services'],
  memory: ['memory'],
  nodes: ['nodes'],
  cluster: ['cluster'],
  metrics: ['metrics'],
  text: ['text'],
  audit: ['audit'],
  // Only services with `--auth` accept this scope.
  gateway: [],
};

/**
 * Whether a key with these scopes can call a route with this tag. Routes without a tag, or with a
 * tag that belongs to no scope, require an unscoped key.
 */
export function scopesAllow(limitedTo: readonly Scope[], tag: string | undefined): boolean {
  return tag !== undefined && limitedTo.some((scope) => tagsByScope[scope].includes(tag));
}

/** A salted password hash with the parameters needed to verify it. */
export interface StoredPassword {
  /** The scrypt cost parameters (RFC 7914) in effect when the password was set. */
  readonly n: number;
  readonly r: number;
  readonly p: number;
  /** Lower-case hex. */
  readonly salt: string;
  /** Lower-case hex. */
  readonly hash: string;
}

/** Identifies a user of an OpenID Connect provider. Unlike a name or an address, it is never reassigned. */
export interface OidcSubject {
  readonly issuer: string;
  readonly subject: string;
}

/** A stored user account (collection `users`, keyed by name). Times are wall-clock milliseconds. */
export interface UserRecord {
  readonly name: string;
  readonly role: ApiRole;
  /** Absent if the user has set none, or signs in through single sign-on or PAM. */
  readonly password?: StoredPassword | undefined;
  /**
   * The id of the login with which the user set a first password. Its holder may have been a thief, so
   * revoking it also revokes the password and the sign-ins that used it.
   */
  readonly passwordLoginId?: string | undefined;
  readonly oidc?: OidcSubject;
  /** The user signs in with the controller's Unix account of this name, and has its `pam.*` role. */
  readonly isHostAccount?: boolean;
  /** With PAM on, the password of this Unix account also signs the user in. It does not affect the role. */
  readonly unixAccount?: string | undefined;
  readonly createdAt: number;
  readonly passwordChangedAt: number;
  /** The principal id of the owner in a backup, if a restore created this user in that owner's place. */
  readonly restoredFrom?: string;
  /** An earlier user had the same name. */
  readonly isSuccessor?: boolean;
  /** A disabled account is retained but cannot authenticate. Default: false. */
  readonly disabled?: boolean;
  /** Fair-share weight: weight 2 is entitled to twice the resources of weight 1. Default: 1. */
  readonly weight?: number;
  /** Maximum number of concurrently running tasks. Absent or null: no limit. */
  readonly maxRunning?: number | null;
  /** Quotas on the resources that running work reserves. Absent or null: no limit. */
  readonly maxCpus?: number | null;
  readonly maxMemoryBytes?: number | null;
  readonly maxGpus?: number | null;
  /** An admin has permitted the host network, which multi-node jobs and backups to servers need. */
  readonly hasHostNetwork?: boolean;
  /** Request rate limit for all keys and sessions of the account together. Absent or null: no limit. */
  readonly requestsPerMinute?: number | null;
}

/** What happens to the active work of a user who is removed. */
export const workOfRemovedUser = ['stop', 'keep'] as const;
export type WorkOfRemovedUser = (typeof workOfRemovedUser)[number];

/** The allowed range of fair-share weights. */
export const accountWeights = { min: 0.01, max: 100 } as const;

/** Unix-style user names, which are safe to use in logs, in tables and as task owners. */
export const userNamePattern = '^[a-z_][a-z0-9._-]{0,31}$';

const userName = new RegExp(userNamePattern);

export function isUserName(text: string): boolean {
  return userName.test(text);
}

/** Returns the user name for a Unix account, whose name may have other characters. */
export function userNameFor(account: string): string {
  const name = account
    .toLowerCase()
    .replace(/[^a-z0-9._-]/g, '-')
    .slice(0, 32);
  return isUserName(name) ? name : 'admin';
}

/** The limits that an admin sets for an account. */
export interface AccountLimits {
  /** Display name. */
  readonly name: string;
  /**
   * Fair-share weight. An account with weight 2 is entitled to twice as much as one with weight 1.
   */
  readonly weight: number;
  /** Maximum number of concurrent tasks, or null for no limit. */
  readonly maxRunning: number | null;
  /** Quotas on the resources that the account's attempts reserve together. Absent or null: no limit. */
  readonly maxCpus?: number | null;
  readonly maxMemoryBytes?: number | null;
  readonly maxGpus?: number | null;
}
