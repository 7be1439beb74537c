import { createHash } from 'node:crypto';
import { open } from 'node:fs/promises';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { checkNodeIdentity, readPeerCertificate } from '../../cluster/pki/model/certificates.ts';
import { imageHeaders } from '../../drivers/images/model/reference.ts';
import type { SentImage } from '../../drivers/ports.ts';
import { type ErrorCode, errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Channel } from '../../lib/ports/network.ts';
import { tlsError } from '../../lib/tls-errors.ts';
import type { Blobs } from '../../tasks/ports/blobs.ts';
import type {
  ControllerClient,
  ControllerTarget,
  JoinClient,
  JoinSteps,
} from '../../tasks/ports/controller-client.ts';

interface ControllerFilesOptions {
  readonly clock: Clock;
  readonly credentials: () => TlsCredentials;
  /** The controller whose link is open; null: none. */
  readonly target: () => ControllerTarget | null;
  /** Inputs fetched before; shared by the tasks of this node. */
  readonly cache: Blobs & { pathOf(sha256: string): string };
  /** How long a controller may stand still; default: 30 s. */
  readonly answerMs?: number;
}

/** How long a controller may stand still. */
const answerMsDefault = 30_000;

/** Bulk data by HTTPS, with this node's certificate. */
export class HttpsControllerFiles implements ControllerClient {
  readonly #options: ControllerFilesOptions;
  #known: { readonly key: string; readonly agent: Agent } | null = null;

  constructor(options: ControllerFilesOptions) {
    this.#options = options;
  }

