/**
 * HTTPS clients for a controller: bulk transfers for member nodes, and the join protocol for new
 * nodes.
 */

import { createHash } from 'node:crypto';
import { lookup } from 'node:dns';
import { open } from 'node:fs/promises';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { type Agent, request } from 'node:https';
import type { LookupFunction } from 'node:net';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { urlToHttpOptions } from 'node:url';
import { checkNodeIdentity, readPeerCertificate } from '../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { imageHeaders } from '../../domain/runtimes/image-reference.ts';
import { type BlobSource, BlobSourceResponse } from '../../domain/tasks/blob-source.ts';
import { type ErrorCode, errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import { createAgent } from '../../lib/net/dial-tls.ts';
import { HttpLimitError, sendRequest } from '../../lib/net/http-request.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Channel, ProxyChoice } from '../../lib/ports/network.ts';
import { Type } from '../../lib/schema.ts';
import { tlsError } from '../../lib/tls-errors.ts';
import type { TransferCap } from '../../lib/transfer-cap.ts';
import { matches } from '../../lib/validate.ts';
import type {
  ControllerClient,
  ControllerTarget,
  JoinClient,
  JoinSteps,
  OwnController,
  SentImage,
} from './ports.ts';

interface ControllerFilesOptions {
  readonly clock: Clock;
  readonly log?: Log;
  readonly credentials: () => TlsCredentials;
  /** Returns the controller that this node has an open control link to, or null. */
  readonly target: () => ControllerTarget | null;
  /** The cache of input files, shared by all tasks on this node. */
  readonly cache: {
    stat(sha256: string): Promise<number | undefined>;
    put(sha256: string, content: Readable, sizeBytes: number): Promise<unknown>;
    pathOf(sha256: string): string;
  };
  /** Puts a blob in the cache without a copy, if this node stores it as a controller. */
  readonly linkOwnBlob?: (sha256: string) => Promise<boolean>;
  /** Exchanges blobs with other nodes. Default: every blob comes from the controller. */
  readonly peers?: {
    expect(sha256: string, download: Promise<unknown>): void;
    open(source: BlobSource): Promise<Readable>;
  };
  /** Returns the controller that runs in this process, if there is one. */
  readonly ownController?: () => OwnController | undefined;
  /** Limits the rate of inputs, outputs and images. Default: no limit. */
  readonly cap?: TransferCap | undefined;
  /** The id of this node. Transfers with a controller on the same node are not capped. */
  readonly nodeId?: string;
  /** Default: false. */
  readonly hasSeveralControllers?: () => boolean;
  /** How long to wait for a stalled controller. Default: 30 s. */
  readonly responseTimeoutMs?: number;
}

const defaultResponseTimeoutMs = 30_000;
/** With several controllers, a download is retried for this long, which covers a failover. */
const failoverMsMax = 30_000;
const retryMs = 2000;
/** A smaller blob arrives from the controller in less time than a ticket and a handshake take. */
const peerDownloadBytesMin = 1 << 20;
/** A file up to this size stays in memory between hashing and sending, so that it is read once. */
const bufferedUploadBytesMax = 4 << 20;
/** Sending a file of this size costs no more than checking whether the controller has it. */
const uncheckedUploadBytesMax = 64 << 10;

/**
 * Transfers bulk data to and from the controller over HTTPS, authenticated by this node's
 * certificate.
 */
export class HttpsControllerFiles implements ControllerClient {
  readonly #options: ControllerFilesOptions;
  /** The requests in progress, with the node id of their controller. */
  readonly #calls = new Map<ClientRequest, string>();
  /** The downloads in progress. Tasks that need the same blob share one. */
  readonly #fetches = new Map<string, Promise<string>>();
  readonly #changed = new Notifier();
  #isStopped = false;
  #cachedAgent: { readonly key: string; readonly agent: Agent } | null = null;

  constructor(options: ControllerFilesOptions) {
    this.#options = options;
  }

  get #responseTimeoutMs(): number {
    return this.#options.responseTimeoutMs ?? defaultResponseTimeoutMs;
  }

  /** A leader that has lost power closes no connections, so its transfers would hang. */
  onConnected(): void {
    const leaderId = this.#options.target()?.nodeId;
    for (const [call, nodeId] of this.#calls)
      if (nodeId !== leaderId)
        call.destroy(new MusterError('UNAVAILABLE', 'the controller is no longer the leader'));
    this.#changed.notify();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#changed.notify();
    this.#cachedAgent?.agent.destroy();
    this.#cachedAgent = null;
  }

  fetchBlob(sha256: string, sizeBytes: number): Promise<string> {
    // The size is part of the key, so that a task with a wrong size cannot fail the others.
    const key = `${sha256} ${sizeBytes}`;
    const fetch =
      this.#fetches.get(key) ??
      this.#fetchUnlessCached(sha256, sizeBytes).finally(() => this.#fetches.delete(key));
    this.#fetches.set(key, fetch);
    return fetch;
  }

  async #fetchUnlessCached(sha256: string, sizeBytes: number): Promise<string> {
    const { cache, linkOwnBlob, peers } = this.#options;
    if ((await cache.stat(sha256)) === undefined && !(await linkOwnBlob?.(sha256))) {
      const download = this.#download(sha256, sizeBytes);
      peers?.expect(sha256, download);
      await download;
    }
    return cache.pathOf(sha256);
  }

  async #download(sha256: string, sizeBytes: number): Promise<void> {
    const { cache, log, hasSeveralControllers } = this.#options;
    try {
      if (await this.#downloadFromPeer(sha256, sizeBytes)) return;
    } catch (error) {
      const { message: problem, details } = toMusterError(error);
      log?.info('no other node sent the input; using the controller', { problem, details });
    }
    const download = async () => {
      const body = await this.#call('GET', `/api/v1/blobs/${sha256}`);
      await cache.put(sha256, this.#capped(body), sizeBytes);
    };
    await this.#acrossFailover(download, hasSeveralControllers?.() ? failoverMsMax : 0);
  }

  /** Resolves with false if the controller names no other node. The cache verifies the content. */
  async #downloadFromPeer(sha256: string, sizeBytes: number): Promise<boolean> {
    const { cache, peers } = this.#options;
    if (peers === undefined || sizeBytes < peerDownloadBytesMin) return false;
    const path = `/internal/blobs/${sha256}/source`;
    const found = await this.#json('POST', path, undefined, { 'content-length': '0' });
    if (!matches(BlobSourceResponse, found) || found.source === null) return false;
    const body = await peers.open(found.source);
    await cache.put(sha256, body, sizeBytes).finally(() => body.destroy());
    return true;
  }

  async openBlob(sha256: string, sizeBytes: number): Promise<Readable> {
    const file = await open(await this.fetchBlob(sha256, sizeBytes));
    return file.createReadStream({ highWaterMark: 1 << 20 });
  }

  async storeFile(
    read: () => Promise<Readable>,
    sizeBytes: number,
    taskId: string,
  ): Promise<string> {
    const { cap, nodeId, target, hasSeveralControllers, ownController } = this.#options;
    const own = target()?.nodeId === nodeId ? ownController?.() : undefined;
    if (own) {
      const content = await read();
      return await own.storeOutput(taskId, content).finally(() => content.destroy());
    }
    const headers = {
      'content-length': String(sizeBytes),
      'content-type': 'application/octet-stream',
    };
    const small = sizeBytes <= bufferedUploadBytesMax && (await buffer(await read()));
    // A hash in advance saves a capped node an upload, and lets the leader replicate while the file arrives.
    if (!small && cap === undefined && !hasSeveralControllers?.()) {
      const added = await this.#storeWhileHashing(await read(), taskId, headers);
      if (added !== undefined) return added;
    }
    const reread = small ? async () => Readable.from([small]) : read;
    const hash = createHash('sha256');
    await pipeline(await reread(), hash);
    const sha256 = hash.digest('hex');
    const upload = async () => {
      if (sizeBytes > uncheckedUploadBytesMax && (await this.#has(sha256))) return;
      const body = this.#capped(inSmallChunks(await reread()));
      try {
        await this.#drain('PUT', `/api/v1/blobs/${sha256}?task=${taskId}`, body, headers);
      } finally {
        body.destroy();
      }
    };
    // Do not wait for a failover here, because the caller retries for as long as there is no leader.
    await this.#acrossFailover(upload, 0);
    return sha256;
  }

  /**
   * Uploads a file in one pass, and resolves with its hash. Resolves with undefined if an upload by hash may
   * still succeed, as with an older controller or one that was slow to store the file.
   */
  async #storeWhileHashing(
    content: Readable,
    taskId: string,
    headers: Record<string, string>,
  ): Promise<string | undefined> {
    const hash = createHash('sha256');
    const body = inSmallChunks(content, (chunk) => hash.update(chunk));
    try {
      const added = await this.#json('POST', `/api/v1/blobs?task=${taskId}`, body, headers);
      const sha256 = hash.digest('hex');
      return matches(Type.Object({ sha256: Type.Literal(sha256) }), added) ? sha256 : undefined;
    } catch (error) {
      const { code } = toMusterError(error);
      if (code === 'STORAGE_FULL' || code === 'CONFLICT') throw error;
      return undefined;
    } finally {
      body.destroy();
    }
  }

  async openStdin(taskId: string, attempt: number): Promise<Readable> {
    return this.#capped(
      await this.#call('GET', `/internal/tasks/${taskId}/stdin?attempt=${attempt}`),
    );
  }

  openBackup(name: string): Promise<Readable> {
    return this.#call('GET', `/internal/backups/${name}`);
  }

  async openImage(taskId: string, attempt: number): Promise<SentImage> {
    const body = await this.#call('GET', `/internal/tasks/${taskId}/image?attempt=${attempt}`);
    const header = (name: keyof typeof imageHeaders) =>
      String(body.headers[imageHeaders[name]] ?? '');
    const sizeBytes = Number(header('size')) || 0;
    return { digest: header('digest'), node: header('node'), sizeBytes, body: this.#capped(body) };
  }

  async sendOutput(streamId: string, body: Readable, offsetBytes: number): Promise<void> {
    const headers = { 'content-type': 'application/octet-stream' };
    const path = `/internal/streams/${streamId}?offset_bytes=${offsetBytes}`;
    await this.#drain('POST', path, this.#capped(body), headers);
  }

  /**
   * Opens a WebSocket to the controller, in response to a `terminal_request` or
   * `connection_request`.
   */
  async openChannel(kind: 'terminals' | 'connections', id: string): Promise<Channel> {
    const target = this.#options.target();
    if (!target) throw new MusterError('UNAVAILABLE', 'this node is not connected to a controller');
    const { dialWebSocket } = await import('./websocket-channel.ts');
    const url = `wss://${bracketed(target.host)}:${target.port}/internal/${kind}/${id}`;
    const { credentials, clock } = this.#options;
    return await dialWebSocket(url, target.nodeId, credentials(), clock, target.proxy);
  }

  openVolumeInput(streamId: string): Promise<Readable> {
    return this.#call('GET', `/internal/volume-inputs/${streamId}`);
  }

  openExecutable(platform: string): Promise<Readable> {
    return this.#call('GET', `/internal/executables/${platform}`);
  }

  /** Removes this node from the cluster permanently. */
  async leave(): Promise<void> {
    await this.#drain('POST', '/internal/leave');
  }

  /**
   * Runs a transfer, and repeats it at once if it fails after the leader has changed.
   * @param waitMsMax How long to keep retrying while the leader is unreachable.
   */
  async #acrossFailover(transfer: () => Promise<void>, waitMsMax: number): Promise<void> {
    const { clock, target } = this.#options;
    let endMs: number | undefined;
    for (;;) {
      const triedId = target()?.nodeId;
      try {
        return await transfer();
      } catch (error) {
        const { code } = toMusterError(error);
        if (this.#isStopped || (code !== 'UNAVAILABLE' && code !== 'TIMEOUT')) throw error;
        if ((target()?.nodeId ?? triedId) !== triedId) continue;
        endMs ??= clock.now() + waitMsMax;
        if (clock.now() >= endMs) throw error;
      }
      const cancel = clock.after(retryMs, () => this.#changed.notify());
      await this.#changed.next();
      cancel();
    }
  }

  /** Returns the stream at the capped rate. Destroying the result destroys the source. */
  #capped(source: Readable): Readable {
    const { cap, nodeId, target } = this.#options;
    if (cap === undefined || target()?.nodeId === nodeId) return source;
    async function* read(limit: TransferCap) {
      // A byte stream yields buffers or strings.
      for await (const chunk of source as AsyncIterable<Buffer | string>)
        yield* limit.slices(typeof chunk === 'string' ? Buffer.from(chunk) : chunk);
    }
    const chunks = read(cap);
    // The consumer receives an early error of the source when it starts to read.
    source.on('error', () => {});
    // `Readable.from` is unsuitable: it cannot be destroyed while it waits for an idle source.
    return new Readable({
      highWaterMark: 0,
      read() {
        chunks.next().then(
          (next) => this.push(next.done ? null : next.value),
          (error: unknown) => this.destroy(toMusterError(error)),
        );
      },
      destroy(error, done) {
        source.destroy();
        done(error);
      },
    });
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

  async #json(
    method: string,
    path: string,
    body?: Readable,
    headers?: Record<string, string>,
  ): Promise<unknown> {
    return dataOf(200, await textOf(await this.#call(method, path, body, headers)));
  }

  async #drain(
    method: string,
    path: string,
    body?: Readable,
    headers: Record<string, string> = {},
  ): Promise<void> {
    const response = await this.#call(method, path, body, headers);
    await response.resume().toArray();
    // If the response came early, the rest of the request body is not needed.
    body?.destroy();
  }

  async #call(
    method: string,
    path: string,
    body?: Readable,
    headers: Record<string, string> = {},
  ): Promise<IncomingMessage> {
    const target = this.#options.target();
    if (!target) throw new MusterError('UNAVAILABLE', 'this node is not connected to a controller');
    const { host, port } = target;
    try {
      const call = request({ method, host, port, path, headers, agent: this.#agent(target) });
      this.#calls.set(call, target.nodeId);
      call.once('close', () => this.#calls.delete(call));
      const responded = awaitResponse(call, this.#responseTimeoutMs);
      // Send the headers now: the controller is waiting for them, and the body may be slow to
      // start.
      call.flushHeaders();
      if (body === undefined) call.end();
      // Ignore pipeline errors: a failed upload also causes an error response or a request error.
      else pipeline(body, call).catch(() => undefined);
      const response = await responded;
      const { statusCode = 0 } = response;
      if (statusCode < 300) return response;
      dataOf(statusCode, await textOf(response));
      throw new MusterError('INTERNAL', 'unexpected response from the controller');
    } catch (error) {
      body?.destroy();
      throw networkError(error);
    }
  }

  /**
   * Returns the connection pool, which is replaced when the controller or this node's certificate
   * changes. The old pool's connections close when they become idle.
   */
  #agent(target: ControllerTarget): Agent {
    const { keyPem, certificatePem, caPem } = this.#options.credentials();
    const key = `${target.nodeId} ${target.proxy?.url} ${certificatePem}${caPem}`;
    if (this.#cachedAgent?.key === key) return this.#cachedAgent.agent;
    const agent = createAgent(
      {
        keepAlive: true,
        timeout: this.#responseTimeoutMs,
        key: keyPem,
        cert: certificatePem,
        ca: caPem,
        rejectUnauthorized: true,
        checkServerIdentity: checkNodeIdentity(target.nodeId),
      },
      target.proxy,
    );
    this.#cachedAgent = { key, agent };
    return agent;
  }
}

/**
 * Waits for the response. Followed output and slow standard input can be idle for hours, so the
 * timeout applies only if the controller does not accept the connection, stops reading pending
 * data, or does not respond to a complete request.
 */
function awaitResponse(call: ClientRequest, responseTimeoutMs: number): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  call.on('error', reject);
  call.setTimeout(responseTimeoutMs);
  call.on('timeout', () => {
    if (!call.writableEnded && call.writableLength === 0 && !call.socket?.connecting) return;
    call.destroy(new MusterError('TIMEOUT', 'the controller did not respond in time'));
  });
  call.once('response', (response) => {
    call.setTimeout(0);
    resolve(response);
  });
  return promise;
}

/** Bun's HTTP client sends chunks larger than 64 KiB one at a time, which is five times slower. */
function inSmallChunks(source: Readable, onChunk?: (chunk: Buffer) => void): Readable {
  const chunkBytes = 64 << 10;
  async function* slices() {
    // A stream without an encoding yields buffers.
    for await (const chunk of source as AsyncIterable<Buffer>) {
      onChunk?.(chunk);
      for (let at = 0; at < chunk.length; at += chunkBytes)
        yield chunk.subarray(at, at + chunkBytes);
    }
  }
  // The consumer receives an early error of the source when it starts to read.
  source.on('error', () => {});
  return Readable.from(slices(), { objectMode: false }).once('close', () => source.destroy());
}

function bracketed(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}

/**
 * Timeout for a join request. It covers a 60 s long poll plus time for a slow controller to issue
 * the node's certificate. The controller sends that certificate only once, so the response must not
 * be missed.
 */
const responseTimeoutMs = 75_000;
const bodyLengthMax = 256 << 10;

/** A client for one controller's join endpoints, used by a node that is not a member yet. */
export class HttpsJoinClient implements JoinClient {
  readonly address: string;
  readonly #firstRequestTimeoutMs: number;
  readonly #proxy: ProxyChoice | undefined;

  /**
   * @param address `host:port`.
   * @param reachMs Timeout for the first request, which fetches the CA certificate.
   */
  constructor(address: string, reachMs = 10_000, proxy?: ProxyChoice) {
    this.#proxy = proxy;
    this.address = address;
    this.#firstRequestTimeoutMs = reachMs;
  }

  async fetchCa(): Promise<string> {
    const response = await this.#call(
      'GET',
      '/ca.pem',
      undefined,
      null,
      this.#firstRequestTimeoutMs,
    );
    if (response.statusCode === 200) return response.text;
    throw new MusterError('UNAVAILABLE', 'the server at this address is not Muster', {
      details: `${this.address} returned HTTP ${response.statusCode} for /ca.pem`,
      suggestion: 'check the address and the port',
    });
  }

  async send<Step extends keyof JoinSteps>(
    step: Step,
    body: JoinSteps[Step],
    caPem: string | null,
  ): Promise<unknown> {
    const response = await this.#call('POST', paths[step](body), body, caPem, responseTimeoutMs);
    return dataOf(response.statusCode, response.text);
  }

  async #call(
    method: 'GET' | 'POST',
    path: string,
    body: unknown,
    caPem: string | null,
    timeoutMs: number,
  ): Promise<{ statusCode: number; text: string }> {
    try {
      const response = await sendRequest({
        ...urlToHttpOptions(new URL(`https://${this.address}${path}`)),
        protocol: 'https:',
        method,
        agent: createAgent({ ...trustOf(caPem), lookup: lookUpIpv4First }, this.#proxy),
        ...(body !== undefined && {
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify(body),
        }),
        timeoutMs,
        responseBytesMax: bodyLengthMax,
      });
      return { statusCode: response.status, text: String(response.body) };
    } catch (error) {
      const limit = error instanceof HttpLimitError && error.code;
      if (limit === 'PAYLOAD_TOO_LARGE') throw responseTooLarge();
      if (limit === 'TIMEOUT')
        throw new MusterError(
          'TIMEOUT',
          `the controller did not respond within ${timeoutMs / 1000} s`,
          {
            details: this.address,
            suggestion: 'try again, and check whether the controller is overloaded',
          },
        );
      throw networkError(error);
    }
  }
}

/** Nodes advertise IPv4 addresses by default, so a join request from an IPv6 address looks like NAT. */
const lookUpIpv4First: LookupFunction = (name, options, done) =>
  lookup(name, { ...options, order: 'ipv4first' }, done);

async function textOf(response: IncomingMessage): Promise<string> {
  let text = '';
  // With an encoding set, the stream yields strings.
  for await (const chunk of response.setEncoding('utf8') as AsyncIterable<string>) {
    text += chunk;
    if (text.length > bodyLengthMax) throw responseTooLarge();
  }
  return text;
}

function responseTooLarge(): MusterError {
  return new MusterError('UNAVAILABLE', 'the server at this address is not Muster', {
    details: 'the response is too large',
    suggestion: 'check the address and the port',
  });
}

/**
 * Returns the TLS options for verifying the controller. Any node certificate from the CA is
 * accepted, whatever the address. If `caPem` is null, the server is not verified at all.
 */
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

/** Returns the data from a controller's response envelope, or throws the error that it contains. */
function dataOf(statusCode: number, text: string): unknown {
  const response = parse(text);
  if (statusCode < 300 && 'data' in response) return response['data'];
  const { error_code: code, message, details, suggestion } = response;
  if (typeof code === 'string' && Object.hasOwn(errorMeanings, code)) {
    // Every own key of `errorMeanings` is an error code.
    throw new MusterError(code as ErrorCode, String(message), {
      ...(typeof details === 'string' ? { details } : {}),
      ...(typeof suggestion === 'string' ? { suggestion } : {}),
    });
  }
  const fallback = statusCode === 404 ? 'NOT_FOUND' : 'UNAVAILABLE';
  throw new MusterError(fallback, `the controller returned HTTP ${statusCode}`, {
    suggestion: 'check that the address belongs to a Muster node',
  });
}

/** Converts a network error to a MusterError, with UNAVAILABLE as the fallback code. */
function networkError(error: unknown): MusterError {
  if (error instanceof MusterError) return error;
  const converted = tlsError(error) ?? toMusterError(error);
  if (converted.code !== 'INTERNAL') return converted;
  return new MusterError('UNAVAILABLE', 'the controller could not be reached', {
    details: converted.details,
    cause: error,
  });
}

function parse(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    // The value is an object, and the caller validates each field.
    if (typeof value === 'object' && value !== null) return value as Record<string, unknown>;
  } catch {
    // The body is not an envelope, so the caller falls back to the status code.
  }
  return {};
}
