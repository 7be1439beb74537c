/**
 * Resolves credentials and task owners to identities and roles. Also revokes the credentials that
 * were created by a removed key, user or node.
 */
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import {
  type ApiRole,
  baseActorOf,
  type Creator,
  isCreatedBy,
  isUserName,
  lesserRole,
  linkActor,
  parseLinkActor,
  type UserRecord,
  userOfActor,
} from '../../../domain/roles.ts';
import { type Owned, principalId } from '../../../lib/principals.ts';
import type {
  Identity,
  IdentitySource,
  KeyIdentity,
  LocalUser,
  SessionIdentity,
} from '../../../platform/http/ports.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import { type ApiKeyRecord, principalOfKey } from '../model/api-key.ts';
import type { HostSignins } from './host-signins.ts';
import type { Keys } from './keys.ts';
import type { Sessions } from './sessions.ts';
import type { Users } from './users.ts';

interface Nodes {
  /** The id of the active controller's node. */
  ownId(): string;
  node(id: string): NodeRecord | undefined;
  listNodes(): readonly NodeRecord[];
}

/**
 * Resolves API keys and sessions to identities. A credential that belongs to an account is valid
 * only as long as the account is, and never has a higher role than the account.
 */
export class Identities implements IdentitySource {
  readonly #keys: Keys;
  readonly #sessions: Sessions;
  readonly #users: Users;
  readonly #hosts: HostSignins | null;
  readonly #nodes: Nodes;

  /** @param hosts Host account sign-in, or null if it is disabled. */
  constructor(
    keys: Keys,
    sessions: Sessions,
    users: Users,
    hosts: HostSignins | null,
    nodes: Nodes,
  ) {
    this.#nodes = nodes;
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
    return role && { name, user, role, keyId, actsAs: this.actorOfKey(key), scopes };
  }

  findBySession(secret: string): SessionIdentity | undefined {
    const session = this.#sessions.find(secret);
    if (session === undefined) return undefined;
    const { name, user, maker = null } = session.record;
    const role = this.roleOf(session.record);
    const actsAs = name !== user && role === 'admin' ? this.#afterMapping(name) : undefined;
    return role && { name, user, role, sessionId: session.id, maker, actsAs };
  }

  /** Returns the principal that a personal key acts as, or undefined if the key is its own principal. */
  actorOfKey(key: ApiKeyRecord): string | undefined {
    const actor = principalOfKey(key);
    return actor && this.#afterMapping(actor);
  }

