/** Pulls, loads and exports images through the host's container engine. */
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { type BuildOptions, buildArguments } from '../../domain/runtimes/build-options.ts';
import {
  canonicalImageName,
  type ImageReference,
  isLoopbackRegistry,
  parseImageName,
} from '../../domain/runtimes/image-reference.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { HeldImage } from '../../platform/link/ports.ts';
import {
  type Download,
  downloadArchive,
  downloadFromPeer,
  downloadFromRegistry,
} from '../images/download.ts';
import {
  publicOnlyHint,
  redactHostPaths,
  unusableImageError,
  withPeerFailure,
} from '../images/model/image-errors.ts';
import { parsePullError } from '../images/model/registry-errors.ts';
import { RegistryClient } from '../images/registry-client.ts';
import { readImage } from '../images/unpack-image.ts';
import { archiveOf, digestOf, entriesOf } from '../images/write-archive.ts';
import type { ImageSource } from '../ports.ts';
import type { Engine } from './engine.ts';

/** No file with image metadata is larger than this. */
const fileBytesMax = 256 << 20;
/** How much of the end of a failed build's output its error quotes. */
const buildOutputLength = 700;
const builderChatter =
  /^($|--->|Sending build context|Remov\w+ intermediate|DEPRECATED|Install the buildx|https:\/\/docs\.docker)/;
const documentsPrefix = 'documents-';
/**
 * Timeout for fetching manifests from a registry. The fetch runs in the background, so no caller
 * can cancel it.
 */
const manifestFetchTimeoutMs = 60_000;
const documentsFile = (digest: string) => `${documentsPrefix}${digest.replace('sha256:', '')}`;

/** The engine's local images, obtained from registries, other nodes and archive files. */
export class EngineImages {
  readonly #engine: Engine;
  /** Holds image metadata that the engine does not store. */
  readonly #directory: string;
  readonly #clock: Clock;

  constructor(engine: Engine, directory: string, clock: Clock) {
    this.#engine = engine;
    this.#directory = directory;
    this.#clock = clock;
  }

  async pullImage(image: ImageSource, onProgress: (progress: string) => void): Promise<string> {
    const engine = this.#engine;
    if (image.archive && image.build)
      return await this.#build(image, image.archive, image.build, onProgress);
    if (image.archive) return await this.#loadArchive(image, image.archive);
    if (image.isPublicOnly) return await this.#pullPublic(image, onProgress);
    const reference = parseImageName(image.name);
    // An image pinned by digest is immutable, so a local copy is always current.
    const known = reference?.digest && (await idOf(engine, musterTag(reference.digest)));
    if (known) return known;
    const name =
      reference && engine.program === 'podman' ? canonicalImageName(reference) : image.name;
    let layers = 0;
    let done = 0;
    const onLine = (line: string) => {
      if (line.endsWith(': Pulling fs layer')) layers += 1;
      if (!line.endsWith(': Pull complete')) return;
      done += 1;
      onProgress(`fetching ${name}: ${done} of ${layers} layers`);
    };
    // Docker skips TLS verification for loopback registries by default. Podman needs a flag.
    const skipsTlsVerify =
      engine.program === 'podman' && reference && isLoopbackRegistry(reference);
    try {
      if (image.pace) return await this.#pullCapped(image, name, onProgress);
      await engine.follow(
        ['pull', ...(skipsTlsVerify ? ['--tls-verify=false'] : []), name],
        onLine,
        image.abort,
      );
    } catch (error) {
      // Fall back to the local copy while the registry is unavailable.
      const last = await idOf(engine, name);
      if (last !== null) return last;
      const output = toMusterError(error).details ?? '';
      const problem =
        (reference && !image.pace ? parsePullError(reference, output) : null) ?? error;
      return await this.#fetchFromPeer(image, onProgress, problem);
    }
    if (reference?.digest) void this.#documentsOf(reference, reference.digest);
    return (await idOf(engine, name)) ?? throwImageNotFound(name);
  }

