/**
 * What callers of the API may do, each role including the one before it: looks; also submits work, and
 * handles what is their own; also handles the work of others; also changes nodes, users and keys.
 */
export const apiRoles = ['viewer', 'submitter', 'operator', 'admin'] as const;
export type ApiRole = (typeof apiRoles)[number];
/** What the users of a machine may do in the cluster: one of them, or nothing. */
export const localRoles = ['none', ...apiRoles] as const;

/** What follows on "people there may", for people. */
export const localRoleText: Readonly<Record<(typeof localRoles)[number], string>> = {
  none: 'do nothing in the cluster',
  viewer: 'look at everything',
  submitter: 'submit work and handle their own',
  operator: 'handle the work of everybody',
  admin: 'do everything',
};

const ranks: Readonly<Record<ApiRole, number>> = {
  viewer: 1,
  submitter: 2,
  operator: 3,
  admin: 4,
};

/** Has the role, or one that includes it. */
export function hasRole(role: ApiRole | null, needed: ApiRole): boolean {
  return role !== null && ranks[role] >= ranks[needed];
}

/** The lesser of two roles. */
export function lesserRole(a: ApiRole, b: ApiRole): ApiRole {
  return ranks[a] <= ranks[b] ? a : b;
}

/**
 * With what keys, sessions, sign-in links and join codes were made: an API key, an account, or the node that
 * vouched for the person at it. When that is removed, they end with it.
 */
export interface Creator {
  readonly kind: 'key' | 'user' | 'node';
  /** Of a user: the name. */
  readonly id: string;
}

/** What was made by somebody who can be removed; absent or null: at the machine of a controller. */
interface Made {
  readonly maker?: Creator | null;
  /** The account that it depends on; absent or null: none. */
  readonly user?: string | null;
}

/** Does it end with this maker? */
export function isMadeBy({ maker, user }: Made, { kind, id }: Creator): boolean {
  return (kind === 'user' && user === id) || (maker?.kind === kind && maker.id === id);
}

/** Parts of the API that a key can be limited to. What manages people and keys is in none of them. */
export const scopes = [
  'tasks',
  'services',
  'memory',
  'nodes',
  'cluster',
  'metrics',
  'text',
  'audit',
] as const;
export type Scope = (typeof scopes)[number];

/** The tags of the OpenAPI document that a scope opens. */
const tagsOf: Readonly<Record<Scope, readonly string[]>> = {
  tasks: ['tasks', 'files'],
  services: ['services'],
  memory: ['memory'],
  nodes: ['nodes'],
  cluster: ['cluster'],
  metrics: ['metrics'],
  text: ['text'],
  audit: ['audit'],
};

/**
 * May a key with these scopes call a route with this tag? What has no tag, or one that no scope names,
 * is for keys without limits.
 */
export function scopesAllow(limitedTo: readonly Scope[], tag: string | undefined): boolean {
  return tag !== undefined && limitedTo.some((scope) => tagsOf[scope].includes(tag));
}

/** A password as it is stored: what it takes to check one, and nothing to find it by. */
export interface StoredPassword {
  /** Cost parameters of scrypt (RFC 7914), as they were when the password was set. */
  readonly n: number;
  readonly r: number;
  readonly p: number;
  /** Lower-case hex. */
  readonly salt: string;
  /** Lower-case hex. */
  readonly hash: string;
}

/** A person's account as the store keeps it (collection `users`, by name). Times are wall-clock ms. */
export interface UserRecord {
  readonly name: string;
  readonly role: ApiRole;
  readonly password: StoredPassword;
  readonly createdAt: number;
  readonly passwordChangedAt: number;
  /** It is kept, and opens nothing; absent: no. */
  readonly disabled?: boolean;
  /** One of 2 is due twice as much of the cluster as one of 1; absent: 1. */
  readonly weight?: number;
  /** So many of its tasks run at once; absent or null: as many as fit. */
  readonly maxRunning?: number | null;
}

/** What a weight may be. */
export const accountWeights = { min: 0.01, max: 100 } as const;

/** Names as Unix has them: they stand in logs, in tables, and as the owner of tasks. */
export const userNamePattern = '^[a-z_][a-z0-9._-]{0,31}$';

const userName = new RegExp(userNamePattern);

export function isUserName(text: string): boolean {
  return userName.test(text);
}
