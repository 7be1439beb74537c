/** Decides how each of an attempt's directories reaches its container. */

import { basename, dirname, join } from 'node:path';
import { toolboxMount } from '../../../domain/tasks/toolbox.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { OciPrograms } from '../../exec-driver/host/host-types.ts';
import { secretFiles, secretsMountPath } from '../../exec-driver/launch/secret-files.ts';
import type { ContainerImage } from '../../images/image-store.ts';
import { type ContainerUser, containerIdMax } from '../../images/model/accounts.ts';
import { normalise, writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { prepareBindMounts, seedVolumes, spareGroupCount } from '../../mounts/bind-mounts.ts';
import { prepareToolbox, toolboxName } from '../../mounts/toolbox.ts';
import type { Launch } from '../../ports.ts';
import type { VolumeDirectories } from '../../volumes/volumes.ts';
import { fillVolume } from './fill-volumes.ts';
import { bundleDirectory, type PlannedBind, plainRootDirectory } from './model/mount-plan.ts';
import type { ContainerBind } from './runtime-config.ts';
import { makeOverlayDirectories } from './support.ts';

export interface MountRequest {
  readonly volumes: VolumeDirectories;
  readonly programs: OciPrograms;
  readonly launch: Launch;
  readonly image: ContainerImage;
  readonly user: ContainerUser;
  /** The attempt's uid on the host. */
  readonly uid: number;
  /** The host id of root in the container. */
  readonly rootId: number;
  readonly secretsDirectory: string | undefined;
}

/** Collects the mounts that root attaches to the bundle, and those that runc makes in the container. */
export class ContainerMounts {
  readonly planned: PlannedBind[] = [];
  readonly binds: ContainerBind[] = [];
  /** See `PreparedMounts`. */
  writable: readonly string[] = [];
  /** See `ContainerLayers`. */
  layer: string | undefined;

  /** Adds a mount whose source runc can reach with its own permissions. */
  direct(source: string, target: string, isReadOnly: boolean): void {
    this.binds.push({ source, target, isReadOnly });
  }

  /** Adds a mount whose source only root can reach. */
  attached(source: Omit<PlannedBind, 'name'>, target: string): void {
    const name = `mount-${this.planned.length}`;
    this.planned.push({ ...source, name });
    this.direct(join(bundleDirectory, name), target, source.isReadOnly);
  }
}

/** Debian reserves the ids from here to 65533, so images do not use them. */
const firstSpareGroup = 65_000;

/** The groups in the container as which shares show the supplementary groups of an account. */
export function spareGroupsOf(launch: Launch, { gid }: ContainerUser): readonly number[] {
  const count = spareGroupCount(launch);
  const candidates = Array.from({ length: count + 1 }, (_, at) => firstSpareGroup + at);
  return candidates.filter((it) => it !== gid).slice(0, count);
}

/** Initialises the launch's volumes, and returns all mounts apart from the network files. */
export async function prepareMounts(request: MountRequest): Promise<ContainerMounts> {
  const { volumes, programs, launch, image, user, uid, rootId, secretsDirectory } = request;
  const { directory, container: options = {} } = launch;
  const mounts = new ContainerMounts();
  const writable = { isMapped: true, isReadOnly: false };
  mounts.planned.push(
    { base: image.root, path: '', name: 'image', isMapped: true, isReadOnly: true },
    {
      base: directory,
      path: writableCopiesDirectory,
      name: 'attempt',
      ...writable,
      isMapped: false,
    },
  );
  for (const name of Object.values(launch.volumes ?? {}))
    await adoptVolume(volumes, name, async () => user);
  // A read-only container must not find links of an earlier one in `plainRootDirectory`.
  if (launch.containerId && !options.read_only) {
    mounts.layer = await volumes.layers.claim(launch.containerId, basename(directory));
    const path = await prepareLayer(mounts.layer, launch.image ?? '');
    mounts.planned.push({ base: mounts.layer, path, name: 'layer', ...writable });
  }
  const groups = spareGroupsOf(launch, user);
  const mounter = { kind: 'oci', rootId, user: { ...user, groups } } as const;
  for (const [target, staging] of Object.entries(await seedVolumes(volumes, launch, mounter)))
    await fillVolume(programs, { uid, rootId }, image.root, target, staging);
  const prepared = await prepareBindMounts(volumes, launch, mounter);
  mounts.writable = prepared.writable;
  for (const { source, target, isReadOnly, kind } of prepared.binds) {
    // runc opens a read-only share itself, so the permissions of the directories in it apply.
    if (kind === 'share' && launch.mountOptions?.[target]?.share === undefined)
      mounts.direct(source, target, true);
    // The mount helper runs as root, and must not wait for another node.
    else if (kind === 'remote') mounts.direct(source, target, isReadOnly);
    else {
      const place = { base: dirname(source), path: basename(source) };
      mounts.attached({ ...place, isMapped: kind !== 'share', isReadOnly }, target);
    }
  }
  for (const { source, target, read_only = false } of options.host_paths ?? [])
    mounts.direct(source, target, read_only);
  for (const { source, target } of launch.gpuBinds ?? []) {
    const place = { base: dirname(source), path: basename(source) };
    mounts.attached({ ...place, isMapped: false, isReadOnly: true }, target);
  }
  if (secretsDirectory !== undefined) {
    const source = { base: secretsDirectory, path: secretFiles.files };
    mounts.attached({ ...source, isMapped: false, isReadOnly: true }, secretsMountPath);
  }
  if (await prepareToolbox(launch, mounts.binds))
    mounts.attached(
      { base: directory, path: toolboxName, isMapped: false, isReadOnly: true },
      toolboxMount,
    );
  const taken = () => [
    ...mounts.binds.map(({ target }) => target),
    ...Object.keys(options.tmpfs ?? {}),
  ];
  // An overlay cannot be ID-mapped, so its files already have the container's host ids.
  const work = { base: directory, path: 'work', ...writable, isMapped: !launch.trees };
  const hasWork = !launch.containerId || launch.replica !== undefined;
  if (hasWork && !taken().includes('/work')) mounts.attached(work, '/work');
  // As in Docker, the image's volumes stay writable in a read-only container.
  using root = Directory.open(image.root);
  for (const path of options.read_only ? Object.keys(image.config.config?.Volumes ?? {}) : []) {
    const target = normalise(path);
    if (target !== '' && !taken().includes(target) && root.stat(target.slice(1))?.isDirectory())
      mounts.direct(join(plainRootDirectory, target), target, false);
  }
  return mounts;
}

/** Returns the directory of the layer's overlay. The changes to another image are discarded. */
async function prepareLayer(path: string, image: string): Promise<string> {
  using layer = Directory.open(path);
  const overlay = join('overlay', image);
  if (layer.stat(overlay)) return overlay;
  await layer.removeTreeSafely('overlay');
  await makeOverlayDirectories(layer, 'overlay/new', 0);
  await layer.rename('overlay/new', overlay);
  return overlay;
}

/**
 * Gives a volume to the container's user if a sandbox used it last. Its files then belong to an
 * attempt's uid, which does not exist in a container.
 */
export async function adoptVolume(
  volumes: VolumeDirectories,
  volumeName: string,
  findUser: () => Promise<ContainerUser>,
  idMax = containerIdMax,
): Promise<void> {
  const files = volumes.filesOf(volumeName);
  using volume = Directory.open(dirname(files));
  const name = basename(files);
  if ((volume.stat(name)?.uid ?? 0) <= idMax) return;
  if (volumes.isShared(volumeName)) {
    throw new MusterError(
      'UNSATISFIABLE',
      `a task without an image is using the volume ${volumeName}`,
      {
        details: 'its files belong to that task; stop it, or start the container first',
      },
    );
  }
  const { uid, gid } = await findUser();
  // The top directory changes last, so that an interrupted change is repeated.
  await volume.changeTree(name, (stats, depth) =>
    depth > 0 && stats.uid > idMax ? { uid, gid } : {},
  );
  await volume.chown(name, uid, gid);
}
