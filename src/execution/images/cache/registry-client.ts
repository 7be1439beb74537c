/** The daemon's access to image registries, through one unprivileged process per repository. */
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Readable } from 'node:stream';
import {
  canonicalImageName,
  type ImageReference,
  parseImageName,
  withDigest,
} from '../../../domain/runtimes/image-reference.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { RpcChannel } from '../../../lib/rpc/channel.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { boundedError } from '../../../lib/system/confined-process.ts';
import { createSocketPair, tooManyFiles } from '../../../lib/system/descriptor-passing.ts';
import type { StartRegistryProcess } from '../../ports.ts';
import { abortable } from '../download.ts';
import { Digest } from '../model/documents.ts';
import { invalidResult, RegistryImage, type registryOperations, validResult } from '../protocol.ts';

/** How long an idle process is kept for reuse. Every attempt needs one to resolve its image's tag. */
const idleMs = 3000;
const digestTimeoutMs = 5000;

type Channel = RpcChannel<typeof registryOperations>;

interface SharedProcess {
  readonly channel: Channel;
  users: number;
  cancelExit(): void;
}

export interface RegistryAccess {
  readonly reference: ImageReference;
  /** `USER:PASSWORD`. Null: access is anonymous. Absent: the machine's login. */
  readonly login?: string | null | undefined;
  /** Cancels the request. */
  readonly stop: AbortSignal | undefined;
}

export class RegistryClient {
  readonly #start: StartRegistryProcess;
  readonly #clock: Clock;
  /**
   * Each repository has its own process, so that a hostile registry cannot reach the requests or credentials
   * for another one. So does each login, because a process keeps its tokens.
   */
  readonly #processes = new Map<string, SharedProcess>();
  readonly #starting = new KeyedSlots(1);

  constructor(start: StartRegistryProcess, clock: Clock) {
    this.#start = start;
    this.#clock = clock;
  }

  /** Returns the current digest of the name. Also rejects if a pinned digest does not exist. */
  async resolve(access: RegistryAccess): Promise<string> {
    const { tag, digest } = access.reference;
    using lease = await this.#lease(access);
    const found = await lease.channel.call('resolve', { tag, digest }, access.stop).catch(rethrow);
    return digest ?? validResult(Digest, found);
  }

  /** Fetches the image's manifests, config and list of layers for this machine's platform. */
  async describe(
    access: RegistryAccess,
    digest: string,
    { checksPlatform = false } = {},
  ): Promise<RegistryImage> {
    using lease = await this.#lease(access);
    const described = lease.channel.call('describe', { digest, checksPlatform }, access.stop);
    return validResult(RegistryImage, await described.catch(rethrow));
  }

  /** Streams a layer from an offset. The caller must verify its digest. */
  async *readBlob(
    access: RegistryAccess,
    digest: string,
    offsetBytes: number,
  ): AsyncGenerator<Buffer> {
    using lease = await this.#lease(access);
    try {
      const { body } = await lease.channel.call('openBlob', { digest, offsetBytes }, access.stop);
      if (!(body instanceof Readable)) throw invalidResult();
      yield* abortable(body, access.stop);
    } catch (error) {
      rethrow(error);
    }
  }

  /**
   * Pins a name to its current digest: `nginx:1` → `nginx@sha256:…`. Null if there is no such image or the
   * registry does not respond in time.
   */
  async nameByDigest(name: string, login?: string): Promise<string | null> {
    const reference = parseImageName(name);
    if (reference === undefined) return null;
    if (reference.digest !== null) return name;
    const timeout = new AbortController();
    const cancel = this.#clock.after(digestTimeoutMs, () => timeout.abort());
    const access = { reference, login, stop: timeout.signal };
    const digest = await this.resolve(access).catch(() => null);
    cancel();
    return digest && withDigest(name, digest);
  }

  async #lease(access: RegistryAccess): Promise<Disposable & { readonly channel: Channel }> {
    const key = JSON.stringify({
      repository: repositoryName(access.reference),
      login: access.login,
    });
    using _ = await this.#starting.take(key, access.stop);
    const shared = this.#processes.get(key) ?? (await this.#connect(key, access));
    const { channel } = shared;
    shared.cancelExit();
    shared.users += 1;
    const release = () => {
      shared.users -= 1;
      if (shared.users === 0) shared.cancelExit = this.#clock.after(idleMs, () => channel.close());
    };
    return { channel, [Symbol.dispose]: release };
  }

  async #connect(key: string, { reference, login, stop }: RegistryAccess): Promise<SharedProcess> {
    const pair = createSocketPair();
    if (pair === undefined) throw tooManyFiles();
    const socket = new Socket({ fd: pair[0], readable: true, writable: true });
    const peer = 'the process that downloads the image';
    const channel: Channel = new RpcChannel({ input: socket, output: socket, peer });
    try {
      await this.#start(
        {
          name: canonicalImageName(reference),
          ...(login !== undefined && {
            login: login && Buffer.from(login.trim()).toString('base64'),
          }),
        },
        pair[1],
        stop,
      );
    } finally {
      // If no process has started, this also closes the channel.
      closeSync(pair[1]);
    }
    const shared = { channel, users: 0, cancelExit() {} };
    this.#processes.set(key, shared);
    void channel.closed.then(() => this.#processes.delete(key));
    return shared;
  }
}

export function repositoryName({ registry, repository }: ImageReference): string {
  return `${registry}/${repository}`;
}

function rethrow(error: unknown): never {
  throw boundedError(error);
}
