/**
 * Sends one HTTP request whose response is read into memory, with limits on time and size. Transfers and
 * relays that stream their bodies use `node:http` directly.
 */
import { type ClientRequest, type IncomingHttpHeaders } from 'node:http';
import type { RequestOptions } from 'node:https';
import { MusterError } from '../errors.ts';
import { formatSize } from '../size.ts';

/** The options of `https.request`, with the differences below. */
export interface HttpRequest extends Omit<RequestOptions, 'timeout'> {
  readonly protocol: 'http:' | 'https:';
  readonly body?: string | Uint8Array | undefined;
  /** Covers the whole exchange, from connecting to the last byte of the response. */
  readonly timeoutMs: number;
  readonly responseBytesMax: number;
  /** Receives the body of a successful response, which is then neither limited nor kept. */
  readonly onChunk?: (chunk: Buffer) => void;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** OpenSSL's code for a failed verification, which is possible only with `rejectUnauthorized: false`. */
  readonly certificateError: string | null;
}

/** A request exceeded its own limit. The code is TIMEOUT or PAYLOAD_TOO_LARGE. */
export class HttpLimitError extends MusterError {}

/**
 * Resolves with the response, whatever its status. Redirects are not followed.
 *
 * @throws HttpLimitError. Network and TLS errors are passed on unchanged.
 */
export async function sendRequest(request: HttpRequest): Promise<HttpResponse> {
  const { body, timeoutMs, responseBytesMax, onChunk, ...options } = request;
  // The privileged process sends only plain requests, and should not hold the TLS code in memory.
  const http = await (options.protocol === 'https:' ? import('node:https') : import('node:http'));
  const call = http.request(options);
  const { promise, resolve, reject } = Promise.withResolvers<HttpResponse>();
  // oxlint-disable-next-line eslint/no-restricted-globals -- the peer is outside any simulation
  const timer = setTimeout(() => {
    reject(new HttpLimitError('TIMEOUT', `no response within ${timeoutMs / 1000} s`));
  }, timeoutMs);
  receive(call, responseBytesMax, onChunk, resolve, reject);
  call.end(body);
  try {
    return await promise;
  } catch (error) {
    call.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

function receive(
  call: ClientRequest,
  bytesMax: number,
  onChunk: HttpRequest['onChunk'],
  resolve: (response: HttpResponse) => void,
  reject: (error: Error) => void,
): void {
  call.on('error', reject).on('response', (response) => {
    const { statusCode: status = 0, headers, socket } = response;
    const problem = 'authorizationError' in socket ? socket.authorizationError : null;
    const certificateError = typeof problem === 'string' ? problem : null;
    const chunks: Buffer[] = [];
    let sizeBytes = 0;
    response.on('data', (chunk: Buffer) => {
      if (onChunk && status < 300) return onChunk(chunk);
      sizeBytes += chunk.length;
      if (sizeBytes <= bytesMax) chunks.push(chunk);
      else
        reject(
          new HttpLimitError('PAYLOAD_TOO_LARGE', `the response exceeds ${formatSize(bytesMax)}`),
        );
    });
    response.on('error', reject);
    response.on('end', () =>
      resolve({ status, headers, body: Buffer.concat(chunks), certificateError }),
    );
  });
}
