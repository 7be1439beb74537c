/** Proxies gRPC calls to replicas over cleartext HTTP/2. */
import {
  type ClientHttp2Session,
  connect,
  constants,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import { TLSSocket } from 'node:tls';
import type { ServiceReplica } from '../model/routes.ts';
import { upstreamHttp2Headers } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import type { AdmittedRequest, ConnectionContext } from './connection-context.ts';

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
  async proxy(stream: ServerHttp2Stream, target: AdmittedRequest): Promise<void> {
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
      replicaId,
    }: AdmittedRequest & { readonly replicaId: string },
  ): void {
    const { replicas } = this.#gateway;
    // Cancel with a signal: `close` would first end the stream, as if the request were complete.
    const cancellation = new AbortController();
    const headers = {
      ...upstreamHttp2Headers(request, client),
      ':method': request.method,
      ':path': request.target,
      ':authority': request.host,
      te: 'trailers',
    };
    const call = session.request(headers, { signal: cancellation.signal });
    replicas.acquire(replicaId);
    let trailers: IncomingHttpHeaders = {};
    call.on('response', (response) => {
      record.status = Number(response[':status']);
      if (stream.destroyed) return;
      stream.respond(response, { waitForTrailers: true });
      call.pipe(stream);
    });
    call.on('trailers', (last: IncomingHttpHeaders) => {
      trailers = last;
    });
    stream.on('wantTrailers', () => stream.sendTrailers(trailers));
    call.on('error', () => {
      if (stream.headersSent) stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    });
    call.once('close', () => {
      replicas.release(replicaId);
      if (!stream.headersSent)
        respondUnavailable(stream, record, 'the service closed the connection without responding');
    });
    stream.once('close', () => cancellation.abort());
    stream.once('end', () => {
      if (!stream.aborted) call.end();
    });
    stream.pipe(call, { end: false });
  }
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
  const fields = { 'grpc-status': '14', 'grpc-message': encodeURIComponent(message) };
  // Clients only read the gRPC status from the frame that ends the stream.
  const response = { ':status': 200, 'content-type': 'application/grpc', ...fields };
  stream.respond(response, { endStream: true });
}
