import {
  type ApiRole,
  type Creator,
  hasRole,
  lesserRole,
  type Scope,
  scopesAllow,
} from '../../../accounts/model/roles.ts';
import { MusterError } from '../../../lib/errors.ts';

/** Who asks, as the door found out. */
export type Principal =
  /** Over the local socket of a controller: whoever may open it. */
  | { readonly kind: 'local'; readonly actor: 'local'; readonly role: ApiRole }
  /** By an API key. */
  | {
      readonly kind: 'key';
      readonly actor: string;
      readonly keyId: string;
      readonly role: ApiRole;
      /** The account that made the key; null: none. */
      readonly user: string | null;
      /** The parts of the API that it opens; absent: all. */
      readonly scopes?: readonly Scope[] | undefined;
    }
  /** Signed in at the console. */
  | {
      readonly kind: 'session';
      readonly actor: string;
      readonly role: ApiRole;
      /** The account that is signed in; null: a link without one. */
      readonly user: string | null;
      readonly sessionId: string;
      /** With what the link was made that opened it; of who signed in with a password, the account. */
      readonly maker: Creator | null;
    }
  /** A person at another node's local socket, vouched for by that node. */
  | {
      readonly kind: 'forwarded';
      readonly actor: string;
      readonly role: ApiRole;
      readonly nodeId: string;
    }
  /** A node itself, by its certificate: for the work it was given, nothing else. */
  | {
      readonly kind: 'node';
      readonly actor: string;
      readonly role: null;
      readonly nodeId: string;
    };

export interface Caller {
  /** Null: nobody signed in. */
  readonly principal: Principal | null;
  /** Address the call came from, or `local`. For the audit log. */
  readonly source: string;
  /** Has the caller still the rights that the call began with? Absent: nobody can take them away. */
  mayStill?(): boolean;
}

/** A caller of whom it is known who it is. */
export interface KnownCaller extends Caller {
  readonly principal: Principal;
}

/** The account behind a caller; null: none, as at a local socket. */
export function userOf({ principal }: Caller): string | null {
  return principal?.kind === 'key' || principal?.kind === 'session' ? principal.user : null;
}

/** Signed in with the password of an account: a key or a link that somebody made may be for a guest. */
export function isPerson(principal: Principal): boolean {
  return principal.kind === 'session' && principal.actor === `user:${principal.user}`;
}

/** Throws UNAUTHENTICATED. */
export function requireSignedIn(caller: Caller): asserts caller is KnownCaller {
  if (caller.principal !== null) return;
  throw new MusterError('UNAUTHENTICATED', 'you are not signed in', {
    suggestion:
      'send an API key (Authorization: Bearer …), made with: muster keys create --role viewer --name NAME',
  });
}

/** Of a route that is not open: who calls is known there. */
export function knownCaller(caller: Caller): KnownCaller {
  requireSignedIn(caller);
  return caller;
}

/**
 * Right before something is done that took its time: meanwhile a key may have been removed, a role been taken
 * away. Throws UNAUTHENTICATED.
 */
export function requireStill(caller: Caller): void {
  if (caller.mayStill?.() !== false) return;
  throw new MusterError('UNAUTHENTICATED', 'your rights have changed while you sent this', {
    suggestion: 'sign in again',
  });
}

/** With what the caller makes keys, links and codes: they end with it. Null: the machine of a controller. */
export function makerOf({ principal }: KnownCaller): Creator | null {
  switch (principal.kind) {
    case 'key':
      return { kind: 'key', id: principal.keyId };
    case 'session':
      return principal.maker;
    case 'forwarded':
    case 'node':
      return { kind: 'node', id: principal.nodeId };
    case 'local':
      return null;
  }
}

/** Throws UNAUTHENTICATED or PERMISSION_DENIED. */
export function requireRole(caller: Caller, needed: ApiRole): asserts caller is KnownCaller {
  requireSignedIn(caller);
  if (!hasRole(caller.principal.role, needed)) throw permissionDenied(caller.principal, needed);
}

/**
 * Every door asks this once it knows what is called. Throws PERMISSION_DENIED.
 * @param tag of the route in the OpenAPI document
 */
export function requireScope(caller: Caller, tag: string | undefined): void {
  const { principal } = caller;
  if (principal?.kind !== 'key' || mayUse(caller, tag)) return;
  throw new MusterError('PERMISSION_DENIED', 'the API key is limited to other parts of the API', {
    details: `${principal.actor} is for: ${principal.scopes?.join(', ') ?? ''}`,
    suggestion: 'use a key for this part; an admin makes one with: muster keys create --scope',
  });
}

/** Is this part of the API open to the caller, whose role is another question? */
export function mayUse({ principal }: Caller, tag: string | undefined): boolean {
  if (principal?.kind !== 'key' || principal.scopes === undefined) return true;
  return scopesAllow(principal.scopes, tag);
}

/** The caller with no more than this role. */
export function cappedCaller(caller: Caller, role: ApiRole): Caller {
  const { principal } = caller;
  if (!principal?.role) return caller;
  return { ...caller, principal: { ...principal, role: lesserRole(principal.role, role) } };
}

/** For what only the person at this machine may do. */
export function requireLocal(caller: Caller): asserts caller is KnownCaller {
  requireSignedIn(caller);
  if (caller.principal.kind === 'local') return;
  throw new MusterError('PERMISSION_DENIED', 'this can only be done on the machine itself', {
    details: `you came in as ${caller.principal.actor}`,
    suggestion: 'run the command on that machine, as the user that runs muster there',
  });
}

/** For what only nodes do. Returns the node's id. */
export function requireNode(caller: Caller): string {
  requireSignedIn(caller);
  if (caller.principal.kind === 'node') return caller.principal.nodeId;
  throw new MusterError('PERMISSION_DENIED', 'this is for the nodes of the cluster only', {
    details: `you came in as ${caller.principal.actor}`,
  });
}

function permissionDenied(principal: Principal, needed: ApiRole): MusterError {
  return new MusterError('PERMISSION_DENIED', `this needs the role ${needed}`, {
    details:
      principal.role === null
        ? `${principal.actor} is a node and has no role`
        : `${principal.actor} has the role ${principal.role}`,
    suggestion: isPerson(principal)
      ? 'ask an admin for it: muster users role, or for accounts of the machine [pam] in muster.toml'
      : `use a key with the role ${needed}; an admin makes one with: muster keys create`,
  });
}
