import { randomUUID } from 'node:crypto';
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { unpacked, unusable } from '../images/image-archive.ts';
import { redactHostPaths } from '../images/model/redact-host-paths.ts';
import {
  type ImageReference,
  isOnThisMachine,
  parseImageName,
  wholeName,
} from '../images/model/reference.ts';
import { pullProblem } from '../images/model/registry-errors.ts';
import { ImageBounds } from '../images/packed-image.ts';
import {
  alsoBecause,
  archiveOf,
  digestOf,
  entriesOf,
  partsOf,
  receiveImage,
} from '../images/peer-image.ts';
import { Repository } from '../images/registry.ts';
import { manifestsOf } from '../images/registry-image.ts';
import type { HeldImage, ImageSource } from '../ports.ts';
import type { Engine } from './engine.ts';

const documentsPrefix = 'documents-';
/** What a registry may take for them: nobody waits that could give it up. */
const documentsMs = 60_000;
const documentsFile = (digest: string) => `${documentsPrefix}${digest.replace('sha256:', '')}`;

/** Images as the engine of this machine has them: brought from registries, other machines and files. */
export class EngineImages {
  readonly #engine: Engine;
  /** For what has to be known of them beside what the engine keeps. */
  readonly #directory: string;
  readonly #clock: Clock;

  constructor(engine: Engine, directory: string, clock: Clock) {
    this.#engine = engine;
    this.#directory = directory;
    this.#clock = clock;
  }

  async bring(image: ImageSource, tell: (progress: string) => void): Promise<string> {
    const engine = this.#engine;
    if (image.archive) return await this.#load(image.name, image.archive);
    const reference = parseImageName(image.name);
    // What has a digest never changes.
    const known = reference?.digest && (await idOf(engine, ownName(reference.digest)));
    if (known) return known;
    const name = reference && engine.program === 'podman' ? wholeName(reference) : image.name;
    let layers = 0;
    let done = 0;
    const hear = (line: string) => {
      if (line.endsWith(': Pulling fs layer')) layers += 1;
      if (!line.endsWith(': Pull complete')) return;
      done += 1;
      tell(`fetching ${name}: ${done} of ${layers} layers`);
    };
    // Docker does so by itself.
    const isPlain = engine.program === 'podman' && reference && isOnThisMachine(reference);
    try {
      await engine.follow(
        ['pull', ...(isPlain ? ['--tls-verify=false'] : []), name],
        hear,
        image.abort,
      );
    } catch (error) {
      // What is here can be run while the registry is away.
      const last = await idOf(engine, name);
      if (last !== null) return last;
      const said = toMusterError(error).details ?? '';
      const problem = (reference && pullProblem(reference, said)) ?? error;
      return await this.#ofMember(image, tell, problem);
    }
    if (reference?.digest) void this.#documentsOf(reference, reference.digest);
    return (await idOf(engine, name)) ?? noImage(name);
  }

