/**
 * Resolves credentials and task owners to identities and roles. Also revokes the credentials that
 * were created by a removed key, user or node.
 */

import {
  type ApiRole,
  type Creator,
  isCreatedBy,
  lesserRole,
  userOfActor,
} from '../../../domain/roles.ts';
import { type Owned, ownedByCluster, principalId } from '../../../lib/principals.ts';
import type {
  Identity,
  IdentitySource,
  KeyIdentity,
  SessionIdentity,
} from '../../../platform/http/ports.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import { type ApiKeyRecord, loginNameOf, principalOfKey } from '../model/api-key.ts';
import type { HostSignins } from './host-signins.ts';
import type { Keys } from './keys.ts';
import type { Sessions } from './sessions.ts';
import type { Users } from './users.ts';

/** Time for answering the password prompt of an invitation. */
const newLoginMs = 10 * 60_000;

/**
 * Resolves API keys and sessions to identities. A credential that belongs to an account is valid
 * only as long as the account is, and never has a higher role than the account.
 */
export class Identities implements IdentitySource {
  readonly #keys: Keys;
  readonly #sessions: Sessions;
  readonly #users: Users;
  readonly #hosts: HostSignins | null;
  readonly #controllerIds: () => readonly string[];

  /** @param hosts Host account sign-in, or null if it is disabled. */
  constructor(
    keys: Keys,
    sessions: Sessions,
    users: Users,
    hosts: HostSignins | null,
    controllerIds: () => readonly string[],
  ) {
    this.#controllerIds = controllerIds;
    this.#keys = keys;
    this.#sessions = sessions;
    this.#users = users;
    this.#hosts = hosts;
  }

  findByKey(text: string): KeyIdentity | undefined {
    const key = this.#keys.find(text);
    if (key === undefined) return undefined;
    const { id: keyId, name, user = null, scopes } = key;
    const role = this.roleOf({ user, role: key.role });
    return role && { name, user, role, keyId, actsAs: principalOfKey(key), scopes };
  }

  findBySession(secret: string): SessionIdentity | undefined {
    const session = this.#sessions.find(secret);
    if (session === undefined) return undefined;
    const { user, maker = null } = session.record;
    const role = this.roleOfUser(user);
    return role && { user, role, sessionId: session.id, maker };
  }

  /** The admins who can sign in, oldest first. */
  admins(): readonly string[] {
    return this.#users.byAge().filter((user) => this.#isAdmin(user));
  }

