/** The requests to an S3 bucket, with deadlines and with errors that name the setting to check. */
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';

const responseMs = 15_000;
/** A transfer times out if it is slower than 100 kB/s. */
const bytesPerMsMin = 100;
const rangeBytes = 4 << 20;

export interface BucketOptions {
  /** `s3://BUCKET` or `s3://BUCKET/PREFIX`. */
  readonly url: string;
  readonly endpoint: string;
  readonly region: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export interface StoredObject {
  readonly sizeBytes: number;
  /** Wall-clock ms, on the server's clock. */
  readonly writtenAt: number;
}

/**
 * Reads the `files.s3` settings. Throws INVALID_CONFIG.
 * @param credentials The first line of `files.s3_credentials_file`, or null if that is unset.
 */
export function bucketOptions(config: Config, credentials: string | null): BucketOptions {
  const [, accessKeyId, secretAccessKey] = /^([^:\s]+):(\S+)$/.exec(credentials ?? '') ?? [];
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    throw new MusterError('INVALID_CONFIG', 'the S3 credentials are missing or malformed', {
      suggestion:
        'set files.s3_credentials_file to a file whose first line is ACCESS_KEY_ID:SECRET_ACCESS_KEY',
    });
  }
  const region = textOf(config, 'files.s3_region');
  const endpoint = config['files.s3_endpoint'].text ?? `https://s3.${region}.amazonaws.com`;
  return { url: textOf(config, 'files.s3'), endpoint, region, accessKeyId, secretAccessKey };
}

/** Names are relative to the URL's prefix. Every failure is UNAVAILABLE, so that workers retry. */
export class Bucket {
  readonly url: string;
  readonly #endpoint: string;
  readonly #prefix: string;
  readonly #client: Bun.S3Client;
  readonly #clock: Clock;

  constructor({ url, ...options }: BucketOptions, clock: Clock) {
    const [bucket = '', ...path] = url.slice('s3://'.length).split('/').filter(Boolean);
    this.url = url;
    this.#endpoint = options.endpoint;
    this.#prefix = path.map((part) => `${part}/`).join('');
    this.#client = new Bun.S3Client({ ...options, bucket });
    this.#clock = clock;
  }

  /** Rejects unless the bucket exists and accepts the credentials. */
  async check(): Promise<void> {
    await this.#request(this.#client.list({ prefix: this.#prefix, maxKeys: 1 }));
  }

  /** Resolves with undefined if the object does not exist, or the bucket does not. */
  async stat(name: string): Promise<StoredObject | undefined> {
    const stats = this.#client.stat(this.#prefix + name).catch(async (error: unknown) => {
      if (codeOf(error) === 'NoSuchKey') return undefined;
      // The response to a HEAD request has no body, so another request must find the reason.
      await this.check();
      throw error;
    });
    const found = await this.#request(stats);
    return found && { sizeBytes: found.size, writtenAt: found.lastModified.getTime() };
  }

  async *read(name: string, sizeBytes: number): AsyncIterable<Buffer> {
    for (let at = 0; at < sizeBytes; at += rangeBytes) {
      const end = Math.min(sizeBytes, at + rangeBytes);
      const range = this.#client.file(this.#prefix + name).slice(at, end);
      yield Buffer.from(await this.#request(range.arrayBuffer(), end - at));
    }
  }

  async upload(name: string, path: string): Promise<void> {
    const file = Bun.file(path);
    await this.#request(this.#client.write(this.#prefix + name, file), file.size);
  }

  async writeEmpty(name: string): Promise<void> {
    await this.#request(this.#client.write(this.#prefix + name, ''));
  }

  async delete(name: string): Promise<void> {
    await this.#request(this.#client.delete(this.#prefix + name));
  }

  /** Returns the objects whose names start with `directory`, by the rest of their names. */
  async list(directory: string): Promise<Map<string, StoredObject>> {
    const prefix = this.#prefix + directory;
    const objects = new Map<string, StoredObject>();
    let continuationToken: string | undefined;
    do {
      const page = await this.#request(
        this.#client.list({ prefix, ...(continuationToken && { continuationToken }) }),
      );
      for (const { key, size, lastModified } of page.contents ?? [])
        objects.set(key.slice(prefix.length), {
          sizeBytes: size,
          writtenAt: Date.parse(lastModified),
        });
      continuationToken = page.nextContinuationToken;
    } while (continuationToken);
    return objects;
  }

  async #request<Result>(response: Promise<Result>, sizeBytes = 0): Promise<Result> {
    const { promise: timedOut, reject } = Promise.withResolvers<never>();
    const cancel = this.#clock.after(responseMs + sizeBytes / bytesPerMsMin, () =>
      reject(Object.assign(new Error('no response'), { code: 'Timeout' })),
    );
    try {
      return await Promise.race([response, timedOut]);
    } catch (error) {
      throw error instanceof MusterError
        ? error
        : s3Error(error, `${this.url} at ${this.#endpoint}`);
    } finally {
      cancel();
    }
  }
}

/** Patterns of error codes, each with a message and a suggestion. */
const knownErrors: readonly (readonly [RegExp, string, string])[] = [
  [
    /AccessDenied|InvalidAccessKeyId|SignatureDoesNotMatch/,
    'the S3 server rejected the credentials',
    'check files.s3_credentials_file, and that the key may list, read, write and delete objects',
  ],
  [/NoSuchBucket/, 'the S3 bucket does not exist', 'create the bucket, or correct files.s3'],
  [
    /AuthorizationHeaderMalformed|PermanentRedirect/,
    'the S3 bucket is in another region',
    'correct files.s3_region',
  ],
  [
    /Connection|Timeout|FailedToOpenSocket|^E[A-Z_]+$/,
    'the S3 server is unreachable',
    'check files.s3_endpoint, and that the server is running',
  ],
];

function s3Error(error: unknown, where: string): MusterError {
  const code = codeOf(error);
  const [
    ,
    message = 'a request to the S3 server failed',
    suggestion = 'check the files.s3 settings on the controller',
  ] = knownErrors.find(([pattern]) => pattern.test(code)) ?? [];
  // The server's own message is left out, because it can contain the access key id.
  return new MusterError('UNAVAILABLE', message, { details: `${where}: ${code}`, suggestion });
}

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : 'UnknownError';
}
