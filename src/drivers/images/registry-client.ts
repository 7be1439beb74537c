/** Accesses image registries through unprivileged subprocesses. */
import { addAbortSignal, Readable } from 'node:stream';
import {
  canonicalImageName,
  type ImageReference,
  parseImageName,
} from '../../domain/runtimes/image-reference.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Slots } from '../../lib/slots.ts';
import { type HelperProcess, startUnprivileged } from '../../lib/system/confined-process.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { Digest } from './model/documents.ts';
import { invalidResult, RegistryImage, type registryOperations, validResult } from './protocol.ts';
import { loginOf } from './registry-login.ts';

type RegistryProcess = HelperProcess<typeof registryOperations>;

/**
 * How long an idle registry process is kept for reuse. Every attempt needs one to resolve its
 * image's tag.
 */
const idleMs = 3000;

const digestTimeoutMs = 5000;

interface SharedProcess {
  readonly helper: RegistryProcess;
  users: number;
  cancelExit(): void;
}

const slots = new Slots(driverLimits.concurrentRepositoriesMax);
/**
 * The running registry processes, by repository. Each repository has its own, so that a hostile
 * registry cannot reach the requests or credentials for another one.
 */
const processes = new Map<string, SharedProcess>();

/** A client for one image name. Aborting a signal cancels the request. */
export class RegistryClient {
  readonly #reference: ImageReference;
  readonly #clock: Clock;
  readonly #isAnonymous: boolean;

  /** @param isAnonymous Whether to omit the machine's credentials. */
  constructor(reference: ImageReference, clock: Clock, isAnonymous = false) {
    this.#isAnonymous = isAnonymous;
    this.#reference = reference;
    this.#clock = clock;
  }

  /** The registry and the repository. */
  get name(): string {
    return `${this.#reference.registry}/${this.#reference.repository}`;
  }

  /** Returns the current digest of the name. Also rejects if a pinned digest does not exist. */
  async resolve(stop: AbortSignal | undefined): Promise<string> {
    using lease = await this.#lease(stop);
    const digest = validResult(
      Digest,
      await lease.helper.call('resolve', await this.#request(), stop),
    );
    return this.#reference.digest ?? digest;
  }

  /** Fetches the image's manifests, config and list of layers for this machine's platform. */
  async describe(
    digest: string,
    stop: AbortSignal | undefined,
    { checksPlatform = false } = {},
  ): Promise<RegistryImage> {
    using lease = await this.#lease(stop);
    const request = { ...(await this.#request()), digest, checksPlatform };
    return validResult(RegistryImage, await lease.helper.call('describe', request, stop));
  }

  /** Streams a layer. The caller must verify its digest. */
  async *readBlob(digest: string, stop: AbortSignal | undefined): AsyncGenerator<Buffer> {
    using lease = await this.#lease(stop);
    const { body } = await lease.helper.call(
      'openBlob',
      { ...(await this.#request()), digest },
      stop,
    );
    if (!(body instanceof Readable)) throw invalidResult();
    yield* stop ? addAbortSignal(stop, body) : body;
  }

  /** An anonymous client has its own process, which holds no token of the machine's account. */
  get #key(): string {
    return this.#isAnonymous ? `${this.name} anonymous` : this.name;
  }

  async #request() {
    const login = this.#isAnonymous ? undefined : await loginOf(this.#reference);
    return {
      name: canonicalImageName(this.#reference),
      ...(typeof login === 'string' && { login }),
    };
  }

  async #lease(
    stop: AbortSignal | undefined,
  ): Promise<Disposable & { readonly helper: RegistryProcess }> {
    const running = () => [processes.get(this.#key)].find((it) => it?.helper.isRunning);
    let shared = running();
    if (shared === undefined) {
      const slot = await slots.take(stop);
      shared = running();
      if (shared) slot[Symbol.dispose]();
      else shared = this.#start(slot);
    }
    const leased = shared;
    leased.cancelExit();
    leased.users += 1;
    const release = () => {
      leased.users -= 1;
      if (leased.users === 0)
        leased.cancelExit = this.#clock.after(idleMs, () => leased.helper.kill());
    };
    return { helper: leased.helper, [Symbol.dispose]: release };
  }

  #start(slot: Disposable): SharedProcess {
    const helper = startUnprivileged<typeof registryOperations>('__registry', slot, {
      name: 'the process that downloads the image',
      uid: serviceUids.registry,
      memoryBytesMax: driverLimits.imageProcessBytesMax,
      clock: this.#clock,
    });
    const shared = { helper, users: 0, cancelExit() {} };
    processes.set(this.#key, shared);
    void helper.exited.then(
      () => processes.get(this.#key) === shared && processes.delete(this.#key),
    );
    return shared;
  }
}

/**
 * Pins a name to its current digest: `nginx:1` → `nginx@sha256:…`. Null if there is no such image or the
 * registry does not respond in time.
 */
export async function nameByDigest(name: string | undefined, clock: Clock): Promise<string | null> {
  const reference = parseImageName(name ?? '');
  if (name === undefined || reference === undefined) return null;
  if (reference.digest !== null) return name;
  const timeout = new AbortController();
  const cancel = clock.after(digestTimeoutMs, () => timeout.abort());
  const digest = await new RegistryClient(reference, clock)
    .resolve(timeout.signal)
    .catch(() => null);
  cancel();
  // The tag follows the last slash. An earlier colon introduces a port.
  return digest && `${name.replace(/:[^:/]+$/, '')}@${digest}`;
}
