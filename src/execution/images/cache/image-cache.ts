/** Decides where an image comes from, for every runtime. It runs in the daemon; see ../README.md. */
import { createReadStream } from 'node:fs';
import { Readable } from 'node:stream';
import {
  canonicalImageName,
  type ImageReference,
  parseImageName,
  withDigest,
} from '../../../domain/runtimes/image-reference.ts';
import { MusterError, reworded, succeeds, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { HeldImage } from '../../../platform/link/ports.ts';
import type {
  ImageContent,
  ImageRequest,
  ImageSource,
  KeptImages,
  NeededImage,
  NodeImages,
  RuntimeImages,
  TaggedImage,
  TagRenewal,
} from '../../ports.ts';
import { runtimeFor } from '../../runtimes/model/runtimes.ts';
import { archiveId, buildId, contentId, hashOf } from '../download.ts';
import { throwImageNotFound, unusableImageError } from '../model/image-errors.ts';
import { archiveOf, entriesOf } from '../write-archive.ts';
import { CacheFiles, type Downloaded, filesOf } from './cache-files.ts';
import { type DownloadDeps, Downloads, type Transfer } from './downloads.ts';
import { repositoryName } from './registry-client.ts';
import { SharedPulls, type Waiter } from './shared-pulls.ts';

/** Stands in place of an account for images that a registry serves without credentials. */
const publicHolder = 'public';
const loginHolder = (account: string | undefined) => `login of ${account}`;
/** Manifests for other nodes are fetched in the background, where no caller can cancel the request. */
const manifestTimeoutMs = 60_000;
/** More than the images of a large project. */
const prefetchedMax = 64;
const publicOnlyHint =
  'the docker login and the local images of a node require the admin role, unless its owner sets worker.private_images = "everyone" and runs muster system restart';

export interface ImageCacheDeps extends DownloadDeps {
  readonly directory: string;
  readonly driver: RuntimeImages;
  /** The setting `worker.insecure_registries`. */
  readonly plainHttpRegistries?: readonly string[];
}

type NamedRequest = ImageRequest & Waiter & { readonly reference: ImageReference };

interface Origin {
  readonly content: ImageContent;
  /** A repository or a node. */
  readonly sender: string;
  download(transfer: Transfer): Promise<Downloaded>;
  /** Called if another attempt is already downloading the image. */
  drop?(): void;
}

export class ImageCache implements NodeImages {
  readonly #deps: ImageCacheDeps;
  readonly #files: CacheFiles;
  readonly #downloads: Downloads;
  readonly #pulls = new SharedPulls();
  #pruning: Promise<unknown> | undefined;
  #keptIds: Promise<readonly string[]> = Promise.resolve([]);
  /** The images of deployments that are not stored yet, and so are missing from `#keptIds`. Newest first. */
  #prefetchedIds: readonly string[] = [];

  constructor(deps: ImageCacheDeps) {
    this.#deps = deps;
    this.#files = new CacheFiles(deps.directory, deps.clock);
    this.#downloads = new Downloads(this.#files, deps);
  }

  async pull(request: ImageRequest, onProgress: Waiter['onProgress']): Promise<string> {
    if (this.#pruning) await this.#pruning;
    const keptIds = [...(await this.#keptIds), ...this.#prefetchedIds];
    const id = await this.#pullForService({ ...request, keptIds }, onProgress);
    if (request.prefetch)
      this.#prefetchedIds = [...new Set([id, ...this.#prefetchedIds])].slice(0, prefetchedMax);
    return id;
  }

  keep(needed: readonly NeededImage[]): void {
    const earlier = this.#keptIds;
    this.#keptIds = Promise.all(needed.map((image) => this.#possibleIds(image))).then(
      (ids) => [...new Set(ids.flat())],
      () => earlier,
    );
    this.#prefetchedIds = [];
  }

  async #pullForService(request: ImageRequest, onProgress: Waiter['onProgress']): Promise<string> {
    const { name, service, prefersLocal, prefetch } = request;
    const reference = parseImageName(name);
    if (!prefersLocal || !reference) return await this.#pull(request, onProgress);
    const tag = name.replace(/@.*/, '');
    const key = service && hashOf(service, tag);
    const renewed =
      service && prefetch?.renewal
        ? await this.#renewedTag(service, tag, prefetch.renewal)
        : undefined;
    const last = renewed ?? (key ? await this.#files.read('tag', key) : undefined);
    const inEngine = await this.#deps.driver.findImage?.(tag);
    const digest =
      reference.digest ?? (last?.needsPull ? undefined : (last?.digest ?? digestOf(inEngine)));
    const pinned = digest ? { ...request, name: withDigest(tag, digest) } : request;
    const { isEngine } = runtimeFor(request.isolationLevel);
    const held = digest && isEngine ? await this.#held(pinned) : undefined;
    const id = held ?? (await this.#pull(pinned, onProgress));
    if (!key || prefetch) return id;
    if (digest === undefined)
      await this.#files.write('tag', key, await this.#pulledTag(request, reference, id));
    else if (digest !== last?.digest || digest === digestOf(inEngine))
      await this.#files.write('tag', key, {
        digest,
        engineId: inEngine?.digest ?? (isEngine ? null : undefined),
      });
    return id;
  }

  /** Finds the digest to which a pull has just resolved a tag. */
  async #pulledTag(request: ImageRequest, reference: ImageReference, id: string) {
    const inEngine = await this.#deps.driver.findImage?.(request.name);
    const holder = isScoped(request) ? credentialsOf(request).holder : undefined;
    const digest = inEngine?.digest.endsWith(id)
      ? digestOf(inEngine)
      : ((await this.#files.read('name', nameKey(reference, holder))) ??
        (await this.#files.read('name', nameKey(reference, request.account))));
    return { digest, engineId: inEngine?.digest };
  }

  async resolveTag(service: string, name: string): Promise<TaggedImage | null> {
    const last = await this.#files.read('tag', hashOf(service, name));
    const inEngine = await this.#deps.driver.findImage?.(name);
    const digest = digestOf(inEngine);
    if (digest && (last?.digest ?? digest) === digest) return { digest, source: 'engine' };
    if (!last?.digest) return null;
    // One image can have several digests.
    const own = digest ? await this.#deps.driver.findImage?.(`${name}@${last.digest}`) : null;
    if (own && own.digest === inEngine?.digest) return { digest: last.digest, source: 'engine' };
    if (digest && last.engineId !== undefined && last.engineId !== inEngine?.digest)
      return { digest, source: 'retagged', previous: last.digest };
    return { digest: last.digest, source: 'service' };
  }

  async renewTag(service: string, name: string, source: TagRenewal): Promise<void> {
    await this.#files.write(
      'tag',
      hashOf(service, name),
      await this.#renewedTag(service, name, source),
    );
  }

  async #renewedTag(service: string, name: string, source: TagRenewal) {
    return {
      digest: (typeof source === 'string' ? await this.resolveTag(service, name) : source)?.digest,
      engineId: (await this.#deps.driver.findImage?.(name))?.digest,
      needsPull: source === 'registry',
    };
  }

  async #pull(request: ImageRequest, onProgress: Waiter['onProgress']): Promise<string> {
    const { driver, transferCap, plainHttpRegistries } = this.#deps;
    const { name, isolationLevel, archive, build } = request;
    if (build) return await driver.pullImage(request, onProgress);
    const waiter = {
      ...request,
      onProgress: (progress: string, isWarning?: boolean) =>
        onProgress(`fetching ${name}: ${progress}`, isWarning),
    };
    if (archive)
      return await this.#pulls.join(
        `${isolationLevel} ${archive.sha256}`,
        waiter,
        (abort, report) => driver.pullImage({ ...request, abort }, report),
      );
    const reference = parseImageName(name);
    if (!reference) throw new MusterError('INVALID_ARGUMENT', `invalid image name: ${name}`);
    const named = { ...waiter, reference };
    // An engine can neither limit the rate of a pull, nor omit TLS for one.
    if (
      !mayUseEngineImages(request) ||
      transferCap ||
      plainHttpRegistries?.includes(reference.registry)
    )
      return await this.#fromRegistry(named);
    try {
      const id = await driver.pullImage(request, onProgress);
      if (reference.digest) void succeeds(this.#manifestsOf(reference, reference.digest));
      return id;
    } catch (error) {
      return await this.#fromPeer(named, error);
    }
  }

  /** Resolves a tag every time, because it can move. If that fails, uses an earlier copy or another node. */
  async #fromRegistry(request: NamedRequest): Promise<string> {
    const { reference, account = '', abort } = request;
    const { login, holder } = credentialsOf(request);
    // An image pinned by digest is immutable, so a local copy is always current.
    for (const each of isScoped(request) ? [holder, account] : [holder]) {
      const pinned = await this.#heldDigest(request, reference.digest, each);
      if (pinned) return pinned;
    }
    const key = nameKey(reference, isScoped(request) ? holder : undefined);
    let digest: string;
    try {
      digest = await this.#deps.registries.resolve({ reference, login, stop: abort });
    } catch (error) {
      const isOutage = toMusterError(error).code === 'UNAVAILABLE';
      const last = isOutage ? await this.#files.read('name', key) : undefined;
      return (
        (await this.#heldDigest(request, last, holder)) ??
        (mayUseEngineImages(request) ? await this.#held(request) : undefined) ??
        (await this.#fromPeer(request, unusableImageError(request.name, error)))
      );
    }
    // An engine may be able to emulate another architecture.
    const checksPlatform = !runtimeFor(request.isolationLevel).isEngine;
    const id = await this.#supply(request, {
      content: contentOf(request, digest, holder),
      sender: repositoryName(reference),
      download: (transfer) => {
        const access = { reference, login, holder, stop: transfer.stop };
        return this.#downloads.fromRegistry(access, { digest, checksPlatform }, transfer);
      },
    });
    await this.#files.write('name', key, digest);
    return id;
  }

  /** @param problem The registry's error, which is thrown if there is no other copy. */
  async #fromPeer(request: NamedRequest, problem: unknown): Promise<string> {
    const { reference, account = '', isPublicOnly } = request;
    const key = nameKey(reference, account);
    const sent = (await request.fetchFromPeerNode?.()) ?? '';
    if (typeof sent === 'string') {
      const last = await this.#heldDigest(request, await this.#files.read('name', key), account);
      if (last) return last;
      const reasons = [toMusterError(problem).details, sent, isPublicOnly && publicOnlyHint];
      throw reworded(problem, { details: reasons.filter(Boolean).join('; ') });
    }
    // The download reports an error that occurs before it begins to read.
    sent.body.on('error', () => {});
    const drop = () => void sent.body.destroy();
    const id = await this.#supply(request, {
      content: contentOf(request, sent.digest, account),
      sender: sent.node,
      download: (transfer) => this.#downloads.fromPeer(sent, transfer),
      drop,
    }).finally(drop);
    await this.#files.write('name', key, sent.digest);
    return id;
  }

  /** The key has the sender, so that an attempt never waits for another user's registry, which may stall. */
  #supply(request: NamedRequest, origin: Origin): Promise<string> {
    const key = `${request.isolationLevel} ${contentId(origin.content)} ${origin.sender}`;
    if (this.#pulls.isRunning(key)) origin.drop?.();
    return this.#pulls.join(key, request, (stop, onProgress) =>
      this.#import(request, origin, { stop, onProgress }),
    );
  }

  /** Gives an image to the driver. It is downloaded only if the driver asks for it. */
  async #import(
    { name, isolationLevel, keptIds = [] }: ImageRequest,
    origin: Origin,
    { stop, onProgress }: Omit<Transfer, 'pins'>,
  ): Promise<string> {
    const { content, sender } = origin;
    using pins = new DisposableStack();
    let downloaded: Downloaded | undefined;
    const fetch = async () => {
      try {
        await succeeds(this.#sweep());
        downloaded = await origin.download({ stop, onProgress, pins });
        return this.#open(downloaded);
      } catch (error) {
        throw unusableImageError(name, error);
      }
    };
    try {
      const source = {
        name,
        isolationLevel,
        keptIds,
        content: { ...content, sender, fetch },
        abort: stop,
      };
      const id = await this.#deps.driver.pullImage(source, onProgress);
      if (downloaded)
        await this.#files.write('image', contentId(content), {
          name,
          isolationLevel,
          content,
          downloaded,
        });
      return id;
    } catch (error) {
      pins.dispose();
      // A damaged file in the cache would otherwise fail every later pull.
      if (downloaded && !stop.aborted) await this.#files.remove(filesOf(downloaded));
      throw error;
    } finally {
      pins.dispose();
      if (downloaded) await succeeds(this.#sweep());
    }
  }

  #sweep(): Promise<void> {
    return this.#files.sweep(
      async (image) => (await this.#held(image, image.content)) !== undefined,
    );
  }

  async #heldDigest(request: NamedRequest, digest: string | null | undefined, holder: string) {
    return digest ? await this.#held(request, contentOf(request, digest, holder)) : undefined;
  }

  /** Returns the id of an image that the driver already has. */
  async #held(
    { name, isolationLevel }: Pick<ImageSource, 'name' | 'isolationLevel'>,
    content?: ImageContent,
  ): Promise<string | undefined> {
    const unused = { sender: '', fetch: async () => throwImageNotFound(name) };
    const source = {
      name,
      isolationLevel,
      isOffline: true,
      ...(content && { content: { ...content, ...unused } }),
    };
    // If the driver has a fault, the pull that follows reports it.
    return await this.#deps.driver.pullImage(source, () => {}).catch(() => undefined);
  }

  async nameOf(id: string): Promise<string | undefined> {
    return (await this.#files.read('image', id))?.name;
  }

  prune(
    needed: readonly NeededImage[],
    remove: (kept: KeptImages) => Promise<void>,
  ): Promise<void> {
    const pruning = (async () => {
      const ids: string[] = [];
      for (const image of needed) ids.push(...(await this.#possibleIds(image)));
      const names = needed.flatMap(({ name }) => (parseImageName(name) ? name : []));
      await remove({ ids: [...new Set(ids)], names: [...new Set(names)] });
      await this.#files.prune(ids);
    })();
    this.#pruning = succeeds(pruning);
    return pruning;
  }

  /** Every id that `pull` may have given the image, whichever credentials it used. */
  async #possibleIds({ name, account, archive, build }: NeededImage): Promise<readonly string[]> {
    if (archive !== undefined) return [build ? buildId(archive, build) : archiveId(archive)];
    const reference = parseImageName(name);
    if (!reference) return [];
    const holders = [publicHolder, loginHolder(account), account];
    const resolved = await Promise.all(
      [undefined, ...holders].map((holder) => this.#files.read('name', nameKey(reference, holder))),
    );
    const repository = repositoryName(reference);
    return [reference.digest, ...resolved].flatMap((digest) =>
      digest
        ? [
            contentId({ digest }),
            ...holders.map((holder) => contentId({ digest, scope: { repository, holder } })),
          ]
        : [],
    );
  }

  async find(name: string): Promise<HeldImage | null> {
    const found = await this.#locate(name);
    return found ? { digest: found.digest, sizeBytes: found.sizeBytes } : null;
  }

  async pack(name: string): Promise<Readable> {
    return ((await this.#locate(name)) ?? throwImageNotFound(name)).open();
  }

  async #locate(name: string): Promise<(HeldImage & { open(): Readable }) | undefined> {
    const reference = parseImageName(name);
    if (!reference) return undefined;
    const inEngine = () => this.#inEngine(name, reference);
    // A tag may have been rebuilt in the engine. For a digest, the cache needs no help from the registry.
    return reference.digest === null
      ? ((await inEngine()) ??
          (await this.#inCache(await this.#files.read('name', nameKey(reference)))))
      : ((await this.#inCache(reference.digest)) ?? (await inEngine()));
  }

  async #inCache(digest: string | undefined) {
    const image =
      digest === undefined ? undefined : await this.#files.read('image', contentId({ digest }));
    if (!image || image.content.scope) return undefined;
    const sizes = await Promise.all(
      filesOf(image.downloaded).map((file) => this.#files.sizeOf(file)),
    );
    if (!sizes.every((size) => size !== undefined)) return undefined;
    const sizeBytes = sizes.reduce((sum, size) => sum + size, 0);
    return { digest: image.content.digest, sizeBytes, open: () => this.#open(image.downloaded) };
  }

  async #inEngine(name: string, reference: ImageReference) {
    const { driver } = this.#deps;
    const found = await driver.findImage?.(name);
    if (!found) return undefined;
    const digest = reference.digest ?? found.digest;
    const manifests =
      digest === found.digest
        ? []
        : await this.#manifestsOf(reference, digest).catch(() => undefined);
    async function* chunks(documents: readonly string[]) {
      yield* entriesOf(documents);
      yield* (await driver.packImage?.(name)) ?? throwImageNotFound(name);
    }
    return (
      manifests && {
        ...found,
        digest,
        open: () => Readable.from(chunks(manifests), { objectMode: false }),
      }
    );
  }

  async #manifestsOf(reference: ImageReference, digest: string): Promise<readonly string[]> {
    const known = await this.#files.read('manifests', contentId({ digest }));
    if (known) return known;
    const access = { reference, stop: AbortSignal.timeout(manifestTimeoutMs) };
    const { documents } = await this.#deps.registries.describe(access, digest);
    await this.#files.write('manifests', contentId({ digest }), documents);
    await this.#sweep();
    return documents;
  }

  /** Returns an archive in `docker save` format. */
  #open(downloaded: Downloaded): Readable {
    const files = this.#files;
    async function* chunks() {
      using directory = Directory.open(files.directory);
      yield* typeof downloaded === 'string'
        ? createReadStream(files.pathOf(downloaded))
        : archiveOf(downloaded, directory);
    }
    return Readable.from(chunks());
  }
}

function digestOf(image: HeldImage | null | undefined): string | undefined {
  return image?.registryDigest ?? image?.digest;
}

/** Whether the pull uses neither the machine's login nor its images. */
function isScoped({ isPublicOnly, login }: ImageRequest): boolean {
  return isPublicOnly === true || login !== undefined;
}

/** Throws INVALID_ARGUMENT for a malformed login. */
function credentialsOf({ isPublicOnly, login, account }: ImageRequest) {
  if (login === undefined)
    return isPublicOnly ? { login: null, holder: publicHolder } : { login, holder: 'machine' };
  if (login.includes(':')) return { login, holder: loginHolder(account) };
  throw new MusterError(
    'INVALID_ARGUMENT',
    'the secret for the registry must have the form USER:PASSWORD',
  );
}

/** Whether the task runs in an engine, and may use that engine's images and credentials. */
function mayUseEngineImages(request: ImageRequest): boolean {
  return Boolean(runtimeFor(request.isolationLevel).isEngine) && !isScoped(request);
}

/**
 * A digest is not a permission. A task without the machine's login therefore uses a copy that is tied to
 * where it came from: an anonymous download, or one on behalf of the same account.
 */
function contentOf(request: NamedRequest, digest: string, holder: string): ImageContent {
  return {
    digest,
    ...(isScoped(request) && { scope: { repository: repositoryName(request.reference), holder } }),
  };
}

/** @param holder Absent if the registry resolved the name with the machine's credentials. */
function nameKey(reference: ImageReference, holder?: string): string {
  return hashOf(canonicalImageName(reference), ...(holder === undefined ? [] : [holder]));
}
