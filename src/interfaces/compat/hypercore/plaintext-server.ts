/**
 * An optional loopback listener for gRPC clients that support neither TLS nor API keys, such as
 * Hypercore's CLI. It relays their calls to the node's local socket, and adds a configured API key.
 *
 * It speaks only HTTP/2 without TLS, which browsers do not, so a web page cannot send it requests.
 */
import { once } from 'node:events';
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { errorMeanings, errorText, MusterError } from '../../../lib/errors.ts';
import { withKeepalive } from '../../../lib/keepalive.ts';
import { ConnectionLimit } from '../../../lib/net/listeners.ts';
import { missingHypercoreKey } from '../../../platform/config/model/config.ts';

const grpcType = 'application/grpc';
const relayedPath =
  /^\/(cluster\.services\.api\.ClusterService|grpc\.reflection\.v1(alpha)?\.ServerReflection)\/\w+$/;
const connectionsMax = 32;
const streamsPerConnectionMax = 8;

/** Listens on 127.0.0.1. Rejects with UNAVAILABLE if the port is in use, or INVALID_CONFIG without a key. */
export async function openPlaintextServer(
  port: number,
  socketPath: string,
  apiKey: string | null,
): Promise<{ stop(): void }> {
  // Without a key, the socket of a controller would make every local user an admin.
  if (!apiKey) throw missingHypercoreKey();
  const sockets = new Set<Socket>();
  const limit = new ConnectionLimit(connectionsMax);
  const server = createServer({ settings: { maxConcurrentStreams: streamsPerConnectionMax } });
  server.on('connection', (socket: Socket) => {
    limit.add(withKeepalive(socket));
    sockets.add(socket.once('close', () => sockets.delete(socket)));
  });
  server.on('stream', (stream: ServerHttp2Stream, headers) =>
    relay(stream, headers, socketPath, apiKey),
  );
  await once(server.listen(port, '127.0.0.1'), 'listening').catch((error: unknown) => {
    throw new MusterError('UNAVAILABLE', `cannot listen on port ${port} for Hypercore clients`, {
      details: errorText(error),
      suggestion: 'change or remove the setting ports.hypercore',
    });
  });
  return {
    stop() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

function relay(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  socketPath: string,
  apiKey: string,
): void {
  const path = String(headers[':path']);
  stream.on('error', () => {});
  if (headers[':method'] !== 'POST' || !relayedPath.test(path))
    return fail(stream, 'METHOD_NOT_ALLOWED', 'this port serves only the Hypercore gRPC API');
  const call = request({
    socketPath,
    path,
    method: 'POST',
    agent: false,
    headers: {
      'content-type': grpcType,
      'transfer-encoding': 'chunked',
      authorization: `Bearer ${apiKey.trim()}`,
    },
  });
  call.on('error', () => fail(stream, 'UNAVAILABLE', 'the node is not responding'));
  call.on('response', (response) => respond(stream, response));
  stream.once('close', () => call.destroy());
  call.flushHeaders();
  stream.pipe(call);
}

function respond(stream: ServerHttp2Stream, response: IncomingMessage): void {
  response.on('error', () => fail(stream, 'UNAVAILABLE', 'the response was interrupted'));
  // A node that cannot reach a controller responds with an HTTP error instead of a gRPC status.
  if (response.headers['content-type'] !== grpcType) {
    const code = response.statusCode === 404 ? 'METHOD_NOT_ALLOWED' : 'UNAVAILABLE';
    return fail(stream, code, `the node responded with ${response.statusCode}; see: muster status`);
  }
  if (stream.destroyed || stream.closed) return;
  stream.respond({ ':status': 200, 'content-type': grpcType }, { waitForTrailers: true });
  stream.once('wantTrailers', () => stream.sendTrailers({ ...response.trailers }));
  response.pipe(stream);
}

function fail(stream: ServerHttp2Stream, code: MusterError['code'], message: string): void {
  if (stream.destroyed || stream.closed) return;
  if (stream.headersSent) return void stream.destroy(new Error(message));
  const status = {
    'grpc-status': errorMeanings[code].grpcStatus,
    'grpc-message': encodeURIComponent(message),
  };
  stream.respond({ ':status': 200, 'content-type': grpcType, ...status }, { endStream: true });
}
