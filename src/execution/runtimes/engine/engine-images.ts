/** Pulls, loads and exports images through the host's container engine. */
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { type BuildOptions, buildArguments } from '../../../domain/runtimes/build-options.ts';
import {
  canonicalImageName,
  type ImageReference,
  isLoopbackRegistry,
  parseImageName,
} from '../../../domain/runtimes/image-reference.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { HeldImage } from '../../../platform/link/ports.ts';
import { buildId, type Download, downloadOf } from '../../images/download.ts';
import { throwImageNotFound, unusableImageError } from '../../images/model/image-errors.ts';
import { parsePullError } from '../../images/model/registry-errors.ts';
import { readImage } from '../../images/unpack-image.ts';
import { archiveOf } from '../../images/write-archive.ts';
import type { ImageSource, KeptImages } from '../../ports.ts';
import type { Engine } from './engine.ts';
import { inspectUnlessKept } from './kept-container.ts';

/** How much of the end of a failed build's output its error quotes. */
const buildOutputLength = 700;
const builderChatter =
  /^($|--->|Sending build context|Remov\w+ intermediate|DEPRECATED|Install the buildx|https:\/\/docs\.docker)/;

interface OwnImage {
  /** The engine's id. */
  readonly id: string;
  /** Muster's id, if the image has one. */
  readonly key: string;
  /** The argument for `rmi`. */
  readonly handle: string;
  readonly name?: string;
  /** Includes the layers that it shares with other images. */
  readonly bytes: number;
}

/** The file that marks an image as pulled by Muster, and holds its name. */
const pullRecord = (id: string) => `pulled-${id.replace('sha256:', '')}`;

function isSameName(...names: readonly [string, string]): boolean {
  const [a, b] = names.map((name) => parseImageName(name));
  return Boolean(a && b && canonicalImageName(a) === canonicalImageName(b));
}

/** The engine's local images, obtained from registries, other nodes and archive files. */
export class EngineImages {
  readonly #engine: Engine;
  /** Holds archives while they are verified. */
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
    const supplied = downloadOf(image);
    if (supplied) return await this.#loadOnce(image, musterTag(supplied.id), supplied.download);
    const reference = parseImageName(image.name);
    // An image pinned by digest is immutable, so a local copy is always current.
    const held = reference?.digest && (await this.find(image.name));
    const known = held && (await idOf(engine, held.digest));
    if (known) return known;
    const name =
      reference && engine.program === 'podman' ? canonicalImageName(reference) : image.name;
    if (image.isOffline) return (await idOf(engine, name)) ?? throwImageNotFound(name);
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
    const before = await idOf(engine, name);
    try {
      await engine.follow(
        ['pull', ...(skipsTlsVerify ? ['--tls-verify=false'] : []), name],
        onLine,
        image.abort,
      );
    } catch (error) {
      // Fall back to the local copy while the registry is unavailable.
      if (before !== null) return before;
      const output = toMusterError(error).details ?? '';
      throw (reference && parsePullError(reference, output)) ?? error;
    }
    const id = (await idOf(engine, name)) ?? throwImageNotFound(name);
    using records = Directory.open(this.#directory);
    // A name that the machine's owner has pulled stays theirs.
    if (id !== before && (before === null || records.stat(pullRecord(before))))
      await records.writeFile(pullRecord(id), name, 0o600);
    return id;
  }

