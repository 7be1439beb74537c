/** An HTTP client for OCI and Docker image registries. */
import { createHash } from 'node:crypto';
import { type ImageReference, isLoopbackRegistry } from '../../domain/runtimes/image-reference.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { parseChallenge } from './model/challenge.ts';
import { busyRegistry, noSuchImage, unreachableRegistry } from './model/registry-errors.ts';

/** A request is aborted if the registry sends nothing for this long. */
const idleTimeoutMs = 60_000;
const redirectsMax = 5;
const manifestTypes = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ');

interface RegistryRequest {
  readonly method: string;
  readonly accept: string;
  readonly range?: string;
}

interface RegistryResponse {
  /** The URL that responded, after any redirects. */
  readonly url: URL;
  readonly status: number;
  readonly headers: Headers;
  body(): AsyncGenerator<Uint8Array>;
  /** Discards the body and closes the connection. */
  drop(): void;
}

/** Credentials for one repository. Clients that share this object also share their token. */
export interface RegistrySession {
  /** The Base64 `user:password`. Undefined: access is anonymous. */
  readonly login: string | undefined;
  /** See `MachineLogin`. */
  readonly credentialHelper?: string | undefined;
  /** Set if the machine's owner has allowed this registry without TLS. */
  readonly isPlainHttp?: boolean;
  /** The Authorization header for each origin that has demanded one. */
  authorizations?: Map<string, string | null>;
}

/**
 * A client for one repository, using the OCI distribution API
 * (https://github.com/opencontainers/distribution-spec). Like Docker, it uses
 * plain HTTP for loopback registries.
 */
export class Repository {
  readonly #reference: ImageReference;
  readonly #clock: Clock;
  readonly #stop: AbortSignal | undefined;
  readonly #session: RegistrySession;

  /**
   * @param stop Cancels all requests, including responses that arrive slowly enough to avoid the
   *   idle timeout.
   */
  constructor(
    reference: ImageReference,
    clock: Clock,
    session: RegistrySession,
    stop?: AbortSignal,
  ) {
    this.#session = session;
    this.#reference = reference;
    this.#clock = clock;
    this.#stop = stop;
  }