  get #answerMs(): number {
    return this.#options.answerMs ?? answerMsDefault;
  }

  async stop(): Promise<void> {
    this.#known?.agent.destroy();
    this.#known = null;
  }

  async fetchBlob(sha256: string, sizeBytes: number): Promise<string> {
    const { cache } = this.#options;
    if ((await cache.stat(sha256)) === undefined) {
      const body = await this.#call('GET', `/api/v1/blobs/${sha256}`);
      await cache.put(sha256, body, sizeBytes);
    }
    return cache.pathOf(sha256);
  }

  async storeFile(path: string | Buffer, sizeBytes: number, taskId: string): Promise<string> {
    const hash = createHash('sha256');
    const read = async () => (await open(path)).createReadStream();
    await pipeline(await read(), hash);
    const sha256 = hash.digest('hex');
    const headers = {
      'content-length': String(sizeBytes),
      'content-type': 'application/octet-stream',
    };
    const isThere = await this.#has(sha256);
    if (isThere) return sha256;
    await this.#drain('PUT', `/api/v1/blobs/${sha256}?task=${taskId}`, await read(), headers);
    return sha256;
  }

  openStdin(taskId: string, attempt: number): Promise<Readable> {
    return this.#call('GET', `/internal/tasks/${taskId}/stdin?attempt=${attempt}`);
  }

  async openImage(taskId: string, attempt: number): Promise<SentImage> {
    const body = await this.#call('GET', `/internal/tasks/${taskId}/image?attempt=${attempt}`);
    const told = (name: keyof typeof imageHeaders) =>
      String(body.headers[imageHeaders[name]] ?? '');
    const sizeBytes = Number(told('size')) || 0;
    return { digest: told('digest'), node: told('node'), sizeBytes, body };
  }

  async sendOutput(streamId: string, body: Readable, offsetBytes: number): Promise<void> {
    const headers = { 'content-type': 'application/octet-stream' };
    const path = `/internal/streams/${streamId}?offset_bytes=${offsetBytes}`;
    await this.#drain('POST', path, body, headers);
  }

  /** Answers a `terminal_request`, or a `connection_request`. */
  async openChannel(kind: 'terminals' | 'connections', id: string): Promise<Channel> {
    const target = this.#options.target();
    if (!target) throw new MusterError('UNAVAILABLE', 'there is no link to a controller');
    const { dialWebSocket } = await import('../../lib/net/websocket-channel.ts');
    const url = `wss://${bracketed(target.host)}:${target.port}/internal/${kind}/${id}`;
    const { credentials, clock } = this.#options;
    return await dialWebSocket(url, target.nodeId, credentials(), clock);
  }

  /** Ends the membership of this node for good. */
  async leave(): Promise<void> {
    await this.#drain('POST', '/internal/leave');
  }

  async #has(sha256: string): Promise<boolean> {
    try {
      await this.#drain('HEAD', `/api/v1/blobs/${sha256}`);
      return true;
    } catch (error) {
      if (error instanceof MusterError && error.code === 'NOT_FOUND') return false;
      throw error;
    }
  }

  async #drain(
    method: string,
    path: string,
    body?: Readable,
    headers: Record<string, string> = {},
  ): Promise<void> {
    const answer = await this.#call(method, path, body, headers);
    await answer.resume().toArray();
    // After an early answer nobody wants the rest.
    body?.destroy();
  }

  async #call(
    method: string,
    path: string,
    body?: Readable,
    headers: Record<string, string> = {},
  ): Promise<IncomingMessage> {
    const target = this.#options.target();
    if (!target) throw new MusterError('UNAVAILABLE', 'there is no link to a controller');
    const { host, port } = target;
    try {
      const call = request({ method, host, port, path, headers, agent: this.#agent(target) });
      const answered = answerOf(call, this.#answerMs);
      // The controller waits for the call, not for the first byte of a body that may be long in coming.
      call.flushHeaders();
      if (body === undefined) call.end();
      // Its end is seen in the answer, or in that there is none.
      else pipeline(body, call).catch(() => undefined);
      const answer = await answered;
      const { statusCode = 0 } = answer;
      if (statusCode < 300) return answer;
      dataOf(statusCode, await textOf(answer));
      throw new MusterError('INTERNAL', 'the controller gave an answer that was not asked for');
    } catch (error) {
      body?.destroy();
      throw networkError(error);
    }
  }

  /** New connections when the controller or the certificate is another than before; old ones end idle. */
  #agent(target: ControllerTarget): Agent {
    const { keyPem, certificatePem, caPem } = this.#options.credentials();
    const key = `${target.nodeId} ${certificatePem}${caPem}`;
    if (this.#known?.key === key) return this.#known.agent;
    const agent = new Agent({
      keepAlive: true,
      timeout: this.#answerMs,
      key: keyPem,
      cert: certificatePem,
      ca: caPem,
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(target.nodeId),
    });
    this.#known = { key, agent };
    return agent;
  }
}

/**
 * Followed output and a slow standard input may be silent for hours, in both directions; but a controller
 * that does not take what was written, or has all of it and does not answer, is given up.
 */
function answerOf(call: ClientRequest, answerMs: number): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  call.on('error', reject);
  call.setTimeout(answerMs);
  call.on('timeout', () => {
    if (!call.writableEnded && call.writableLength === 0 && !call.socket?.connecting) return;
    call.destroy(new MusterError('TIMEOUT', 'the controller did not answer in time'));
  });
  call.once('response', (answer) => {
    call.setTimeout(0);
    resolve(answer);
  });
  return promise;
}

function bracketed(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}

/** A poll is answered within 60 s; a small machine needs some for a certificate, and gives it once. */
const answerMs = 75_000;
const bodyLengthMax = 256 << 10;

/** The HTTPS door of one controller, as a machine sees it that is no member yet. */
export class HttpsJoinClient implements JoinClient {
  readonly address: string;
  readonly #reachMs: number;

  /** @param address `host:port`; @param reachMs what its first word may take */
  constructor(address: string, reachMs = 10_000) {
    this.address = address;
    this.#reachMs = reachMs;
  }

  async fetchCa(): Promise<string> {
    const answer = await this.#call('GET', '/ca.pem', undefined, null, this.#reachMs);
    if (answer.statusCode === 200) return answer.text;
    throw new MusterError('UNAVAILABLE', 'something else than Muster answers at this address', {
      details: `${this.address} answered ${answer.statusCode} for /ca.pem`,
      suggestion: 'check the address and the port',
    });
  }

  async send<Step extends keyof JoinSteps>(
    step: Step,
    body: JoinSteps[Step],
    caPem: string | null,
  ): Promise<unknown> {
    const answer = await this.#call('POST', paths[step](body), body, caPem, answerMs);
    return dataOf(answer.statusCode, answer.text);
  }

  async #call(
    method: 'GET' | 'POST',
    path: string,
    body: unknown,
    caPem: string | null,
    timeoutMs: number,
  ): Promise<{ statusCode: number; text: string }> {
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      const call = request(`https://${this.address}${path}`, {
        method,
        agent: false,
        signal,
        ...(body === undefined ? {} : { headers: { 'content-type': 'application/json' } }),
        ...trustOf(caPem),
      });
      const answer = await new Promise<IncomingMessage>((resolve, reject) => {
        call.on('response', resolve).on('error', reject);
        call.end(body === undefined ? undefined : JSON.stringify(body));
      });
      return { statusCode: answer.statusCode ?? 0, text: await textOf(answer) };
    } catch (error) {
      if (signal.aborted)
        throw new MusterError('TIMEOUT', `it did not answer within ${timeoutMs / 1000} s`, {
          details: this.address,
          suggestion: 'try again; is that machine very busy?',
        });
      throw networkError(error);
    }
  }
}

