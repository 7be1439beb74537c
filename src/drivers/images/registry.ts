import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import {
  type ImageReference,
  isOnThisMachine,
  parseChallenge,
  parseImageName,
  registryName,
} from './model/reference.ts';
import { busyRegistry, noSuchImage, unreachableRegistry } from './model/registry-errors.ts';

/** A registry that says nothing for so long is not there. */
const silentMs = 60_000;
const redirectsMax = 5;
const manifestTypes = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ');

interface Answer {
  readonly status: number;
  readonly headers: Headers;
  body(): AsyncGenerator<Uint8Array>;
  /** Nobody wants to read it. */
  drop(): void;
}

/**
 * One repository of a registry, asked by the HTTP API of OCI and Docker
 * (https://github.com/opencontainers/distribution-spec), with what `docker login` of this user has
 * written, if anything. On loopback without TLS, as by Docker.
 */
export class Repository {
  readonly #reference: ImageReference;
  readonly #clock: Clock;
  readonly #stop: AbortSignal | undefined;
  #authorization: string | null = null;

  /** @param stop aborted when nobody waits for what it sends any more, however slowly that comes */
  constructor(reference: ImageReference, clock: Clock, stop?: AbortSignal) {
    this.#reference = reference;
    this.#clock = clock;
    this.#stop = stop;
  }

  get name(): string {
    const { registry, repository } = this.#reference;
    return `${registry}/${repository}`;
  }