  /** The images that Muster has loaded, built or pulled. */
  async list(): Promise<readonly OwnImage[]> {
    const engine = this.#engine;
    using records = Directory.open(this.#directory);
    const tags = await engine.request(['images', '--format', '{{.Repository}}:{{.Tag}}']);
    const found: OwnImage[] = [];
    for (const [, handle = '', key = ''] of tags.matchAll(
      /(?:^|\/)(muster-image:([0-9a-f]{64}))$/gm,
    )) {
      const image = await engine.inspect('image', handle);
      if (image) found.push({ id: image.Id, key, handle, bytes: image.Size });
    }
    for (const file of (await records.list()).filter((one) => one.startsWith(pullRecord('')))) {
      const key = file.slice(pullRecord('').length);
      const name = String((await records.read(file, 4096))?.bytes);
      const image = await engine.inspect('image', key);
      if (image === null) await records.remove(file);
      else if ((image.RepoTags ?? []).every((tag) => isSameName(tag, name)))
        found.push({ id: image.Id, key, handle: key, name, bytes: image.Size });
    }
    return found;
  }

  async prune({ ids, names }: KeptImages): Promise<void> {
    const named = new Set<string | undefined>();
    for (const name of names) named.add((await this.find(name))?.digest.replace('sha256:', ''));
    // The engine refuses to delete an image that any container uses.
    for (const { id, key, handle } of await this.list())
      if (!ids.includes(key) && !named.has(id.replace('sha256:', '')))
        await succeeds(this.#engine.request(['rmi', handle]));
  }

  async #loadOnce(
    { name, content, isOffline, abort }: ImageSource,
    tag: string,
    download: Download,
  ): Promise<string> {
    const engine = this.#engine;
    const reference = parseImageName(name);
    let known = await idOf(engine, tag);
    // The engine may have pulled the same image itself.
    if (reference && content && !content.scope)
      known ??= await idOf(engine, canonicalImageName({ ...reference, digest: content.digest }));
    if (known !== null || isOffline) return known ?? throwImageNotFound(name);
    try {
      await engine.request(['tag', await this.#load(name, download, abort), tag]);
    } catch (error) {
      throw unusableImageError(name, error);
    }
    // `load` and `inspect` differ in whether the id has the prefix `sha256:`.
    return (await idOf(engine, tag)) ?? throwImageNotFound(name);
  }

  /**
   * Downloads an image, and loads a rebuilt archive with only its config and layers into the
   * engine. Given the original archive, the engine would apply the tags in it, overwriting the
   * host's image names even if the load then failed.
   */
  async #load(name: string, download: Download, stop: AbortSignal | undefined): Promise<string> {
    using parent = Directory.open(this.#directory);
    const pending = `coming-${randomUUID()}`;
    try {
      await parent.makeDirectory(pending, 0o700);
      using directory = parent.openDirectory(pending);
      const parts = await readImage(download, {
        directory,
        onProgress() {},
        stop,
        clock: this.#clock,
      });
      const archive = Readable.from(archiveOf({ ...parts, documents: [] }, directory));
      const [id = ''] = await loadedNames(name, this.#engine.request(['load'], 0, archive));
      return id;
    } finally {
      await parent.removeTreeSafely(pending);
    }
  }

  async pack(name: string): Promise<Readable> {
    const { digest } = (await this.find(name)) ?? throwImageNotFound(name);
    return Readable.from(this.#engine.read(['save', digest]), { objectMode: false });
  }

  /** See `RuntimeImages.findImage`. */
  async find(name: string): Promise<HeldImage | null> {
    const reference = parseImageName(name);
    if (!reference) return null;
    const { digest } = reference;
    const tagged = canonicalImageName({ ...reference, digest: null });
    // Podman prefixes locally built images with `localhost/`.
    const local = `localhost/${tagged.replace(/^docker\.io\/(library\/)?/, '')}`;
    // A port cannot be part of a repository's name, and Podman rejects such a name.
    const names = reference.registry.includes(':') ? [tagged] : [tagged, local];
    for await (const each of digest === null ? names : this.#pinnedNames(reference, digest)) {
      const image = await inspectUnlessKept(this.#engine, each);
      if (image === null) continue;
      const { Id: id, Size: sizeBytes } = image;
      const idDigest = id.startsWith('sha256:') ? id : `sha256:${id}`;
      const registryDigest = image.RepoDigests?.map((it) => parseImageName(it)).find(
        (it) => it?.registry === reference.registry && it.repository === reference.repository,
      )?.digest;
      return { digest: idDigest, sizeBytes, ...(registryDigest && { registryDigest }) };
    }
    return null;
  }

  /** Yields the names and ids under which the engine may have the image with this digest. */
  async *#pinnedNames(reference: ImageReference, digest: string): AsyncGenerator<string> {
    // The digest of a local build is its id.
    yield* [canonicalImageName(reference), musterTag(digest), digest];
    if (this.#engine.program !== 'podman') return;
    // Podman no longer resolves NAME@DIGEST once that name has moved to another image.
    const listed = await this.#engine.request([
      'images',
      '--all',
      '--format',
      '{{.Digest}} {{.ID}}',
    ]);
    for (const line of listed.split('\n'))
      if (line.startsWith(`${digest} `)) yield line.slice(digest.length + 1);
  }

  /** Builds an image once. Its tag is derived from the context and the options. */
  async #build(
    { abort }: ImageSource,
    context: NonNullable<ImageSource['archive']>,
    options: BuildOptions,
    onProgress: (progress: string) => void,
  ): Promise<string> {
    const tag = musterTag(buildId(context.sha256, options));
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
}

/** Returns the id of the engine's image with this name, or null. */
async function idOf(engine: Engine, name: string): Promise<string | null> {
  return (await inspectUnlessKept(engine, name))?.Id ?? null;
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