  /**
   * Resolves the reference to its current digest. Also rejects if a pinned digest does not exist.
   */
  async digest(): Promise<string> {
    const { digest, tag } = this.#reference;
    const path = `manifests/${digest ?? tag}`;
    const response = await this.#get(path, { method: 'HEAD', accept: manifestTypes });
    response.drop();
    if (digest !== null) return digest;
    const advertised = response.headers.get('docker-content-digest') ?? '';
    if (/^sha256:[0-9a-f]{64}$/.test(advertised)) return advertised;
    return digestOf(await this.#document(`manifests/${tag}`, manifestTypes));
  }

  /** Fetches and verifies a manifest or an index. */
  async manifest(digest: string): Promise<string> {
    return verified(await this.#document(`manifests/${digest}`, manifestTypes), digest);
  }

  /** Fetches and verifies a small blob, such as the config. */
  async document(digest: string): Promise<string> {
    return verified(await this.#document(`blobs/${digest}`, '*/*'), digest);
  }

  /** Streams a layer from an offset. The caller must verify its digest. */
  async blob(digest: string, offsetBytes: number): Promise<AsyncIterable<Uint8Array>> {
    const range = offsetBytes > 0 && { range: `bytes=${offsetBytes}-` };
    const response = await this.#get(`blobs/${digest}`, { method: 'GET', accept: '*/*', ...range });
    // Support for ranges is optional.
    return skipBytes(response.body(), response.status === 206 ? 0 : offsetBytes);
  }

  async #document(path: string, accept: string): Promise<Buffer> {
    return await readBody(await this.#get(path, { method: 'GET', accept }));
  }

  async #get(path: string, options: RegistryRequest): Promise<RegistryResponse> {
    const { registry, repository } = this.#reference;
    const scheme =
      this.#session.isPlainHttp || isLoopbackRegistry(this.#reference) ? 'http' : 'https';
    const url = new URL(`${scheme}://${registry}/v2/${repository}/${path}`);
    // A copy, so that concurrent requests do not discard each other's new tokens.
    const authorizations = new Map(this.#session.authorizations);
    const hadToken = authorizations.size > 0;
    let response = await this.#send(url, options, authorizations);
    // For an expired token, ECR Public returns 400, and NGC names a realm that refuses anonymous clients.
    if (hadToken && [400, 401, 403].includes(response.status)) {
      response.drop();
      authorizations.clear();
      response = await this.#send(url, options, authorizations);
    }
    // The registry and the target of its redirect can each demand a token.
    for (let count = 0; count < 2 && response.status === 401; count++) {
      if (authorizations.has(response.url.origin)) break;
      response.drop();
      const challenge = response.headers.get('www-authenticate') ?? '';
      // A registry may redirect to another one, which issues its own token but never gets the login.
      const { origin } = response.url;
      const login = origin === url.origin ? this.#session.login : undefined;
      const authorization = await this.#authorize(challenge, response.url, url.origin, login);
      (this.#session.authorizations ??= new Map()).set(origin, authorization);
      response = await this.#send(url, options, authorizations.set(origin, authorization));
    }
    if (response.status === 200 || (response.status === 206 && options.range)) return response;
    response.drop();
    throw this.#errorForStatus(response.status);
  }

  /** Sends a request and follows redirects. Credentials are not forwarded to other hosts. */
  async #send(
    from: URL,
    { method, ...fields }: RegistryRequest,
    authorizations: ReadonlyMap<string, string | null>,
  ): Promise<RegistryResponse> {
    let url = from;
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const authorization = authorizations.get(url.origin);
      const headers = { ...fields, ...(authorization && { authorization }) };
      const response = await this.#request(url, { method, headers });
      const next = response.headers.get('location');
      if (response.status < 300 || response.status > 399 || next === null) return response;
      response.drop();
      url = new URL(next, url);
      const isLoopback =
        url.protocol === from.protocol &&
        [from, url].every(({ host }) => isLoopbackRegistry({ registry: host }));
      if (url.protocol !== 'https:' && url.origin !== from.origin && !isLoopback) break;
    }
    throw new MusterError(
      'UNAVAILABLE',
      `the registry ${from.host} sent too many or insecure redirects`,
    );
  }

  /**
   * Obtains an Authorization header, anonymously unless the user has signed in to the registry. The
   * registry chooses the token URL and then receives the token, so the URL must use HTTPS or the
   * registry's own origin. Otherwise a malicious registry could read local files or internal HTTP
   * services.
   * @param namedOrigin The origin in the image's name, which may have redirected to `requestUrl`.
   */
  async #authorize(
    challenge: string,
    requestUrl: URL,
    namedOrigin: string,
    login: string | undefined,
  ): Promise<string | null> {
    const basic = login === undefined ? null : `Basic ${login}`;
    const advertised = parseChallenge(challenge);
    if (!advertised) return basic;
    const { realm = '', ...rest } = advertised;
    const url = URL.canParse(realm) ? new URL(realm) : null;
    if (
      url?.protocol !== 'https:' &&
      url?.origin !== requestUrl.origin &&
      url?.origin !== namedOrigin
    ) {
      throw new MusterError(
        'UNAVAILABLE',
        `the registry ${requestUrl.host} sent an invalid token URL`,
        {
          details: `'${realm.slice(0, 100)}' is not an HTTPS URL`,
        },
      );
    }
    for (const [key, value] of Object.entries(rest)) url.searchParams.set(key, value);
    const headers = basic === null ? {} : { authorization: basic };
    const response = await this.#request(url, { method: 'GET', headers });
    if (response.status !== 200) throw this.#errorForStatus(response.status);
    // The response is untrusted, so its fields are typed as unknown.
    const { token, access_token: other } = JSON.parse(
      (await readBody(response)).toString(),
    ) as Record<string, unknown>;
    return `Bearer ${String(token ?? other)}`;
  }

  async #request(url: URL, init: RequestInit): Promise<RegistryResponse> {
    const idle = new AbortController();
    const wait = () => this.#clock.after(idleTimeoutMs, () => idle.abort());
    const cancel = wait();
    try {
      const signal = AbortSignal.any([idle.signal, ...(this.#stop ? [this.#stop] : [])]);
      // Disable Bun's own idle timeout, which a transfer cap could trigger by pausing the body.
      const options = { ...init, redirect: 'manual', signal, timeout: false } as const;
      const response = await fetch(url, options);
      const { status, headers, body } = response;
      return {
        url,
        status,
        headers,
        body: () => withIdleTimeout(url, body, wait, this.#stop),
        drop: () => idle.abort(),
      };
    } catch (error) {
      throw unreachable(url, error);
    } finally {
      cancel();
    }
  }

  #errorForStatus(status: number): MusterError {
    const details = `the registry responded with HTTP ${status}`;
    return status === 429 || status >= 500
      ? busyRegistry(this.#reference, details, status === 429)
      : noSuchImage(
          this.#reference,
          details,
          status === 401 || status === 403,
          this.#session.credentialHelper,
        );
  }
}

/** Reads a whole response body. Throws if it exceeds the size limit for image documents. */
async function readBody(response: RegistryResponse): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of response.body()) {
    chunks.push(chunk);
    length += chunk.length;
    if (length > driverLimits.imageDocumentBytesMax)
      throw new Error('the registry response is too large');
  }
  return Buffer.concat(chunks);
}

/**
 * Streams a body with an idle timeout. There is no total timeout, because a large layer can take
 * hours.
 */
async function* withIdleTimeout(
  url: URL,
  body: ReadableStream<Uint8Array> | null,
  wait: () => () => void,
  stop?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let cancel = wait();
  try {
    for await (const chunk of body ?? []) {
      cancel();
      stop?.throwIfAborted();
      yield chunk;
      cancel = wait();
    }
  } catch (error) {
    throw unreachable(url, error);
  } finally {
    cancel();
  }
}

async function* skipBytes(
  chunks: AsyncIterable<Uint8Array>,
  count: number,
): AsyncGenerator<Uint8Array> {
  let remaining = count;
  for await (const chunk of chunks) {
    if (chunk.length > remaining) yield chunk.subarray(remaining);
    remaining = Math.max(0, remaining - chunk.length);
  }
}

function unreachable(url: URL, error: unknown): MusterError {
  const { code, message, details = message } = toMusterError(error);
  // Unclassified errors, such as certificate errors, keep their original text.
  return unreachableRegistry(url.host, code === 'INTERNAL' ? details : message, error);
}

function digestOf(content: Uint8Array): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`;
}

function verified(content: Buffer, digest: string): string {
  if (digestOf(content) === digest) return content.toString();
  throw new Error(`the registry response does not match ${digest}`);
}