async function textOf(answer: IncomingMessage): Promise<string> {
  let text = '';
  // The encoding makes the pieces text.
  for await (const piece of answer.setEncoding('utf8') as AsyncIterable<string>) {
    text += piece;
    if (text.length <= bodyLengthMax) continue;
    throw new MusterError('UNAVAILABLE', 'something else than Muster answers at this address', {
      details: 'its answer does not end',
      suggestion: 'check the address and the port',
    });
  }
  return text;
}

/** A node's certificate is good at any address; without a CA anyone may answer. */
function trustOf(caPem: string | null) {
  if (caPem === null) return { rejectUnauthorized: false };
  return {
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: (_host: string, certificate: object) => {
      const peer = readPeerCertificate(certificate);
      return peer.ok ? undefined : new MusterError('UNAUTHENTICATED', peer.problem);
    },
  };
}

const requests = '/api/v1/join/requests';
const paths: { readonly [Step in keyof JoinSteps]: (body: JoinSteps[Step]) => string } = {
  code: () => '/api/v1/join/redeem',
  open: () => requests,
  reveal: ({ request_id: id }) => `${requests}/${id}/reveal`,
  poll: ({ request_id: id }) => `${requests}/${id}/poll`,
  renew: () => '/api/v1/join/renew',
};

/** The data of a controller's answer. Throws the error that it holds. */
function dataOf(statusCode: number, text: string): unknown {
  const answer = parse(text);
  if (statusCode < 300 && 'data' in answer) return answer['data'];
  const { error_code: code, message, details, suggestion } = answer;
  if (typeof code === 'string' && Object.hasOwn(errorMeanings, code)) {
    // An own key of the table is a code.
    throw new MusterError(code as ErrorCode, String(message), {
      ...(typeof details === 'string' ? { details } : {}),
      ...(typeof suggestion === 'string' ? { suggestion } : {}),
    });
  }
  const fallback = statusCode === 404 ? 'NOT_FOUND' : 'UNAVAILABLE';
  throw new MusterError(fallback, `the controller answered ${statusCode}`, {
    suggestion: 'is it a Muster node that listens there?',
  });
}

/** What went wrong on the way to a controller, as our error: UNAVAILABLE when nothing better is known. */
function networkError(error: unknown): MusterError {
  if (error instanceof MusterError) return error;
  const known = tlsError(error) ?? toMusterError(error);
  if (known.code !== 'INTERNAL') return known;
  return new MusterError('UNAVAILABLE', 'the controller could not be reached', {
    details: known.details,
    cause: error,
  });
}

function parse(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    // Checked to be an object; its fields are looked at one by one.
    if (typeof value === 'object' && value !== null) return value as Record<string, unknown>;
  } catch {
    // Not an envelope: the status code has to do.
  }
  return {};
}