  /**
   * Downloads an image anonymously with Muster's registry client, because the engine would use the
   * machine's credentials and images. The tags include the repository, so a digest alone finds nothing.
   */
  async #pullPublic(image: ImageSource, onProgress: (progress: string) => void): Promise<string> {
    const { name, abort, pace } = image;
    const engine = this.#engine;
    const reference = parseImageName(name) ?? throwImageNotFound(name);
    const repository = new RegistryClient(reference, this.#clock, true);
    const tagOf = (publicName: string) => musterTag(digestOf(`public\n${publicName}`));
    const contentTag = (digest: string) => tagOf(`${repository.name}@${digest}`);
    const lastTag = reference.digest
      ? contentTag(reference.digest)
      : tagOf(canonicalImageName(reference));
    const last = await idOf(engine, lastTag);
    if (reference.digest && last !== null) return last;
    let digest: string;
    try {
      digest = await repository.resolve(abort);
    } catch (error) {
      if (last !== null && toMusterError(error).code === 'UNAVAILABLE') return last;
      return await this.#fetchFromPeer(image, onProgress, withPeerFailure(error, publicOnlyHint));
    }
    if ((await idOf(engine, contentTag(digest))) === null) {
      const download = downloadFromRegistry(repository, digest, pace);
      const report = (progress: string) => onProgress(`fetching ${name}: ${progress}`);
      const loaded = await this.#load(name, download, abort, report).catch((error: unknown) => {
        throw redactHostPaths(error);
      });
      await engine.request(['tag', loaded.id, contentTag(digest)]);
    }
    const id = (await idOf(engine, contentTag(digest))) ?? throwImageNotFound(name);
    if (id !== last) await engine.request(['tag', id, lastTag]);
    return id;
  }

  /**
   * Downloads an image with Muster's registry client, because an engine cannot limit the rate of a pull.
   * @param name The image's name in the engine.
   */
  async #pullCapped(
    { abort, pace }: ImageSource,
    name: string,
    onProgress: (progress: string) => void,
  ): Promise<string> {
    const engine = this.#engine;
    const reference = parseImageName(name) ?? throwImageNotFound(name);
    const repository = new RegistryClient(reference, this.#clock);
    const digest = await repository.resolve(abort);
    let id =
      (await idOf(engine, musterTag(digest))) ??
      (await idOf(engine, `${repository.name}@${digest}`));
    if (id === null) {
      const download = downloadFromRegistry(repository, digest, pace);
      const report = (progress: string) => onProgress(`fetching ${name}: ${progress}`);
      const loaded = await this.#load(name, download, abort, report).catch((error: unknown) => {
        throw redactHostPaths(error);
      });
      await this.#saveDocuments(digest, loaded.documents);
      await engine.request(['tag', loaded.id, musterTag(digest)]);
      // `load` and `inspect` differ in whether the id has the prefix `sha256:`.
      id = (await idOf(engine, musterTag(digest))) ?? throwImageNotFound(name);
    }
    if (reference.digest === null) await engine.request(['tag', id, name]);
    return id;
  }

  /**
   * Fetches the image from another node, or falls back to the copy last received under this name.
   * @param problem The registry's error, which is thrown if there is neither a peer's copy nor an
   *   earlier one.
   */
  async #fetchFromPeer(
    { name, fetchFromPeerNode, abort, account = '', isPublicOnly }: ImageSource,
    onProgress: (progress: string) => void,
    problem: unknown,
  ): Promise<string> {
    const engine = this.#engine;
    const reference = parseImageName(name);
    if (reference === undefined) throw problem;
    // Include the account in the local tag. The image that another node supplies for a name is
    // trusted only for the account that requested it.
    const lastName = musterTag(digestOf(`${canonicalImageName(reference)}\n${account}`));
    const image = (await fetchFromPeerNode?.()) ?? '';
    if (typeof image === 'string') {
      const last = await idOf(engine, lastName);
      if (last !== null) return last;
      throw withPeerFailure(problem, image);
    }
    // Another node only claims the digest, which must not unlock an image that is already here.
    const known = !isPublicOnly && (await idOf(engine, musterTag(image.digest)));
    if (known) {
      image.body.destroy();
      return known;
    }
    try {
      const reportProgress = (progress: string) => onProgress(`fetching ${name}: ${progress}`);
      const { id, documents } = await this.#load(
        name,
        downloadFromPeer(image),
        abort,
        reportProgress,
      );
      if (documents.length > 0) await this.#saveDocuments(image.digest, documents);
      for (const tag of [musterTag(image.digest), lastName]) await engine.request(['tag', id, tag]);
      return id;
    } catch (error) {
      throw redactHostPaths(error);
    }
  }

  /**
   * Downloads an image, and loads a rebuilt archive with only its config and layers into the
   * engine. Given the original archive, the engine would apply the tags in it, overwriting the
   * host's image names even if the load then failed.
   */
  async #load(
    name: string,
    download: Download,
    stop: AbortSignal | undefined,
    onProgress: (progress: string) => void = () => {},
  ): Promise<{ readonly id: string; readonly documents: readonly string[] }> {
    using parent = Directory.open(this.#directory);
    const pending = `coming-${randomUUID()}`;
    try {
      await parent.makeDirectory(pending, 0o700);
      using directory = parent.openDirectory(pending);
      const parts = await readImage(download, { directory, onProgress, stop, clock: this.#clock });
      const archive = Readable.from(archiveOf({ ...parts, documents: [] }, directory));
      const [id = ''] = await loadedNames(name, this.#engine.request(['load'], 0, archive));
      return { id, documents: parts.documents };
    } finally {
      await parent.removeTreeSafely(pending);
    }
  }

  /** Returns '' if the file is missing. */
  async #readMetadata(file: string): Promise<string> {
    using directory = Directory.find(this.#directory);
    return (await directory?.read(file, fileBytesMax))?.bytes.toString() ?? '';
  }

  async #writeMetadata(file: string, text: string): Promise<void> {
    using directory = Directory.open(this.#directory);
    // Write to a unique temporary file and rename it, because concurrent pulls write the same file.
    const temporary = `coming-${randomUUID()}`;
    await directory.writeFile(temporary, text, 0o600);
    await directory.rename(temporary, file);
  }

  async find(name: string): Promise<HeldImage | null> {
    const found = await this.#findLocal(name);
    return found && { digest: found.digest, sizeBytes: found.sizeBytes };
  }

  async pack(name: string): Promise<Readable> {
    const found = await this.#findLocal(name);
    if (found === null) return throwImageNotFound(name);
    const archive = this.#engine.read(['save', found.id]);
    async function* withManifests({ documents }: { readonly documents: readonly string[] }) {
      yield* entriesOf(documents);
      yield* archive;
    }
    return Readable.from(withManifests(found), { objectMode: false });
  }

  async #findLocal(
    name: string,
  ): Promise<(HeldImage & { readonly id: string; readonly documents: readonly string[] }) | null> {
    const reference = parseImageName(name);
    if (!reference) return null;
    const { digest } = reference;
    const tagged = canonicalImageName({ ...reference, digest: null });
    // Podman prefixes locally built images with `localhost/`.
    const names = [tagged, `localhost/${tagged.replace(/^docker\.io\/(library\/)?/, '')}`];
    const pinned = digest === null ? [] : [canonicalImageName(reference), musterTag(digest)];
    for (const each of [...pinned, ...names]) {
      const image = await this.#engine.inspect('image', each);
      if (image === null) continue;
      const { Id: id, Size: sizeBytes } = image;
      const idDigest = id.startsWith('sha256:') ? id : `sha256:${id}`;
      const found = { id, digest: digest ?? idDigest, sizeBytes };
      if (found.digest === idDigest) return { ...found, documents: [] };
      const documents = pinned.includes(each) && (await this.#documentsOf(reference, found.digest));
      if (documents) return { ...found, documents };
    }
    return null;
  }

  /**
   * Returns the manifests that link a digest to the image. Engines discard them, but other nodes
   * need them to verify the image. Null if they are not cached and the registry does not supply
   * them. Never rejects.
   */
  async #documentsOf(reference: ImageReference, digest: string): Promise<readonly string[] | null> {
    const text = await this.#readMetadata(documentsFile(digest));
    try {
      // Written by `#saveDocuments`.
      if (text !== '') return JSON.parse(text) as readonly string[];
      const stop = AbortSignal.timeout(manifestFetchTimeoutMs);
      const { documents } = await new RegistryClient(reference, this.#clock).describe(digest, stop);
      await this.#saveDocuments(digest, documents);
      return documents;
    } catch {
      return null;
    }
  }

  async #saveDocuments(digest: string, documents: readonly string[]): Promise<void> {
    await this.#writeMetadata(documentsFile(digest), JSON.stringify(documents));
    using directory = Directory.open(this.#directory);
    const all = (await directory.list('')).filter((name) => name.startsWith(documentsPrefix));
    if (all.length <= driverLimits.retainedImageManifestsMax) return;
    const ages = all.map((name) => ({ name, mtimeMs: directory.stat(name)?.mtimeMs ?? 0 }));
    const [oldest] = ages.toSorted((a, b) => a.mtimeMs - b.mtimeMs);
    if (oldest) await directory.remove(oldest.name);
  }

  /** Builds an image once. Its tag is derived from the context and the options. */
  async #build(
    { abort }: ImageSource,
    context: NonNullable<ImageSource['archive']>,
    options: BuildOptions,
    onProgress: (progress: string) => void,
  ): Promise<string> {
    const tag = musterTag(digestOf(JSON.stringify([context.sha256, options])));
    const known = await idOf(this.#engine, tag);
    if (known !== null) return known;
    onProgress('building the image');
    let output = '';
    const onLine = (line: string) => {
      const text = stripVTControlCharacters(line).trim();
      if (!builderChatter.test(text)) output = `${output}${text}; `.slice(-buildOutputLength);
      const step = /^step (\d+\/\d+)/i.exec(line)?.[1];
      if (step !== undefined) onProgress(`building the image: step ${step}`);
    };
    try {
      const args = buildArguments(options, tag, this.#engine.program);
      await this.#engine.follow(args, onLine, abort, await context.fetch());
    } catch (error) {
      for (const line of (toMusterError(error).details ?? '').split('\n')) onLine(line);
      const details = output.replace(/; $/, '');
      throw new MusterError('INVALID_ARGUMENT', 'the image build failed', { details });
    }
    return (await idOf(this.#engine, tag)) ?? throwImageNotFound(tag);
  }

  /**
   * Loads an archive into the engine once. A file named after the archive's hash records the image
   * id.
   */
  async #loadArchive(
    { name, abort }: ImageSource,
    archive: NonNullable<ImageSource['archive']>,
  ): Promise<string> {
    const known = await this.#readMetadata(archive.sha256);
    const last = known === '' ? null : await idOf(this.#engine, known);
    if (last !== null) return last;
    try {
      const { id } = await this.#load(name, downloadArchive(archive), abort);
      await this.#engine.request(['tag', id, musterTag(digestOf(`archive\n${archive.sha256}`))]);
      await this.#writeMetadata(archive.sha256, id);
      return id;
    } catch (error) {
      throw unusableImageError(name, error);
    }
  }
}

/** Throws NOT_FOUND for an image that was removed after it was found or pulled. */
export function throwImageNotFound(name: string): never {
  throw new MusterError('NOT_FOUND', 'the image is no longer on this node', { details: name });
}

/** Returns the id of the engine's image with this name, or null. */
async function idOf(engine: Engine, name: string): Promise<string | null> {
  return (await engine.inspect('image', name))?.Id ?? null;
}

/** The tag for images that Muster loaded, which is separate from the names that users choose. */
function musterTag(digest: string): string {
  return `muster-image:${digest.replace('sha256:', '')}`;
}

/** Parses the names of the loaded images from the output of `docker load`. */
async function loadedNames(name: string, loading: Promise<string>): Promise<readonly string[]> {
  try {
    const output = await loading;
    return [...output.matchAll(/Loaded image(?: ID|\(s\))?: (\S+)/g)].map(([, it = '']) => it);
  } catch (error) {
    const { details = '' } = error instanceof MusterError ? error : {};
    throw new MusterError('INVALID_ARGUMENT', `the image ${name} cannot be used`, { details });
  }
}
