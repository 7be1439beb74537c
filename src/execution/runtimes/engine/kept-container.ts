/**
 * Carries the files of a container over to its next attempt, under Docker or Podman.
 *
 * An engine cannot start a container again with other mounts and another network. The exited container is
 * therefore kept, and the next attempt commits it and starts from that image. `layer` is a directory of
 * `ContainerLayers`, which records the container's name. Every step can be repeated after a crash.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { directoryLabel } from './create-arguments.ts';
import type { Engine } from './engine.ts';

const recordFile = 'container';
/** Each commit adds a layer with a copy of every changed file. After this many, they are merged. */
const commitsMax = 16;
/** Docker allows 125 layers. */
const depthMax = 120;

const tagOf = (layer: string) =>
  `muster-container:${createHash('sha256').update(layer).digest('hex')}`;

/**
 * Inspects an image for a task. Returns null if it holds a kept container's files, because a task could name
 * it by its tag or by a prefix of its id. Earlier commits have no tag, and a merged image has no label.
 */
export async function inspectUnlessKept(engine: Engine, name: string) {
  const image = await engine.inspect('image', name);
  const isKept =
    image?.RepoTags?.some((tag) => /(^|\/)muster-container:[0-9a-f]{64}$/.test(tag)) ||
    image?.Config.Labels?.[directoryLabel]?.includes('/layers/');
  return isKept ? null : image;
}

async function readRecord(layer: string) {
  using files = Directory.open(layer);
  const [name, image] = String((await files.read(recordFile, 1024))?.bytes ?? '').split(' ');
  return name ? { name, image } : undefined;
}

/** Makes `name` the layer's container, and returns the image from which to create it. */
export async function continueContainer(
  engine: Engine,
  layer: string,
  name: string,
  image: string,
): Promise<string> {
  const last = await readRecord(layer);
  const tag = tagOf(layer);
  if (last?.image !== image) await freeContainer(engine, layer);
  else if (await engine.inspect('container', last.name)) {
    await killContainers(engine, last.name);
    await saveContainer(engine, layer, last.name, image);
  }
  using files = Directory.open(layer);
  await files.replaceFile(recordFile, `${name} ${image}`, 0o600);
  await Promise.all([files.sync(recordFile), files.syncEntries()]);
  return last && (await engine.inspect('image', tag)) ? tag : image;
}

async function saveContainer(
  engine: Engine,
  layer: string,
  name: string,
  image: string,
): Promise<void> {
  const tag = tagOf(layer);
  const base = await engine.inspect('image', image);
  const saved = await engine.inspect('image', tag);
  const depthOf = (it: typeof base) => it?.RootFS.Layers.length ?? 0;
  if (depthOf(saved ?? base) < Math.min(depthOf(base) + commitsMax, depthMax))
    await engine.request(['commit', name, tag]);
  else {
    using files = Directory.open(layer);
    await using _ = { [Symbol.asyncDispose]: () => files.remove('files.tar') };
    // Through a pipe, the engine could import the first part of a failed export.
    await engine.request(['export', '--output', join(layer, 'files.tar'), name]);
    await engine.request(['import', join(layer, 'files.tar'), tag]);
  }
  await engine.remove(name);
  // The engine refuses this while the new image is based on the old one.
  if (saved && saved.Id !== (await engine.inspect('image', tag))?.Id)
    await removeCommits(engine, saved.Id, image).catch(() => undefined);
}

/** Deletes the layer's container and image. Rejects with UNAVAILABLE. */
export async function freeContainer(engine: Engine | null, layer: string): Promise<void> {
  const last = await readRecord(layer);
  if (last === undefined) return;
  if (engine === null) throw new MusterError('UNAVAILABLE', 'no container engine is available');
  await engine.remove(last.name);
  if (await engine.inspect('image', tagOf(layer)))
    await removeCommits(engine, tagOf(layer), last.image);
}

/**
 * Deletes an image and the commits beneath it. A plain `rmi` would also delete a base whose tag has moved,
 * which a rollback or a restore may need.
 */
async function removeCommits(engine: Engine, name: string, baseId?: string): Promise<void> {
  const untagged = async (id: string | undefined) => {
    const image = id ? await engine.inspect('image', id) : null;
    return image?.RepoTags?.length ? null : image;
  };
  const removeOnly = (id: string) => succeeds(engine.request(['rmi', '--no-prune', id]));
  const base = await untagged(baseId);
  const top = base && (await engine.inspect('image', name));
  // Podman has had `--no-prune` since version 4.3.
  if (!top || !(await removeOnly(name))) {
    await engine.request(['rmi', name]);
    return;
  }
  let parent = await untagged(top.Parent);
  while (parent && parent.Id !== base.Id && (await removeOnly(parent.Id)))
    parent = await untagged(parent.Parent);
}

/** Kills the running containers whose name contains this text, without removing them. */
export async function killContainers(engine: Engine, name: string): Promise<void> {
  const filters = [`name=${name}`, 'status=running', 'status=paused'];
  const ids = await engine.request([
    'ps',
    '--all',
    '--quiet',
    ...filters.flatMap((it) => ['--filter', it]),
  ]);
  if (ids !== '') await engine.request(['kill', ...ids.split('\n')]);
}
