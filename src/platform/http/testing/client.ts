import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { Readable } from 'node:stream';
import { arrayBuffer, text } from 'node:stream/consumers';
import type { TlsCredentials } from '../../../cluster/identity/ports.ts';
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

export interface TestAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  /** The envelope. */
  // biome-ignore lint: tests look into answers of every shape.
  readonly json: Record<string, never> & { readonly data: never };
}

/** An answer that has begun. */
export interface OpenAnswer {
  readonly statusCode: number;
  readonly headers: TestAnswer['headers'];
  readonly body: Readable & { text(): Promise<string>; arrayBuffer(): Promise<ArrayBuffer> };
}

/** Calls one door, over HTTPS or its local socket. */
export class TestClient {
  readonly #target: ApiServer | string;
  readonly #agent: HttpAgent;

  /**
   * @param target a door (HTTPS), or the path of a local socket
   * @param credentials shown to the door; absent: none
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

  async call(method: string, path: string, options: TestCall = {}): Promise<TestAnswer> {
    const { statusCode: status, headers, body } = await this.open(method, path, options);
    const answer = await body.text();
    const isJson = String(headers['content-type']).startsWith('application/json');
    return {
      status,
      headers,
      text: answer,
      json: isJson && answer !== '' ? JSON.parse(answer) : {},
    };
  }

  /** The answer as soon as it begins. */
  open(method: string, path: string, options: TestCall = {}): Promise<OpenAnswer> {
    const { key, cookie, json, headers, signal } = options;
    const body = json === undefined ? options.body : JSON.stringify(json);
    const isWhole = body !== undefined && !(body instanceof Readable);
    const common = {
      method,
      path,
      agent: this.#agent,
      headers: {
        ...(key !== undefined && { authorization: `Bearer ${key}` }),
        ...(cookie !== undefined && { cookie }),
        ...(json !== undefined && { 'content-type': 'application/json' }),
        ...(isWhole && { 'content-length': String(Buffer.byteLength(body)) }),
        ...headers,
      },
      ...(signal !== undefined && { signal }),
    };
    const { promise, resolve, reject } = Promise.withResolvers<OpenAnswer>();
    const begun = (response: IncomingMessage) => {
      const { statusCode = 0 } = response;
      const consumers = { text: () => text(response), arrayBuffer: () => arrayBuffer(response) };
      resolve({ statusCode, headers: response.headers, body: Object.assign(response, consumers) });
    };
    const target = this.#target;
    const sent =
      typeof target === 'string'
        ? httpRequest({ ...common, socketPath: target }, begun)
        : request({ ...common, host: '127.0.0.1', port: target.port }, begun);
    sent.on('error', reject);
    if (body instanceof Readable) {
      body.on('error', () => {});
      // A sender that breaks off is cut off, too.
      body.once('close', () => {
        if (!body.readableEnded) sent.destroy();
      });
      // And so is one to whom nobody listens any more.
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
