/** Authenticates requests by local socket, API key, session cookie or client certificate. */

import { createServer, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { type Duplex, duplexPair } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type { PeerCertificate } from '../../domain/cluster/certificates.ts';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { principalId } from '../../lib/principals.ts';
import { tlsError } from '../../lib/tls-errors.ts';
import { type Caller, type CredentialKind, type NamedPrincipal } from './api/caller.ts';
import type { App } from './app-types.ts';
import { requireSameOrigin } from './browser-security.ts';
import { sessionOf } from './controller/session-secret.ts';
import { forwardedForHeader } from './forwarder.ts';
import type { IdentitySource } from './ports.ts';
import type { FailedSignins } from './signin-throttle.ts';

interface AuthenticatorDeps {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly failedSignins: FailedSignins;
  /** Null on a node that is not the leader, which can identify only the owner of its socket. */
  readonly identities: IdentitySource | null;
  /** Identifies a running job by its token, if the token is valid for this request. */
  findJob?(token: string, url: string, method: string): NamedPrincipal | undefined;
  /** Whether a compromised CA is still trusted, so that any node's certificate may be forged. */
  trustsCompromisedCa?(): boolean;
  /** Called when a credential is rejected, for the audit log. */
  refused(source: string, what: CredentialKind): void;
}

const executablePath = /^\/api\/v1\/executables\/[\w-]+(\/file)?$/;

/** Determines the caller of a request. */
export class Authenticator {
  readonly #deps: AuthenticatorDeps;

  constructor(deps: AuthenticatorDeps) {
    this.#deps = deps;
  }

  /**
   * For public routes: returns a caller that has only a source address.
   * @throws PERMISSION_DENIED if an untrusted node forwarded the request, which may be a sign-in.
   */
  anonymous(request: IncomingMessage): Caller {
    const forwarder = this.#openForwarder(request);
    if (forwarder?.isUntrusted) throw untrustedForwarder(forwarder);
    return { principal: null, source: this.#source(request, forwarder) };
  }

  /**
   * Identifies the caller by the first of these that applies: API key or login, session cookie, the
   * socket of a controller, node certificate. A worker never asserts a user.
   * @throws UNAUTHENTICATED for invalid credentials, or RESOURCE_EXHAUSTED after too many of them.
   * @throws PERMISSION_DENIED for a cross-site request with a session cookie.
   */
  caller(request: IncomingMessage): Caller {
    const assigned = assignedCallerOf(request);
    if (assigned !== undefined) return assigned;
    const { identities } = this.#deps;
    if (identities === null) return socketOwner(request);
    const forwarder = this.#forwarder(request);
    const source = this.#source(request, forwarder);
    const named = this.#principalOf(request, identities, forwarder, source);
    const principal = named && { ...named, id: identities.principalIdOf(named.actor) };
    const socket = forwarder && isFromSocket(request) && { socketNodeId: forwarder.id };
    return { principal, source, ...socket };
  }

  #principalOf(
    request: IncomingMessage,
    identities: IdentitySource,
    forwarder: NodeRecord | null,
    source: string,
  ): NamedPrincipal | null {
    const { headers } = request;
    const key = keyOf(headers);
    const session = sessionOf(request);
    if (forwarder?.isUntrusted && (key ?? session) !== undefined)
      throw untrustedForwarder(forwarder);
    if (key !== undefined)
      return (
        this.#deps.findJob?.(key, request.url ?? '', request.method ?? '') ??
        this.#byKey(identities, source, key)
      );
    const found = session === undefined ? undefined : identities.findBySession(session);
    if (found !== undefined) {
      requireSameOrigin(request);
      return { kind: 'session', actor: `user:${found.user}`, ...found };
    }
    if (session !== undefined) this.#deps.refused(source, 'session');
    const isRoot = forwarder
      ? isFromSocket(request) && identities.isController(forwarder.id)
      : source === 'local';
    if (isRoot && forwarder && this.#deps.trustsCompromisedCa?.()) throw handoverInProgress();
    if (isRoot) return { kind: 'local', actor: identities.rootActor(), role: 'admin' };
    // `muster upgrade` is a local command, so root on a worker downloads the executable as the node.
    const isUpgrade = isFromSocket(request) && executablePath.test(request.url ?? '');
    return forwarder && !isUpgrade ? null : this.#byCertificate(request);
  }

  #byKey(identities: IdentitySource, source: string, key: string): NamedPrincipal {
    const found = identities.findByKey(key);
    if (found !== undefined) {
      const { name, keyId, role, user, scopes, actsAs = `key:${name}` } = found;
      return { kind: 'key', actor: actsAs, keyId, role, user, scopes };
    }
    this.#deps.refused(source, 'key');
    this.#deps.failedSignins.count(source);
    throw new MusterError('UNAUTHENTICATED', 'invalid API key', {
      reason: { code: 'invalid_key' },
      details: 'the key is unknown, revoked or expired',
      suggestion: 'create a key with: muster keys create --role viewer --name NAME',
    });
  }

  /** Returns the node that forwarded the request, or null for a direct request. */
  #forwarder(request: IncomingMessage): NodeRecord | null {
    if (request.headers[forwardedForHeader] === undefined) return null;
    return this.#peer(request);
  }

  #peer(request: IncomingMessage): NodeRecord | null {
    try {
      return this.#deps.peers.of(request.socket, this.#deps.clock.wallNow());
    } catch (error) {
      // This is not counted as a failed sign-in, because a lockout would stop a node with an expired
      // certificate from renewing it.
      this.#deps.refused(addressOf(request), 'certificate');
      throw error;
    }
  }

  /**
   * Returns the node that forwarded a request for a public route. An invalid client certificate is
   * not an error here: the request then counts as direct.
   */
  #openForwarder(request: IncomingMessage): NodeRecord | null {
    try {
      return this.#forwarder(request);
    } catch {
      return null;
    }
  }

  #byCertificate(request: IncomingMessage): NamedPrincipal | null {
    const node = this.#peer(request);
    if (node === null) return null;
    return {
      kind: 'node',
      actor: `node:${node.name}`,
      role: null,
      nodeId: node.id,
      ...(node.isUntrusted && { isUntrusted: true }),
    };
  }

  #source(request: IncomingMessage, forwarder: NodeRecord | null): string {
    if (forwarder === null) return addressOf(request);
    // The forwarding node may lie about the client's address. Validate the value, so that the node
    // cannot append " via OTHER" and blame another node.
    const claimed = String(request.headers[forwardedForHeader]);
    const original = claimed === 'local' || isIP(claimed) !== 0 ? claimed : 'unknown';
    return `${original} via ${forwarder.name}`;
  }
}

