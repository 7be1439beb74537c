import {
  type ClientHttp2Session,
  connect,
  constants,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import { TLSSocket } from 'node:tls';
import type { ServiceReplica } from '../model/routes.ts';
import { headersForReplica } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import type { Gateway } from './gateway.ts';
import type { Http2Request } from './http2-connections.ts';

/**
 * The calls of gRPC on one connection: HTTP/2 also towards the replica, without TLS and from the first byte,
 * since what became of a call stands in trailers. Visitors share no connection to a replica: servers end one
 * on which many calls are given up (CVE-2023-44487), and with it those of everybody.
 */
export class Grpc {
  readonly #gateway: Gateway;
  /** By replica. */
  readonly #sessions = new Map<string, Promise<ClientHttp2Session>>();

  constructor(gateway: Gateway) {
    this.#gateway = gateway;
  }

  close(): void {
    for (const session of this.#sessions.values()) {
      session.then((open) => open.close()).catch(() => {});
    }
  }

  /** Never rejects. */
  async pass(stream: ServerHttp2Stream, about: Http2Request): Promise<void> {
    const { replicas } = this.#gateway;
    const tried: string[] = [];
    while (!isGone(stream)) {
      const replica = replicas.choose(about.service, tried);
      if (replica === undefined) {
        return failed(stream, about.visit, replicas.whyNone(about.service, tried.length).message);
      }
      try {
        const session = await this.#sessionTo(replica);
        if (isGone(stream)) return;
        return this.#call(session, stream, { ...about, replicaId: replica.id });
      } catch {
        replicas.unreachable(replica.id);
        tried.push(replica.id);
      }
    }
  }

  #sessionTo(replica: ServiceReplica): Promise<ClientHttp2Session> {
    const known = this.#sessions.get(replica.id);
    if (known !== undefined) return known;
    const opening = this.#gateway.replicas.connections.openSocket(replica).then((socket) => {
      socket.pause();
      // What was agreed upon is the tunnel; at its other end HTTP/2 is spoken.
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
    { request, visit, address, replicaId }: Http2Request & { readonly replicaId: string },
  ): void {
    const { replicas } = this.#gateway;
    // Closed otherwise, it would first be ended like one whose messages have all come.
    const givenUp = new AbortController();
    const headers = {
      ...headersForReplica(request, { address }),
      ':method': request.method,
      ':path': request.target,
      ':authority': request.host,
      te: 'trailers',
    };
    const call = session.request(headers, { signal: givenUp.signal });
    replicas.took(replicaId);
    let trailers: IncomingHttpHeaders = {};
    call.on('response', (answer) => {
      visit.status = Number(answer[':status']);
      if (stream.destroyed) return;
      stream.respond(answer, { waitForTrailers: true });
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
      replicas.gaveBack(replicaId);
      if (!stream.headersSent) failed(stream, visit, 'the service hung up before it answered');
    });
    stream.once('close', () => givenUp.abort());
    stream.once('end', () => {
      if (!stream.aborted) call.end();
    });
    stream.pipe(call, { end: false });
  }
}

function isGone(stream: ServerHttp2Stream): boolean {
  return stream.destroyed || stream.closed;
}

/** There is no answer: UNAVAILABLE, which is no status of HTTP but stands in an answer like any other. */
function failed(stream: ServerHttp2Stream, visit: AccessRecord, message: string): void {
  visit.status = 503;
  if (stream.destroyed) return;
  const fields = { 'grpc-status': '14', 'grpc-message': encodeURIComponent(message) };
  // Only in the last frame are they what became of the call.
  const answer = { ':status': 200, 'content-type': 'application/grpc', ...fields };
  stream.respond(answer, { endStream: true });
}
