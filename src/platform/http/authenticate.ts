import { createServer, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { type Duplex, duplexPair } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { apiRoles, lesserRole } from '../../accounts/model/roles.ts';
import type { IdentitySource } from '../../accounts/ports.ts';
import type { NodeRecord } from '../../cluster/identity/model/node-record.ts';
import type { PeerCertificate } from '../../cluster/pki/model/certificates.ts';
import { sessionCookieName } from '../../gateway/model/cookie-redactor.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { tlsError } from '../../lib/tls-errors.ts';
import type { Caller, Principal } from './api/caller.ts';
import type { App } from './app-types.ts';
import { requireSameOrigin } from './browser-security.ts';
import { forwardedForHeader, localRoleHeader } from './forwarder.ts';
import type { FailedSignins } from './signin-throttle.ts';

interface AuthenticatorDeps {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly failedSignins: FailedSignins;
  readonly identities: IdentitySource;
  /** Told of a key or a session that is not good: for the audit log. */
  refused(source: string, what: 'key' | 'session'): void;
}

const local: Caller = {
  principal: { kind: 'local', actor: 'local', role: 'admin' },
  source: 'local',
};

/** Finds out who calls. */
export class Authenticator {
  readonly #deps: AuthenticatorDeps;

  constructor(deps: AuthenticatorDeps) {
    this.#deps = deps;
  }

  /** For routes that anybody may call: only where the call comes from. */
  anonymous(request: IncomingMessage): Caller {
    return { principal: null, source: this.#openSource(request) };
  }

  /**
   * By the first of: local socket, API key, session cookie, what a forwarding node vouches for, the
   * certificate of a node. Throws UNAUTHENTICATED (credentials that are not good), RESOURCE_EXHAUSTED
   * (too many of those), PERMISSION_DENIED (a browser was made to call by another site).
   */
  caller(request: IncomingMessage): Caller {
    const inner = innerCallerOf(request);
    if (inner !== undefined) return inner;
    if (!(request.socket instanceof TLSSocket)) return local;
    const { headers } = request;
    const key = keyOf(headers);
    if (key !== undefined) return this.#byKey(request, key);
    const forwarder = this.#forwarder(request);
    const source = this.#source(request, forwarder);
    const session = sessionOf(headers.cookie);
    const found = session === undefined ? undefined : this.#deps.identities.ofSession(session);
    if (found !== undefined) {
      requireSameOrigin(request);
      const principal = {
        kind: 'session',
        actor: found.name === found.user ? `user:${found.name}` : `session:${found.name}`,
        role: found.role,
        user: found.user,
        sessionId: found.sessionId,
        maker: found.maker,
      } as const;
      return { principal, source };
    }
    if (session !== undefined) this.#deps.refused(source, 'session');
    if (forwarder !== null) return { principal: vouchedFor(forwarder, headers), source };
    return { principal: this.#byCertificate(request), source };
  }

  #byKey(request: IncomingMessage, key: string): Caller {
    const source = this.#source(request, this.#forwarder(request));
    const found = this.#deps.identities.ofKey(key);
    if (found !== undefined) {
      const { name, keyId, role, user, scopes } = found;
      const principal = { kind: 'key', actor: `key:${name}`, keyId, role, user, scopes } as const;
      return { principal, source };
    }
    this.#deps.refused(source, 'key');
    this.#deps.failedSignins.count(source);
    throw new MusterError('UNAUTHENTICATED', 'the API key is not good', {
      details: 'it is unknown, was removed, or has expired',
      suggestion: 'make one with: muster keys create --role viewer --name NAME',
    });
  }

  /** The node that passes this call on for somebody else. */
  #forwarder(request: IncomingMessage): NodeRecord | null {
    if (request.headers[forwardedForHeader] === undefined) return null;
    return this.#deps.peers.of(request.socket, this.#deps.clock.wallNow());
  }

  /** A bad certificate is no reason to refuse what is open to all: its word just does not count. */
  #openSource(request: IncomingMessage): string {
    try {
      return this.#source(request, this.#forwarder(request));
    } catch {
      return addressOf(request);
    }
  }

  #byCertificate(request: IncomingMessage): Principal | null {
    const node = this.#deps.peers.of(request.socket, this.#deps.clock.wallNow());
    if (node === null) return null;
    return { kind: 'node', actor: `node:${node.name}`, role: null, nodeId: node.id };
  }

  #source(request: IncomingMessage, forwarder: NodeRecord | null): string {
    if (forwarder === null) return addressOf(request);
    // The node vouches for it, and may lie: but it names no other node that the call came through.
    const said = String(request.headers[forwardedForHeader]);
    const original = ['local', 'group'].includes(said) || isIP(said) !== 0 ? said : 'unknown';
    return `${original} via ${forwarder.name}`;
  }
}