  /** Credentials that act as `local` follow the controller's mapping, like its local users. */
  #afterMapping(actor: string): string {
    const user = actor === 'local' ? this.localUserOf() : undefined;
    return user ? `user:${user.name}` : actor;
  }

  /**
   * Returns the name under which memory servers know a principal. They compare only names, so a user,
   * key or node that succeeds a removed one of the same name is known by id.
   */
  memoryNameOf(actor: string): string {
    const [, nodeName, suffix] = /^node:([^/]+)(.*)$/.exec(actor) ?? [];
    const node = nodeName === undefined ? undefined : this.#nodeKnownAs(nodeName);
    if (node?.isSuccessor) return `${principalId(`node:${nodeName}`, node.joinedAt)}${suffix}`;
    const holder = actor.startsWith('key:')
      ? this.#keys.findByName(actor.slice('key:'.length))
      : this.#users.find(userOfActor(actor) ?? '');
    return holder?.isSuccessor ? principalId(actor, holder.createdAt) : actor;
  }

  /**
   * Returns the role of the principal that memory servers know by this name, or null if it is gone.
   * @param keyId The API key with which the principal got its ticket.
   */
  roleOfMemoryName(name: string, keyId?: string): ApiRole | null {
    if (keyId !== undefined && !this.#keys.byId(keyId)) return null;
    const actor = /^(user|key|node):/.test(name) ? name.replace(/\/[\d.]+/, '') : name;
    return this.memoryNameOf(actor) === name ? this.roleOfAnyOwner(actor) : null;
  }

  /**
   * Returns the account that a node's local users are mapped to. A controller's mapping applies only while
   * the account is an admin, because its local users always are, and must never be locked out.
   */
  localUserOf(nodeId = this.#nodes.ownId()): LocalUser | undefined {
    const node = this.#nodes.node(nodeId);
    if (node?.localUser === undefined || node.isUntrusted || node.state !== 'active')
      return undefined;
    const { name, createdAt } = node.localUser;
    const user = this.#users.find(name);
    const role = user?.createdAt === createdAt && !user.disabled ? user.role : null;
    return node.roles.includes('controller') && role !== 'admin' ? undefined : { name, role };
  }

  principalIdOf(name: string): string {
    return principalId(name, this.heldSince(name) ?? 0);
  }

  /**
   * Returns when the current holder of a principal's name got it, in wall-clock ms, or undefined if the
   * name has no holder. The result is 0 for `local`, `group` and host accounts.
   */
  heldSince(principalName: string): number | undefined {
    const link = parseLinkActor(principalName);
    if (link) return this.heldSince(link.creator);
    const [kind, name = ''] = principalName.split(/:(.*)/s);
    if (kind === 'key') return this.#keys.findByName(name)?.createdAt;
    if (kind === 'user' && isUserName(name)) return this.#users.find(name)?.createdAt;
    if (kind !== 'node') return 0;
    const [nodeName] = name.split('/');
    const node = this.#nodes
      .listNodes()
      .find((one) => one.name === nodeName && one.state === 'active');
    return node?.namedAt ?? node?.joinedAt;
  }

  /** Whether the resource belongs to a removed user, key or node whose name is in use again. */
  hasSuccessor(resource: Owned): boolean {
    const owner = baseActorOf(resource.owner);
    const since = this.heldSince(owner);
    const isHeldSince = (time?: number) => resource.ownerId.endsWith(`/${time}`);
    const node = owner.startsWith('node:') && this.#nodeKnownAs(owner.slice('node:'.length));
    if (!node) return since !== undefined && !isHeldSince(since);
    if (isHeldSince(node.joinedAt) || isHeldSince(node.namedAt)) return false;
    // A renamed node keeps the work of its former names, but has no record of when it got them.
    return since !== undefined || resource.createdAt < node.joinedAt;
  }

  #nodeKnownAs(name: string): NodeRecord | undefined {
    return this.#nodes
      .listNodes()
      .find(
        (one) => one.state === 'active' && [one.name, ...(one.formerNames ?? [])].includes(name),
      );
  }

  /** Returns the id of the user who has taken over a resource because its owner's node was mapped. */
  mappedUserIdOf(resource: Owned): string | undefined {
    const user = this.#mappedUserOf(resource.owner);
    if (user === null || resource.ownerId !== this.principalIdOf(resource.owner)) return undefined;
    return this.principalIdOf(`user:${user}`);
  }

  /** Returns the user that an owner such as `node:rig` or `local` is mapped to, or null. */
  #mappedUserOf(owner: string): string | null {
    if (owner !== 'local' && !owner.startsWith('node:')) return null;
    for (const { id, name, roles } of this.#nodes.listNodes()) {
      const isOwner = owner === 'local' ? roles.includes('controller') : owner === `node:${name}`;
      const user = isOwner ? this.localUserOf(id) : undefined;
      if (user?.role) return user.name;
    }
    return null;
  }

  /** Returns a cluster user, who may be disabled. Throws NOT_FOUND. */
  requireUser(name: string): UserRecord {
    return this.#users.get(name);
  }

  /**
   * Returns the effective role of a session or key, or undefined if its account is deleted or
   * disabled.
   */
  roleOf({ user, role }: Pick<Identity, 'user' | 'role'>): ApiRole | undefined {
    if (user === null) return role;
    const account = this.#users.find(user);
    if (account?.disabled === true) return undefined;
    const ofUser = account?.role ?? this.#hosts?.roleOf(user);
    return ofUser && lesserRole(role, ofUser);
  }

  /**
   * Returns the current role of a task owner, or undefined if the owner no longer exists.
   * @param owner As stored in a task: `local`, `group`, `user:NAME`, `key:NAME` or `session:NAME`.
   */
  roleOfOwner(owner: string): ApiRole | undefined {
    const [kind, name = ''] = owner.split(/:(.*)/s);
    if (kind === 'local') return 'admin';
    // The owner `group` stands for local users who reach a root daemon through its Unix group.
    if (kind === 'group') return 'submitter';
    if (kind === 'user') return this.roleOf({ user: name, role: 'admin' });
    const key = kind === 'key' ? this.#keys.findByName(name) : undefined;
    if (key !== undefined) return this.roleOf({ user: key.user ?? null, role: key.role });
    const sessions = kind === 'session' ? this.#sessions.list() : [];
    const session = sessions.find(
      ({ record }) => linkActor(record.name, this.roleOf(record) ?? record.role) === owner,
    );
    return session && this.roleOf(session.record);
  }

  /**
   * Like `roleOfOwner`, but also resolves the local users of a node (`node:NAME`). Returns null if the
   * owner no longer exists or has no role.
   */
  roleOfAnyOwner(owner: string): ApiRole | null {
    if (!owner.startsWith('node:')) return this.roleOfOwner(owner) ?? null;
    const [name = '', group] = owner.slice('node:'.length).split('/');
    const node = this.#nodeKnownAs(name);
    if (node === undefined || node.localRole === 'none') return null;
    return lesserRole(node.localRole, group === undefined ? 'admin' : 'submitter');
  }

  /**
   * Like `roleOfAnyOwner`, but an ended sign-in link or a removed key has the role that it would have if it
   * still existed. The work of a disabled or removed user has no role.
   */
  lastingRoleOf({ owner, ownerId }: Pick<Owned, 'owner' | 'ownerId'>): ApiRole | null {
    const link = parseLinkActor(owner);
    if (link) {
      const role = this.lastingRoleOf({ owner: link.creator, ownerId });
      return role && lesserRole(link.role, role);
    }
    const key = owner.startsWith('key:') && this.#keys.findRemoved(owner.slice('key:'.length));
    if (!key || !ownerId.endsWith(`/${key.createdAt}`)) return this.roleOfAnyOwner(owner);
    const { user = null, role, createdAt } = key;
    const isUserReplaced = (this.#users.find(user ?? '')?.createdAt ?? 0) > createdAt;
    return isUserReplaced ? null : (this.roleOf({ user, role }) ?? null);
  }

  /** Whether a cluster user has this name. The account may be disabled. */
  hasUser(name: string): boolean {
    return this.#users.find(name) !== undefined;
  }

  /** Whether two owners are identical, or are or act as the same user. */
  isSamePerson(owner: string, other: string): boolean {
    const user = this.#userOf(owner);
    return owner === other || (user !== null && user === this.#userOf(other));
  }

  /** Whether both owners are the local users of trusted nodes, in a cluster without user accounts. */
  areMachinesOfOnePerson(owner: string, other: string): boolean {
    return this.#users.isEmpty && this.isTrustedMachine(owner) && this.isTrustedMachine(other);
  }

  /** Whether the actor is the local user of a trusted, permanent node. */
  isTrustedMachine(actor: string): boolean {
    return (
      actor === 'local' ||
      (actor.startsWith('node:') &&
        this.#nodes
          .listNodes()
          .some(
            ({ name, state, isUntrusted, isEphemeral }) =>
              actor === `node:${name}` && state === 'active' && !isUntrusted && !isEphemeral,
          ))
    );
  }

  #userOf(owner: string): string | null {
    return userOfActor(owner) ?? this.#mappedUserOf(owner);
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
    const keys = this.#keys.list().filter((key) => isCreatedBy(key, maker));
    return [
      ...this.#sessions.revokeCreatedBy(maker, exceptSession),
      ...keys.flatMap((key) => [
        ...this.#keys.end(key),
        ...this.revokeCreatedBy({ kind: 'key', id: key.id }),
      ]),
    ];
  }

  /** Whether the creator of a join code is still allowed to create join codes. */
  mayInvite({ kind, id }: Creator): boolean {
    const key = kind === 'key' ? this.#keys.byId(id) : undefined;
    if (kind === 'key' && key === undefined) return false;
    const user = kind === 'user' ? id : (key?.user ?? null);
    return this.roleOf({ user, role: key?.role ?? 'admin' }) === 'admin';
  }
}