/** Only a client that ignores the node's certificate gets this far, so its user must be warned. */
function untrustedForwarder({ name }: NodeRecord): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    `node ${name} is untrusted and cannot forward credentials`,
    {
      reason: { code: 'untrusted_node' },
      suggestion:
        'connect to a controller, and replace any API key or password that you sent to this one',
    },
  );
}

function handoverInProgress(): MusterError {
  return new MusterError('UNAVAILABLE', 'a compromised CA is being replaced', {
    details: 'root on a standby has no role until the old CA is distrusted, within two minutes',
    suggestion: 'try again, or run the command on the leader',
  });
}

function isFromSocket({ headers }: IncomingMessage): boolean {
  return headers[forwardedForHeader] === 'local';
}

/** The caller of an endpoint that a node serves without the leader. It has no role in the cluster. */
function socketOwner({ socket }: IncomingMessage): Caller {
  if (socket instanceof TLSSocket) {
    throw new MusterError(
      'PERMISSION_DENIED',
      'this operation is available only on the local socket of the node',
      { suggestion: 'run the command on that machine, as the user that runs muster there' },
    );
  }
  const id = principalId('root', 0);
  return { principal: { kind: 'local', id, actor: 'root', role: 'admin' }, source: 'local' };
}

/** Reads the API key from `Authorization: Bearer KEY` or `X-API-Key: KEY`. */
function keyOf(headers: IncomingHttpHeaders): string | undefined {
  const { authorization } = headers;
  if (authorization === undefined) {
    const key = headers['x-api-key'];
    return typeof key === 'string' ? key : undefined;
  }
  if (/^bearer /i.test(authorization)) return authorization.slice('bearer '.length);
  throw new MusterError('UNAUTHENTICATED', 'unsupported Authorization scheme', {
    suggestion: 'send: Authorization: Bearer KEY',
  });
}

