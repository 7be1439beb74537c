/** The identity of an API caller, and the role and scope checks applied to it. */

import {
  type ApiRole,
  type Creator,
  hasRole,
  type Scope,
  scopesAllow,
  userOfActor,
} from '../../../domain/roles.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { RequestContext } from '../../../lib/request-context.ts';

/** The authenticated identity behind a request. It is resolved once, at authentication. */
export type Principal = NamedPrincipal & {
  /** Identifies the holder of the name `actor`. It never changes, and a later holder has another id. */
  readonly id: string;
};

/** Limits the coordinator of a batch in a share, which otherwise acts as the owner of the batch. */
export interface BatchScope {
  /** The id of the coordinator's task. */
  readonly coordinator: string;
  /** The only spec that it can submit. */
  readonly spec: TaskSpec;
  /** Whether a task or job array belongs to the batch. */
  covers(id: string): boolean;
}

/** A principal whose ids have not been looked up yet. */
export type NamedPrincipal =
  /** Any process that can open the local socket. On a controller, it acts as the oldest admin. */
  | { readonly kind: 'local'; readonly actor: string; readonly role: ApiRole }
  /** A client with an API key or a login. */
  | {
      readonly kind: 'key';
      readonly actor: string;
      readonly keyId: string;
      readonly role: ApiRole;
      /** The account that limits the key, or null if there is none. See `userOf`. */
      readonly user: string | null;
      /** The API scopes that the key can access. Absent means all. */
      readonly scopes?: readonly Scope[] | undefined;
      /** Set if the key is the token of this task's current attempt. */
      readonly taskId?: string;
      readonly batch?: BatchScope;
    }
  /** A console session. */
  | {
      readonly kind: 'session';
      readonly actor: string;
      readonly role: ApiRole;
      readonly user: string;
      readonly sessionId: string;
      /**
       * The credential that created this session's sign-in link, or the account after a password
       * sign-in.
       */
      readonly maker: Creator | null;
    }
  /** A node, authenticated by its certificate. It can access only the work assigned to it. */
  | {
      readonly kind: 'node';
      readonly actor: string;
      readonly role: null;
      readonly nodeId: string;
      readonly isUntrusted?: boolean;
    };

export interface Caller {
  /** Null for an unauthenticated request. */
  readonly principal: Principal | null;
  /** The source address, or `local`. Recorded in the audit log. */
  readonly source: string;
  /** The node on whose local socket the request arrived, if that is not this node. */
  readonly socketNodeId?: string;
  /** Absent if the call does not come from an HTTP request. */
  readonly request?: RequestContext;
  /**
   * Whether the caller still has the permissions that it began the request with. Absent if they
   * cannot be revoked.
   */
  isStillAuthorised?(): boolean;
  /**
   * The checks of resources that have admitted the request. The `Authoriser` adds them, and every long-lived
   * response repeats them. Absent if the call has no connection.
   */
  readonly accessChecks?: Set<() => boolean>;
}

/** An authenticated caller. */
export interface AuthenticatedCaller extends Caller {
  readonly principal: Principal;
  /** The admin who restores work as `principal`, and has approved its low ports and its domains. */
  readonly approver?: AuthenticatedCaller;
}

/**
 * Returns the account that limits the caller's role and request rate, or null if there is none. The account
 * gives the caller no rights: a key is limited by its creator, but owns only what its `actor` owns.
 *
 * No account limits root on a controller, who must be able to reset any password.
 */
export function userOf({
  principal,
}: {
  readonly principal: NamedPrincipal | null;
}): string | null {
  return principal?.kind === 'key' || principal?.kind === 'session' ? principal.user : null;
}

export function batchScopeOf({ principal }: AuthenticatedCaller): BatchScope | undefined {
  return principal.kind === 'key' ? principal.batch : undefined;
}

/** Throws UNAUTHENTICATED. */
export function requireSignedIn(caller: Caller): asserts caller is AuthenticatedCaller {
  if (caller.principal === null) throw notSignedIn();
}

export function notSignedIn(): MusterError {
  return new MusterError('UNAUTHENTICATED', 'you are not signed in', {
    reason: { code: 'not_signed_in' },
    suggestion:
      'sign in with `muster login`, or with the line that `muster users invite NAME` prints for an admin; a program needs an API key: muster keys create',
  });
}