  /** The same, for somebody else who waits. */
  until(stop: AbortSignal): Repository {
    const other = new Repository(this.#reference, this.#clock, stop);
    other.#authorization = this.#authorization;
    return other;
  }

  /** The digest that its name has today. Rejects also when the name has one that is not there. */
  async digest(): Promise<string> {
    const { digest, tag } = this.#reference;
    const path = `manifests/${digest ?? tag}`;
    const answer = await this.#ask(path, { method: 'HEAD', accept: manifestTypes });
    answer.drop();
    if (digest !== null) return digest;
    const told = answer.headers.get('docker-content-digest') ?? '';
    if (/^sha256:[0-9a-f]{64}$/.test(told)) return told;
    return digestOf(await this.#document(`manifests/${tag}`, manifestTypes));
  }

  /** The text of a manifest or an index. */
  async manifest(digest: string): Promise<string> {
    return checked(await this.#document(`manifests/${digest}`, manifestTypes), digest);
  }

  /** A short part: the configuration. */
  async document(digest: string): Promise<string> {
    return checked(await this.#document(`blobs/${digest}`, '*/*'), digest);
  }

  /** A layer; whoever reads it checks its digest. */
  async blob(digest: string): Promise<AsyncIterable<Uint8Array>> {
    return (await this.#ask(`blobs/${digest}`, { method: 'GET', accept: '*/*' })).body();
  }

  async #document(path: string, accept: string): Promise<Buffer> {
    return await whole(await this.#ask(path, { method: 'GET', accept }));
  }

  async #ask(path: string, how: { method: string; accept: string }): Promise<Answer> {
    const { registry, repository } = this.#reference;
    const scheme = isOnThisMachine(this.#reference) ? 'http' : 'https';
    const url = new URL(`${scheme}://${registry}/v2/${repository}/${path}`);
    let answer = await this.#send(url, how);
    if (answer.status === 401) {
      answer.drop();
      const challenge = answer.headers.get('www-authenticate') ?? '';
      this.#authorization = await this.#authorize(challenge, url);
      answer = await this.#send(url, how);
    }
    if (answer.status === 200) return answer;
    answer.drop();
    throw this.#refusal(answer.status);
  }

  /** Where a registry sends on to is often another host, which is not told who asks. */
  async #send(from: URL, { method, accept }: { method: string; accept: string }): Promise<Answer> {
    let url = from;
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const isOwn = url.host === from.host;
      const headers = {
        accept,
        ...(isOwn && this.#authorization !== null && { authorization: this.#authorization }),
      };
      const answer = await this.#request(url, { method, headers });
      const next = answer.headers.get('location');
      if (answer.status < 300 || answer.status > 399 || next === null) return answer;
      answer.drop();
      url = new URL(next, url);
      const isAlsoHere = url.protocol === from.protocol && isOnThisMachine({ registry: url.host });
      if (url.protocol !== 'https:' && !isAlsoHere) break;
    }
    throw new MusterError('UNAVAILABLE', `the registry ${from.host} sends on and on`);
  }

  /**
   * Anonymous, unless this user has logged in there. The registry is told the token, and says itself where it
   * is: of this machine's files and of what answers without TLS it would learn what is not for it.
   */
  async #authorize(challenge: string, asked: URL): Promise<string | null> {
    const login = await loginOf(this.#reference);
    const basic = login === undefined ? null : `Basic ${login}`;
    const told = parseChallenge(challenge);
    if (!told) return basic;
    const { realm = '', ...rest } = told;
    const url = URL.canParse(realm) ? new URL(realm) : null;
    if (url?.protocol !== 'https:' && url?.origin !== asked.origin) {
      throw new MusterError(
        'UNAVAILABLE',
        `the registry ${asked.host} wants a token from nowhere`,
        {
          details: `'${realm.slice(0, 100)}' is no address with https`,
        },
      );
    }
    for (const [key, value] of Object.entries(rest)) url.searchParams.set(key, value);
    const headers = basic === null ? {} : { authorization: basic };
    const answer = await this.#request(url, { method: 'GET', headers });
    if (answer.status !== 200) throw this.#refusal(answer.status);
    // A foreign answer: what is missing is found missing.
    const { token, access_token: other } = JSON.parse((await whole(answer)).toString()) as Record<
      string,
      unknown
    >;
    return `Bearer ${String(token ?? other)}`;
  }

  async #request(url: URL, init: RequestInit): Promise<Answer> {
    const silence = new AbortController();
    const wait = () => this.#clock.after(silentMs, () => silence.abort());
    const cancel = wait();
    try {
      const signal = AbortSignal.any([silence.signal, ...(this.#stop ? [this.#stop] : [])]);
      const answer = await fetch(url, { ...init, redirect: 'manual', signal });
      const { status, headers, body } = answer;
      return {
        status,
        headers,
        body: () => lively(body, wait, this.#stop),
        drop: () => silence.abort(),
      };
    } catch (error) {
      throw unreachable(url, error);
    } finally {
      cancel();
    }
  }

  #refusal(status: number): MusterError {
    const details = `the registry answered with ${status}`;
    return status === 429 || status >= 500
      ? busyRegistry(this.#reference, details, status === 429)
      : noSuchImage(this.#reference, details);
  }
}

/** Whoever waits for an answer deploys something, and can do without. */
const digestMs = 5000;

/** `nginx:1` → `nginx@sha256:…`, as it is now; null: there is no image, or nobody says it soon. */
export async function nameByDigest(name: string | undefined, clock: Clock): Promise<string | null> {
  const reference = parseImageName(name ?? '');
  if (name === undefined || reference === undefined) return null;
  if (reference.digest !== null) return name;
  // A registry that never ends its answer would keep a connection of those that this process may have.
  const late = new AbortController();
  const cancel = clock.after(digestMs, () => late.abort());
  const digest = await new Repository(reference, clock, late.signal).digest().catch(() => null);
  cancel();
  // Behind the last slash: before it, a colon stands before a port.
  return digest && `${name.replace(/:[^:/]+$/, '')}@${digest}`;
}

async function whole(answer: Answer): Promise<Buffer> {
  const pieces: Uint8Array[] = [];
  let length = 0;
  for await (const piece of answer.body()) {
    pieces.push(piece);
    length += piece.length;
    if (length > limits.imageDocumentBytesMax)
      throw new Error('what the registry says is too long');
  }
  return Buffer.concat(pieces);
}

/** Ends when nothing comes for long: a large layer may take hours. */
async function* lively(
  body: ReadableStream<Uint8Array> | null,
  wait: () => () => void,
  stop?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let cancel = wait();
  try {
    for await (const piece of body ?? []) {
      cancel();
      stop?.throwIfAborted();
      yield piece;
      cancel = wait();
    }
  } finally {
    cancel();
  }
}

function unreachable(url: URL, error: unknown): MusterError {
  const { code, message, details = message } = toMusterError(error);
  // What has no words of ours has its own, such as that of a certificate.
  return unreachableRegistry(url.host, code === 'INTERNAL' ? details : message, error);
}

/** What `docker login` has kept for this registry: user and password in Base64. */
async function loginOf(reference: ImageReference): Promise<string | undefined> {
  const path = join(homedir(), '.docker', 'config.json');
  try {
    // Written by Docker; what is missing is found missing.
    const { auths = {} } = JSON.parse(await readFile(path, 'utf8')) as {
      auths?: Record<string, { auth?: string }>;
    };
    const name = registryName(reference);
    return auths[name === 'docker.io' ? 'https://index.docker.io/v1/' : name]?.auth;
  } catch {
    return undefined;
  }
}

function digestOf(content: Uint8Array): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`;
}

function checked(content: Buffer, digest: string): string {
  if (digestOf(content) === digest) return content.toString();
  throw new Error(`what the registry sent is not ${digest}`);
}