/** Returns the source address. An IPv4-mapped address (`::ffff:192.0.2.1`) is returned as IPv4. */
function addressOf(request: IncomingMessage): string {
  const { socket } = request;
  const assigned = assignedCallerOf(request);
  if (assigned !== undefined) return assigned.source;
  if (!(socket instanceof TLSSocket)) return 'local';
  const address = socket.remoteAddress ?? 'unknown';
  return address.startsWith('::ffff:') ? address.slice(7) : address;
}

/** Callers assigned within this process, keyed by socket object so that they cannot be forged. */
const callers = new WeakMap<object, Caller>();

/** Returns the caller that this process assigned to the connection, if any. */
function assignedCallerOf({ socket }: IncomingMessage): Caller | undefined {
  return callers.get(socket);
}

/**
 * Returns a function that opens an in-process connection to the app. Every request on the
 * connection has the identity, permissions and quotas of the given caller.
 */
export function inProcessConnector(app: App): (caller: Caller) => Duplex {
  const server = createServer((request, response) => app.routing(request, response));
  return (caller) => {
    const [clientEnd, serverEnd] = duplexPair();
    callers.set(serverEnd, caller);
    // Close the server end together with the client end. Its writes would otherwise never be
    // consumed, and it would stay open forever.
    clientEnd.once('close', () => serverEnd.destroy());
    // An in-process connection needs no socket timeout.
    server.emit('connection', Object.assign(serverEnd, { setTimeout: () => serverEnd }));
    return clientEnd;
  };
}

/** A client certificate that was verified against the cluster CA during the TLS handshake. */
interface VerifiedPeer {
  readonly certificate: PeerCertificate;
  /** Expiry time in wall-clock ms. */
  readonly notAfter: number;
}

/**
 * Returns the node that a certificate identifies.
 * @throws UNAUTHENTICATED if the node is unknown or was removed.
 */
export type NodeOfCertificate = (certificate: PeerCertificate) => NodeRecord;

/** Maps connections to nodes by their client certificates. */
export class Peers {
  readonly #authenticateNode: NodeOfCertificate;
  readonly #verified = new WeakMap<Socket, VerifiedPeer | null>();

  constructor(authenticateNode: NodeOfCertificate) {
    this.#authenticateNode = authenticateNode;
  }

  /**
   * Returns the node on the other end of a connection, or null if it presented no certificate.
   * @param wallNow Wall-clock ms. A certificate can expire while its connection is open.
   * @throws UNAUTHENTICATED if the certificate is from another CA, expired or revoked.
   */
  of(socket: Socket, wallNow: number): NodeRecord | null {
    let peer = this.#verified.get(socket);
    if (peer === undefined) {
      peer = verify(socket);
      this.#verified.set(socket, peer);
    }
    if (peer === null) return null;
    if (wallNow >= peer.notAfter) throw untrusted('CERT_HAS_EXPIRED');
    return this.#authenticateNode(peer.certificate);
  }
}

function verify(socket: Socket): VerifiedPeer | null {
  if (!(socket instanceof TLSSocket)) return null;
  const certificate = socket.getPeerCertificate();
  // Despite its declared type, `getPeerCertificate` returns `{}` if there is no certificate.
  if (Object.keys(certificate).length === 0) return null;
  if (!socket.authorized) throw untrusted(socket.authorizationError);
  return { certificate, notAfter: Date.parse(certificate.valid_to) };
}

function untrusted(failure: unknown): MusterError {
  const known = tlsError(failure);
  if (known) return known;
  const details = String(failure);
  return new MusterError('UNAUTHENTICATED', 'invalid client certificate', { details });
}