/** Returns the authenticated caller of a non-public route. Throws UNAUTHENTICATED. */
export function authenticatedCaller(caller: Caller): AuthenticatedCaller {
  requireSignedIn(caller);
  return caller;
}

/**
 * Rechecks permissions just before a slow request takes effect, because a key or role may have been
 * revoked in the meantime. Throws UNAUTHENTICATED.
 */
export function requireStillAuthorised(caller: Caller): void {
  if (caller.isStillAuthorised?.() !== false) return;
  throw new MusterError(
    'UNAUTHENTICATED',
    'your permissions changed while the request was in progress',
    {
      suggestion: 'sign in again',
    },
  );
}

/**
 * Returns the credential that owns the API keys, sign-in links and join codes that this caller
 * creates. Revoking that credential also revokes them. Null for the local socket of a controller.
 */
export function creatorOfCaller({ principal }: AuthenticatedCaller): Creator | null {
  switch (principal.kind) {
    case 'key':
      return { kind: 'key', id: principal.keyId };
    case 'session':
      return principal.maker;
    case 'node':
    case 'local':
      return null;
  }
}

/** Throws UNAUTHENTICATED or PERMISSION_DENIED. */
export function requireRole(
  caller: Caller,
  needed: ApiRole,
): asserts caller is AuthenticatedCaller {
  requireSignedIn(caller);
  if (!hasRole(caller.principal.role, needed)) throw permissionDenied(caller.principal, needed);
}

/**
 * Checks the scopes of an API key. Every transport calls this after routing. Throws
 * PERMISSION_DENIED.
 * @param tag The OpenAPI tag of the route.
 */
export function requireScope(caller: Caller, tag: string | undefined): void {
  const { principal } = caller;
  if (principal?.kind !== 'key' || hasScopeFor(caller, tag)) return;
  throw new MusterError('PERMISSION_DENIED', 'the API key does not have the required scope', {
    details: `${principal.actor} has the scopes: ${principal.scopes?.join(', ') ?? ''}`,
    suggestion:
      'use a key with this scope; an admin can create one with: muster keys create --scope',
  });
}

/**
 * Whether the caller's scopes allow routes with this OpenAPI tag. The role is checked separately.
 */
export function hasScopeFor({ principal }: Caller, tag: string | undefined): boolean {
  if (principal?.kind !== 'key' || principal.scopes === undefined) return true;
  return scopesAllow(principal.scopes, tag);
}

/** Requires a request from the local socket. Throws UNAUTHENTICATED or PERMISSION_DENIED. */
export function requireLocal(caller: Caller): asserts caller is AuthenticatedCaller {
  requireSignedIn(caller);
  if (caller.source === 'local') return;
  throw new MusterError(
    'PERMISSION_DENIED',
    'this operation is available only on the local socket of the node',
    {
      details: `authenticated as ${caller.principal.actor}`,
      suggestion: 'run the command on that machine, as the user that runs muster there',
    },
  );
}

/**
 * Requires a node certificate and returns the node id. Throws UNAUTHENTICATED or PERMISSION_DENIED.
 */
export function requireNode(caller: Caller): string {
  requireSignedIn(caller);
  if (caller.principal.kind === 'node') return caller.principal.nodeId;
  throw new MusterError('PERMISSION_DENIED', 'this endpoint requires a node certificate', {
    details: `authenticated as ${caller.principal.actor}`,
  });
}

/** The error for a principal whose role is below `needed`. */
export function permissionDenied(principal: Principal, needed: ApiRole): MusterError {
  const user = userOfActor(principal.actor);
  return new MusterError('PERMISSION_DENIED', `this operation requires the ${needed} role`, {
    details:
      principal.role === null
        ? `${principal.actor} is a node and has no role`
        : `${principal.actor} has the role ${principal.role}`,
    suggestion:
      user === null
        ? `use a key with the role ${needed}; an admin can create one with: muster keys create`
        : `an admin can run: muster users role ${user} ${needed}`,
  });
}

/** The credentials whose rejection the API server audits. `code` is a join code. */
export type CredentialKind = 'key' | 'session' | 'certificate' | 'code';
