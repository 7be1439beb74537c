/** Proxies gRPC calls to replicas over cleartext HTTP/2. */
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import { TLSSocket } from 'node:tls';
import type { ServiceReplica } from '../model/routes.ts';
import { upstreamHttp2Headers } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import type { AdmittedRequest, ConnectionContext } from './connection-context.ts';

/** The names and values of a header frame, alternating. */
export type RawHeaders = readonly string[];

type AdmittedCall = AdmittedRequest & { readonly rawHeaders: RawHeaders };

/**
 * Proxies the gRPC calls of one client connection. The upstream uses HTTP/2 with prior knowledge
 * (h2c), because gRPC sends its status in trailers. Clients do not share upstream connections:
 * servers close a connection with many reset streams (CVE-2023-44487), which would also abort the
 * calls of other clients.
 */
export class Grpc {
  readonly #gateway: ConnectionContext;
  /** Upstream sessions by replica id. */
  readonly #sessions = new Map<string, Promise<ClientHttp2Session>>();

  constructor(gateway: ConnectionContext) {
    this.#gateway = gateway;
  }

  close(): void {
    for (const session of this.#sessions.values()) {
      session.then((open) => open.close()).catch(() => {});
    }
  }

  /** Proxies one call, trying each replica until one accepts a connection. Never rejects. */
  async proxy(stream: ServerHttp2Stream, target: AdmittedCall): Promise<void> {
    const { replicas } = this.#gateway;
    const tried: string[] = [];
    const call = { evict: () => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM) };
    stream.once('close', () => replicas.requestMemory.release(call));
    replicas.requestMemory.addHead(call, target.client.address, target.request);
    await replicas.hold(target.service, () => isClosed(stream));
    while (!isClosed(stream)) {
      const replica = replicas.choose(target.service, tried);
      if (replica === undefined) {
        return respondUnavailable(
          stream,
          target.accessRecord,
          replicas.noReplicaError(target.service, tried.length).message,
        );
      }
      try {
        const session = await this.#sessionTo(replica);
        if (isClosed(stream)) return;
        return this.#call(session, stream, { ...target, replicaId: replica.id });
      } catch {
        replicas.markUnreachable(replica.id);
        tried.push(replica.id);
      }
    }
  }

  #sessionTo(replica: ServiceReplica): Promise<ClientHttp2Session> {
    const cached = this.#sessions.get(replica.id);
    if (cached !== undefined) return cached;
    const opening = this.#gateway.replicas.connections.openSocket(replica).then((socket) => {
      socket.pause();
      // HTTP/2 has no half-closed connections. Calls would otherwise wait for a replica that has exited.
      socket.allowHalfOpen = false;
      // Override the ALPN result for `node:http2`. The socket negotiated the tunnel protocol, but
      // the replica behind the tunnel uses HTTP/2.
      if (socket instanceof TLSSocket) socket.alpnProtocol = 'h2';
      const session = connect('http://replica', { createConnection: () => socket });
      session.on('error', () => {});
      session.once('close', () => forget());
      session.once('goaway', () => forget());
      return session;
    });
    const forget = () => {
      if (this.#sessions.get(replica.id) === opening) this.#sessions.delete(replica.id);
    };
    this.#sessions.set(replica.id, opening);
    opening.catch(forget);
    return opening;
  }

  #call(
    session: ClientHttp2Session,
    stream: ServerHttp2Stream,
    {
      request,
      accessRecord: record,
      client,
      rawHeaders,
      replicaId,
    }: AdmittedCall & { readonly replicaId: string },
  ): void {
    const { replicas } = this.#gateway;
    // Cancel with a signal: `close` would first end the stream, as if the request were complete.
    const cancellation = new AbortController();
    const headers = {
      ...withRepeats(upstreamHttp2Headers(request, client), rawHeaders),
      ':method': request.method,
      ':path': request.target,
      ':authority': request.host,
      te: 'trailers',
    };
    const call = session.request(headers, { signal: cancellation.signal });
    replicas.acquire(replicaId);
    call.once('close', () => replicas.release(replicaId));
    forwardResponse(call, session, stream, record);
    stream.once('close', () => cancellation.abort());
    stream.once('end', () => {
      if (!stream.aborted) call.end();
    });
    stream.pipe(call, { end: false });
  }
}

/** Forwards the response of a replica, and ends it in the way in which the replica did. */
function forwardResponse(
  call: ClientHttp2Stream,
  session: ClientHttp2Session,
  stream: ServerHttp2Stream,
  record: AccessRecord,
): void {
  let trailers: OutgoingHttpHeaders | undefined;
  const end = (fields: OutgoingHttpHeaders) => {
    if (isClosed(stream) || stream.writableEnded) return;
    stream.once('wantTrailers', () => stream.sendTrailers(fields));
    stream.end();
  };
  call.on('response', (response: IncomingHttpHeaders, flags: number, raw: RawHeaders) => {
    record.status = Number(response[':status']);
    if (isClosed(stream)) return;
    // A response without messages has its status in this frame ("Trailers-Only").
    const endStream = (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0;
    stream.respond(withRepeats(response, raw), { endStream, waitForTrailers: !endStream });
    call.pipe(stream, { end: false });
  });
  call.on('trailers', (fields: IncomingHttpHeaders, _: number, raw: RawHeaders) => {
    trailers = withRepeats(fields, raw);
  });
  // An aborted stream also emits 'end', but has no trailers.
  call.once('end', () => trailers && end(trailers));
  call.on('error', () => {});
  call.once('close', () => {
    if (isClosed(stream) || stream.writableEnded) return;
    const isConnected = !session.destroyed;
    if (isConnected && call.rstCode) return stream.close(call.rstCode);
    if (!stream.headersSent)
      return respondUnavailable(
        stream,
        record,
        'the service closed the connection without responding',
      );
    end(isConnected ? {} : unavailable('the service closed the connection during the call'));
  });
}

/** Separates the values of repeated metadata, which `node:http2` has joined, unless the field was edited. */
function withRepeats(fields: OutgoingHttpHeaders, raw: RawHeaders): OutgoingHttpHeaders {
  const valuesByName = new Map<string, string[]>();
  for (let at = 0; at < raw.length; at += 2) {
    const [name = '', value = ''] = raw.slice(at, at + 2);
    const values = valuesByName.get(name) ?? [];
    values.push(value);
    valuesByName.set(name, values);
  }
  const repeated = [...valuesByName].filter(
    ([name, values]) => values.length > 1 && fields[name] === values.join(', '),
  );
  return { ...fields, ...Object.fromEntries(repeated) };
}

function unavailable(message: string): OutgoingHttpHeaders {
  return { 'grpc-status': '14', 'grpc-message': encodeURIComponent(message) };
}

function isClosed(stream: ServerHttp2Stream): boolean {
  return stream.destroyed || stream.closed;
}

/** Responds with the gRPC status UNAVAILABLE, which is sent in a response with HTTP status 200. */
function respondUnavailable(
  stream: ServerHttp2Stream,
  record: AccessRecord,
  message: string,
): void {
  record.status = 503;
  if (stream.destroyed) return;
  // Clients only read the gRPC status from the frame that ends the stream.
  const response = { ':status': 200, 'content-type': 'application/grpc', ...unavailable(message) };
  stream.respond(response, { endStream: true });
}
