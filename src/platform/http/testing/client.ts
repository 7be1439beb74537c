/** An HTTP client for tests of the API server. */
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { Readable } from 'node:stream';
import { arrayBuffer, text } from 'node:stream/consumers';
import type { TlsCredentials } from '../../../domain/cluster/credentials.ts';
import type { ApiServer } from '../server.ts';

export interface TestCall {
  readonly key?: string;
  readonly cookie?: string;
  /** Sent as JSON. */
  readonly json?: unknown;
  readonly body?: string | Buffer | Readable;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

export interface TestResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  /** The parsed JSON envelope. */
  // biome-ignore lint: tests inspect responses of any shape.
  readonly json: Record<string, never> & { readonly data: never };
}

/** A response whose body has not been read yet. */
export interface StreamingTestResponse {
  readonly statusCode: number;
  readonly headers: TestResponse['headers'];
  readonly body: Readable & { text(): Promise<string>; arrayBuffer(): Promise<ArrayBuffer> };
}

/** Sends requests to one API server, over HTTPS or its local socket. */
export class TestClient {
  readonly #target: ApiServer | string;
  readonly #agent: HttpAgent;

  /**
   * @param target An API server to call over HTTPS, or the path of a Unix socket.
   * @param credentials An optional client certificate.
   */
  constructor(target: ApiServer | string, credentials?: TlsCredentials) {
    this.#target = target;
    this.#agent =
      typeof target === 'string'
        ? new HttpAgent({ keepAlive: true })
        : new Agent({
            keepAlive: true,
            rejectUnauthorized: false,
            ...(credentials && { key: credentials.keyPem, cert: credentials.certificatePem }),
          });
  }

  async call(method: string, path: string, options: TestCall = {}): Promise<TestResponse> {
    const { statusCode: status, headers, body } = await this.open(method, path, options);
    const content = await body.text();
    const isJson = String(headers['content-type']).startsWith('application/json');
    return {
      status,
      headers,
      text: content,
      json: isJson && content !== '' ? JSON.parse(content) : {},
    };
  }

  /** Resolves as soon as the response headers arrive. */
  open(method: string, path: string, options: TestCall = {}): Promise<StreamingTestResponse> {
    const { key, cookie, json, headers, signal } = options;
    const body = json === undefined ? options.body : JSON.stringify(json);
    const isBuffered = body !== undefined && !(body instanceof Readable);
    const common = {
      method,
      path,
      agent: this.#agent,
      headers: {
        ...(key !== undefined && { authorization: `Bearer ${key}` }),
        ...(cookie !== undefined && { cookie }),
        ...(json !== undefined && { 'content-type': 'application/json' }),
        ...(isBuffered && { 'content-length': String(Buffer.byteLength(body)) }),
        ...headers,
      },
      ...(signal !== undefined && { signal }),
    };
    const { promise, resolve, reject } = Promise.withResolvers<StreamingTestResponse>();
    const onResponse = (response: IncomingMessage) => {
      const { statusCode = 0 } = response;
      const consumers = { text: () => text(response), arrayBuffer: () => arrayBuffer(response) };
      resolve({ statusCode, headers: response.headers, body: Object.assign(response, consumers) });
    };
    const target = this.#target;
    const sent =
      typeof target === 'string'
        ? httpRequest({ ...common, socketPath: target }, onResponse)
        : request({ ...common, host: '127.0.0.1', port: target.port }, onResponse);
    sent.on('error', reject);
    if (body instanceof Readable) {
      body.on('error', () => {});
      // Abort the request if the body stream closes before its end.
      body.once('close', () => {
        if (!body.readableEnded) sent.destroy();
      });
      // Likewise, close the body stream when the request closes.
      sent.once('close', () => body.destroy());
      sent.flushHeaders();
      body.pipe(sent);
    } else sent.end(body);
    return promise;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
  }
}