function vouchedFor(forwarder: NodeRecord, headers: IncomingHttpHeaders): Principal | null {
  const role = apiRoles.find((one) => one === headers[localRoleHeader]);
  if (role === undefined) return null;
  if (forwarder.localRole === 'none') return null;
  const isGroup = headers[forwardedForHeader] === 'group';
  return {
    kind: 'forwarded',
    // What root at that machine has submitted is not theirs.
    actor: `node:${forwarder.name}${isGroup ? '/group' : ''}`,
    role: lesserRole(role, forwarder.localRole),
    nodeId: forwarder.id,
  };
}

/** `Authorization: Bearer KEY` or `X-API-Key: KEY`. */
function keyOf(headers: IncomingHttpHeaders): string | undefined {
  const { authorization } = headers;
  if (authorization === undefined) {
    const key = headers['x-api-key'];
    return typeof key === 'string' ? key : undefined;
  }
  if (/^bearer /i.test(authorization)) return authorization.slice('bearer '.length);
  throw new MusterError('UNAUTHENTICATED', 'this kind of Authorization is not known here', {
    suggestion: 'send: Authorization: Bearer KEY',
  });
}

/** `::ffff:192.0.2.1` is how a socket that takes both families writes 192.0.2.1. */
function addressOf(request: IncomingMessage): string {
  const { socket } = request;
  const inner = innerCallerOf(request);
  if (inner !== undefined) return inner.source;
  if (!(socket instanceof TLSSocket)) return 'local';
  const address = socket.remoteAddress ?? 'unknown';
  return address.startsWith('::ffff:') ? address.slice(7) : address;
}

/** Who calls on a connection that was made within this process. Nobody can forge an object. */
const callers = new WeakMap<object, Caller>();

/** Members of the group that may use the node of this machine: one account for all of them. */
export function isOfGroup(socket: Socket, nodeId: string): void {
  const principal = { kind: 'forwarded', actor: 'group', role: 'submitter', nodeId } as const;
  callers.set(socket, { principal, source: 'group' });
}

/** Who calls, when the connection was made here on somebody's behalf. */
function innerCallerOf({ socket }: IncomingMessage): Caller | undefined {
  return callers.get(socket);
}

/**
 * Makes connections to the app itself, on which every call is that of the caller: with the rights, the limits
 * and the name that they have. The bytes never leave this process.
 */
export function innerConnections(app: App): (caller: Caller) => Duplex {
  const server = createServer((request, response) => app.routing(request, response));
  return (caller) => {
    const [theirs, ours] = duplexPair();
    callers.set(ours, caller);
    // What was written to somebody who is gone is never taken, and would hold this end open for ever.
    theirs.once('close', () => ours.destroy());
    // There is no network to be patient with.
    server.emit('connection', Object.assign(ours, { setTimeout: () => ours }));
    return theirs;
  };
}

/** A certificate that the cluster CA signed, as it was when the connection was made. */
interface VerifiedPeer {
  readonly certificate: PeerCertificate;
  /** Wall-clock ms. */
  readonly notAfter: number;
}

/**
 * The node at the other end of a connection. Throws UNAUTHENTICATED when the certificate names none, or
 * one that was removed.
 */
export type MemberOf = (certificate: PeerCertificate) => NodeRecord;

/** Who is at the other end of connections, by certificate. */
export class Peers {
  readonly #memberOf: MemberOf;
  readonly #verified = new WeakMap<Socket, VerifiedPeer | null>();

  constructor(memberOf: MemberOf) {
    this.#memberOf = memberOf;
  }

  /**
   * Null: it showed no certificate. Throws UNAUTHENTICATED when it showed one that does not make it a
   * member: of another CA, expired, revoked.
   * @param wallNow wall-clock ms: a certificate may expire while its connection is open
   */
  of(socket: Socket, wallNow: number): NodeRecord | null {
    let peer = this.#verified.get(socket);
    if (peer === undefined) {
      peer = verify(socket);
      this.#verified.set(socket, peer);
    }
    if (peer === null) return null;
    if (wallNow >= peer.notAfter) throw untrusted('CERT_HAS_EXPIRED');
    return this.#memberOf(peer.certificate);
  }
}

function verify(socket: Socket): VerifiedPeer | null {
  if (!(socket instanceof TLSSocket)) return null;
  const certificate = socket.getPeerCertificate();
  // An empty object stands for none, whatever its type says.
  if (Object.keys(certificate).length === 0) return null;
  if (!socket.authorized) throw untrusted(socket.authorizationError);
  return { certificate, notAfter: Date.parse(certificate.valid_to) };
}

function untrusted(failure: unknown): MusterError {
  const known = tlsError(failure);
  if (known) return known;
  const details = String(failure);
  return new MusterError('UNAUTHENTICATED', 'the certificate is not good', { details });
}

/** The secret in a Cookie header; the first one counts. */
export function sessionOf(cookies: string | undefined): string | undefined {
  if (cookies === undefined) return undefined;
  for (const cookie of cookies.split(';')) {
    const [key, value] = cookie.split('=', 2);
    if (key?.trim() === sessionCookieName && value !== undefined) return value.trim();
  }
  return undefined;
}