  #isAdmin(user: string): boolean {
    return this.roleOfUser(user) === 'admin';
  }

  /** PAM or single sign-on can demote the last admin. Root must still be able to appoint another. */
  rootActor(): string {
    const users = this.#users.byAge();
    return `user:${users.find((user) => this.#isAdmin(user)) ?? users[0]}`;
  }

  isController(nodeId: string): boolean {
    return this.#controllerIds().includes(nodeId);
  }

  /** Returns the users who have a login on each node, by node id. */
  loginsByNode(): ReadonlyMap<string | undefined, readonly { user: string; role: ApiRole }[]> {
    const logins = this.#keys.list().flatMap(({ id, nodeId, user = '' }) => {
      const role = nodeId === undefined ? undefined : this.roleOfUser(user);
      return role && this.#keys.valid(id) ? [{ nodeId, user, role }] : [];
    });
    return Map.groupBy(logins, ({ nodeId }) => nodeId);
  }

  /**
   * Returns the name under which memory servers know a principal. They compare only names, so a user
   * or key that succeeds a removed one of the same name is known by id.
   */
  memoryNameOf(actor: string): string {
    const holder = actor.startsWith('key:')
      ? this.#keys.findByName(actor.slice('key:'.length))
      : this.#users.find(userOfActor(actor));
    return holder?.isSuccessor ? principalId(actor, holder.createdAt) : actor;
  }

  /**
   * Returns the role of the principal that memory servers know by this name, or null if it is gone.
   * @param credentialId The API key or session with which the principal got its ticket.
   */
  roleOfMemoryName(name: string, credentialId?: string): ApiRole | null {
    const hasEnded =
      credentialId !== undefined &&
      !this.#keys.valid(credentialId) &&
      !this.#sessions.list().some(({ id }) => id === credentialId);
    if (hasEnded) return null;
    const actor = /^(user|key):/.test(name) ? name.replace(/\/[\d.]+/, '') : name;
    return this.memoryNameOf(actor) === name ? this.roleOfAnyOwner(actor) : null;
  }

  principalIdOf(name: string): string {
    return principalId(name, this.heldSince(name) ?? 0);
  }

  /** Returns when the current holder of a name got it, in wall-clock ms, or undefined if it has none. */
  heldSince(principalName: string): number | undefined {
    const [kind, name = ''] = principalName.split(/:(.*)/s);
    if (kind === 'key') return this.#keys.findByName(name)?.createdAt;
    return kind === 'user' ? this.#users.find(name)?.createdAt : undefined;
  }

  /** Whether the resource belongs to a removed user or key whose name is in use again. */
  hasSuccessor({ owner, ownerId }: Owned): boolean {
    const since = this.heldSince(owner);
    return since !== undefined && ownerId !== principalId(owner, since);
  }

  /**
   * Returns the effective role of a key, or undefined if its account is deleted or
   * disabled.
   */
  roleOf({ user, role }: Pick<Identity, 'user' | 'role'>): ApiRole | undefined {
    if (user === null) return role;
    const account = this.#users.find(user);
    if (account?.disabled === true) return undefined;
    const ofUser = account?.isHostAccount ? this.#hosts?.roleOf(user) : account?.role;
    return ofUser && lesserRole(role, ofUser);
  }

  /** Returns the role of a user's sessions and logins, or undefined if the user cannot sign in. */
  roleOfUser(user: string): ApiRole | undefined {
    return this.roleOf({ user, role: 'admin' });
  }

  /** Returns the current role of an owner such as `user:anna`, or null if it is gone or has no role. */
  roleOfAnyOwner(owner: string): ApiRole | null {
    if (owner === ownedByCluster.owner) return 'admin';
    const [kind, name = ''] = owner.split(/:(.*)/s);
    if (kind === 'user') return this.roleOfUser(name) ?? null;
    const key = kind === 'key' ? this.#keys.findByName(name) : undefined;
    return (key && this.roleOf({ user: key.user ?? null, role: key.role })) ?? null;
  }

  /**
   * Like `roleOfAnyOwner`, but a removed key has the role that it would have if it
   * still existed. The work of a disabled or removed user has no role.
   */
  lastingRoleOf({ owner, ownerId }: Pick<Owned, 'owner' | 'ownerId'>): ApiRole | null {
    const key = owner.startsWith('key:') && this.#keys.findRemoved(owner.slice('key:'.length));
    if (!key || !ownerId.endsWith(`/${key.createdAt}`)) return this.roleOfAnyOwner(owner);
    const { user = null, role, createdAt } = key;
    const isUserReplaced = (this.#users.find(user)?.createdAt ?? 0) > createdAt;
    return isUserReplaced ? null : (this.roleOf({ user, role }) ?? null);
  }

  /** Whether an admin has permitted the host network for an owner such as `user:anna`. */
  hasHostNetwork(owner: string): boolean {
    return this.#users.find(userOfActor(owner))?.hasHostNetwork === true;
  }

  /** Whether a cluster user has this name. The account may be disabled. */
  hasUser(name: string): boolean {
    return this.#users.find(name) !== undefined;
  }

  /**
   * Whether `maker` is the key `keyId`, or a key that was created directly or indirectly with
   * `keyId`.
   */
  isDerivedFromKey(maker: Creator | null, keyId: string): boolean {
    if (maker?.kind !== 'key') return false;
    return (
      maker.id === keyId || this.isDerivedFromKey(this.#keys.byId(maker.id)?.maker ?? null, keyId)
    );
  }

  /**
   * Returns the commit steps that revoke all keys, sessions and sign-in links that `maker` created,
   * and recursively everything that those keys created.
   */
  revokeCreatedBy(maker: Creator, exceptSession?: string): readonly Step[] {
    return [
      ...this.#sessions.revokeCreatedBy(maker, exceptSession),
      ...(maker.kind === 'key' ? this.#users.revokePasswordFrom(maker.id) : []),
      ...this.keysCreatedBy(maker).flatMap((key) => [
        // A removed user's record must not be written again.
        ...(maker.kind === 'user' && key.user === maker.id
          ? []
          : this.#users.revokePasswordFrom(key.id)),
        ...this.#keys.end(key),
        ...this.#sessions.revokeCreatedBy({ kind: 'key', id: key.id }),
      ]),
    ];
  }

  /**
   * Returns the commit steps that revoke every key, login, session, sign-in link and password. An attacker
   * who was an admin could have created any of them, under any user's name.
   */
  revokeAll(): readonly Step[] {
    const withPassword = this.#users.list().filter(({ password }) => password !== undefined);
    return [
      ...this.#keys.list().flatMap((key) => this.#keys.end(key)),
      ...this.#sessions.revokeAll(),
      ...withPassword.map((user) => this.#users.revokePassword(user)),
    ];
  }

  /**
   * Returns the login on which a first password depends. A new login stands for the user's login that
   * invited it, if any, so that a new user's password outlives their first device.
   */
  passwordLoginOf(maker: Creator | null, wallNow: number): string | undefined {
    const key = maker?.kind === 'key' ? this.#keys.byId(maker.id) : undefined;
    // An admin needs the password to remove a stolen login, whose thief could create users anyway.
    if (key === undefined || (key.user !== undefined && this.#isAdmin(key.user))) return undefined;
    if (wallNow - key.createdAt > newLoginMs) return key.id;
    const inviter = key.maker?.kind === 'key' ? this.#keys.byId(key.maker.id) : undefined;
    return inviter?.user === key.user ? inviter?.id : undefined;
  }

  /** Returns the keys and logins that removing `maker` would revoke. */
  keysCreatedBy(maker: Creator): readonly ApiKeyRecord[] {
    const all = this.#keys.list();
    const found = new Set(all.filter((key) => isCreatedBy(key, maker)));
    // The loop also visits the keys that it adds.
    for (const { id } of found)
      for (const key of all) if (isCreatedBy(key, { kind: 'key', id })) found.add(key);
    return [...found];
  }

  /** Returns the owners whose work is a user's: that user, and the keys that end or ended with the user. */
  ownersUnder(name: string): readonly string[] {
    const current = this.keysCreatedBy({ kind: 'user', id: name }).filter((key) => !key.isLogin);
    const keys = [
      ...current.map((key) => key.name),
      ...this.#keys.removedOf(this.#users.get(name)),
    ];
    return [`user:${name}`, ...keys.map((key) => `key:${key}`)];
  }

  /** Returns the logins named after a node's machine that removing the node would not revoke. */
  loginsOutliving(nodeId: string, hostNames: readonly string[]): readonly ApiKeyRecord[] {
    const revoked = this.keysCreatedBy({ kind: 'node', id: nodeId });
    const isNamesake = ({ name, user = '' }: ApiKeyRecord) =>
      hostNames.some((host) => [name, name.replace(/-\d+$/, '')].includes(loginNameOf(user, host)));
    return this.#keys
      .list()
      .filter((key) => isNamesake(key) && this.#keys.valid(key.id) && !revoked.includes(key));
  }

  /** Whether the creator of a join code is still an admin, or is the user whose device it invites. */
  mayInvite({ kind, id }: Creator, invitedUser?: string): boolean {
    const key = kind === 'key' ? this.#keys.valid(id) : undefined;
    if (kind === 'key' && key === undefined) return false;
    const user = kind === 'user' ? id : (key?.user ?? null);
    if (user === invitedUser && (kind === 'user' || key?.isLogin)) return true;
    return this.roleOf({ user, role: key?.role ?? 'admin' }) === 'admin';
  }
}