  /**
   * What another machine of the cluster has by this name, or had when it was asked last.
   * @param problem why its registry does not give it: thrown when there is none
   */
  async #ofMember(
    { name, fromMember, abort, account = '' }: ImageSource,
    tell: (progress: string) => void,
    problem: unknown,
  ): Promise<string> {
    const engine = this.#engine;
    const reference = parseImageName(name);
    if (reference === undefined) throw problem;
    // What one machine has said for its own people holds for nobody else.
    const lastName = ownName(digestOf(`${wholeName(reference)}\n${account}`));
    const image = (await fromMember?.()) ?? '';
    if (typeof image === 'string') {
      const last = await idOf(engine, lastName);
      if (last !== null) return last;
      throw alsoBecause(problem, image);
    }
    const known = await idOf(engine, ownName(image.digest));
    if (known) {
      image.body.destroy();
      return known;
    }
    const directory = this.#directory;
    const place = join(directory, `coming-${randomUUID()}`);
    try {
      const bounds = new ImageBounds(directory);
      const told = (progress: string) => tell(`fetching ${name}: ${progress}`);
      const parts = await receiveImage(image, place, { bounds, tell: told, stop: abort });
      // Only what was proven: there may be more in the file.
      const archive = Readable.from(archiveOf({ ...parts, documents: [] }, directory));
      const [id = ''] = await loadedNames(name, engine.request(['load'], 0, archive));
      if (parts.documents.length > 0) await this.#keepDocuments(image.digest, parts.documents);
      for (const own of [ownName(image.digest), lastName]) await engine.request(['tag', id, own]);
      return id;
    } catch (error) {
      throw redactHostPaths(error);
    } finally {
      await rm(place, { force: true });
    }
  }

  async find(name: string): Promise<HeldImage | null> {
    const found = await this.#held(name);
    return found && { digest: found.digest, sizeBytes: found.sizeBytes };
  }

  async pack(name: string): Promise<Readable> {
    const found = await this.#held(name);
    if (found === null) return noImage(name);
    const archive = this.#engine.read(['save', found.id]);
    async function* proven({ documents }: { readonly documents: readonly string[] }) {
      yield* entriesOf(documents);
      yield* archive;
    }
    return Readable.from(proven(found), { objectMode: false });
  }

  async #held(
    name: string,
  ): Promise<(HeldImage & { readonly id: string; readonly documents: readonly string[] }) | null> {
    const reference = parseImageName(name);
    if (!reference) return null;
    const { digest } = reference;
    const tagged = wholeName({ ...reference, digest: null });
    // Podman calls so what was built here.
    const names = [tagged, `localhost/${tagged.replace(/^docker\.io\/(library\/)?/, '')}`];
    const pinned = digest === null ? [] : [wholeName(reference), ownName(digest)];
    for (const each of [...pinned, ...names]) {
      const image = await this.#engine.inspect('image', each);
      if (image === null) continue;
      const { Id: id, Size: sizeBytes } = image;
      const own = id.startsWith('sha256:') ? id : `sha256:${id}`;
      const found = { id, digest: digest ?? own, sizeBytes };
      if (found.digest === own) return { ...found, documents: [] };
      const documents = pinned.includes(each) && (await this.#documentsOf(reference, found.digest));
      if (documents) return { ...found, documents };
    }
    return null;
  }

  /**
   * What leads from a digest to the image: engines forget it, and without it no other machine would believe
   * this one. Null: its registry does not say it now. Never rejects.
   */
  async #documentsOf(reference: ImageReference, digest: string): Promise<readonly string[] | null> {
    const text = await readFile(join(this.#directory, documentsFile(digest)), 'utf8').catch(
      () => '',
    );
    try {
      // Written by `#keepDocuments`.
      if (text !== '') return JSON.parse(text) as readonly string[];
      const stop = AbortSignal.timeout(documentsMs);
      const repository = new Repository(reference, this.#clock, stop);
      const { documents } = await manifestsOf(repository, digest);
      await this.#keepDocuments(digest, documents);
      return documents;
    } catch {
      return null;
    }
  }

  async #keepDocuments(digest: string, documents: readonly string[]): Promise<void> {
    const directory = this.#directory;
    await writeFile(join(directory, documentsFile(digest)), JSON.stringify(documents), {
      mode: 0o600,
    });
    const all = (await readdir(directory)).filter((name) => name.startsWith(documentsPrefix));
    if (all.length <= limits.imageDocumentsKeptMax) return;
    const ages = all.map(async (name) => {
      const { mtimeMs } = await stat(join(directory, name));
      return { name, mtimeMs };
    });
    const [oldest] = (await Promise.all(ages)).toSorted((a, b) => a.mtimeMs - b.mtimeMs);
    if (oldest) await rm(join(directory, oldest.name), { force: true });
  }

  /** Once: which image came of a file stands in a note. */
  async #load(
    name: string,
    { sha256, fetch }: NonNullable<ImageSource['archive']>,
  ): Promise<string> {
    const engine = this.#engine;
    const note = join(this.#directory, sha256);
    const known = await readFile(note, 'utf8').catch(() => '');
    const last = known === '' ? null : await idOf(engine, known);
    if (last !== null) return last;
    const place = join(this.#directory, `coming-${randomUUID()}`);
    try {
      const path = await unpacked(await fetch(), place, new ImageBounds(this.#directory));
      // What an archive calls itself is not what people of this machine mean by that name: an engine would
      // give it their names as it reads them, and keep them when it cannot read on.
      const nameless = Readable.from(archiveOf(await partsOf(path), dirname(path)));
      const [id = ''] = await loadedNames(name, engine.request(['load'], 0, nameless));
      await engine.request(['tag', id, ownName(sha256)]);
      await writeFile(note, id);
      return id;
    } catch (error) {
      throw unusable(name, error);
    } finally {
      await rm(place, { force: true });
    }
  }
}

/** It was removed by somebody since it was found or brought. */
export function noImage(name: string): never {
  throw new MusterError('NOT_FOUND', 'the image is not here any more', { details: name });
}

/** The id of what the engine has by this name; null: nothing. */
async function idOf(engine: Engine, name: string): Promise<string | null> {
  return (await engine.inspect('image', name))?.Id ?? null;
}

/** What Muster has brought is called so: no name of people's own leads there. */
function ownName(digest: string): string {
  return `muster-image:${digest.replace('sha256:', '')}`;
}

/** What an engine calls the images that it has just loaded. */
async function loadedNames(name: string, loading: Promise<string>): Promise<readonly string[]> {
  try {
    const said = await loading;
    return [...said.matchAll(/Loaded image(?: ID|\(s\))?: (\S+)/g)].map(([, it = '']) => it);
  } catch (error) {
    const { details = '' } = error instanceof MusterError ? error : {};
    throw new MusterError('INVALID_ARGUMENT', `the image ${name} cannot be used`, { details });
  }
}
