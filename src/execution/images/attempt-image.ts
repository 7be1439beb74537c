/**
 * Prepares an unpacked image for one attempt: its mount points, its writable directories and the
 * initial content of its volumes.
 *
 * A confined process with the attempt's uid copies the needed files from the image. It writes them
 * to a staging directory next to the image's root, so that it needs access to only one directory
 * tree. After the process has exited, the copies are moved into place.
 */

import { basename, dirname, join } from 'node:path';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { enclosingMount } from '../../domain/tasks/mount-points.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { InputOf } from '../../lib/rpc/operations.ts';
import { Slots } from '../../lib/slots.ts';
import { startConfinedHelper } from '../../lib/system/confined-process.ts';
import { runProgram } from '../../lib/system/programs.ts';
import type { ImageConfig, ImageUser } from './model/documents.ts';
import {
  directoriesToCopy,
  isWithin,
  normalise,
  type WritableDirectories,
  writableCopiesDirectory,
} from './model/image-paths.ts';
import {
  AttemptFiles,
  type imageOperations,
  invalidResult,
  rootDirectory,
  validResult,
} from './protocol.ts';

export interface AttemptRequest {
  /** The attempt directory. */
  readonly directory: string;
  /** Undefined if the attempt shares this process's uid. */
  readonly uid: number | undefined;
  /** The mount points of all volumes and host directories. */
  readonly mountPaths: readonly string[];
  /** Those of `mountPaths` at which a file is mounted. */
  readonly filePaths?: readonly string[];
  /**
   * Mount point → the host directory for the volume's initial content. No task may control that directory's
   * parent.
   */
  readonly volumes: Readonly<Record<string, string>>;
}

export interface AttemptImage {
  readonly config: ImageConfig;
  readonly user: ImageUser;
  /**
   * The image directories that were copied for this attempt. The copies' paths are relative to the
   * attempt directory.
   */
  readonly writableCopies: WritableDirectories;
}

/**
 * Limits concurrent copy processes. Unpacking has a separate limit, so that a launch does not wait
 * for a large image.
 */
const slots = new Slots(8);
const copyTimeoutMs = 30 * 60_000;

/**
 * Matches paths in the directories where programs look for executables, libraries and
 * configuration. No mount point is created there, because other attempts share the image.
 */
const systemDirectory = /^\/(?:bin|etc|lib\w*|opt|sbin|usr)\//;

/** @param image The image's directory in the store. */
export async function prepareAttemptImage(
  image: Directory,
  documents: { readonly config: string; readonly passwd: string },
  { directory, uid, mountPaths, filePaths = [], volumes }: AttemptRequest,
  clock: Clock,
): Promise<AttemptImage> {
  using root = image.openDirectory(rootDirectory);
  for (const mountPath of mountPaths.filter(isInImage)) {
    // A nested mount point is in the outer mount, not in the image.
    if (enclosingMount(mountPath, mountPaths) === undefined)
      await ensureMountPoint(root, mountPath, filePaths.includes(mountPath));
  }
  const toFill = await volumesToFill(root, volumes);
  const path = join('staging', basename(directory));
  await image.makeDirectory('staging', 0o711);
  await image.chmod('staging', 0o711);
  await image.removeTreeSafely(path);
  try {
    await createStaging(
      image,
      path,
      [writableCopiesDirectory, ...toFill.map(({ name }) => name)],
      uid,
    );
    const files = await copyFiles(image, uid, clock, {
      ...documents,
      staging: path,
      mountPaths: [...mountPaths],
      volumes: Object.fromEntries(toFill.map(({ name, mountPath }) => [name, mountPath])),
    });
    using staging = image.openDirectory(path);
    checkCopies(files, root, staging, mountPaths);
    await moveTree(staging, writableCopiesDirectory, join(directory, writableCopiesDirectory), uid);
    for (const { name, target } of toFill) await moveTree(staging, name, target, uid);
    const { config, user, readOnlyPaths } = files;
    const copied = files.copied.map(
      (it, index) => [join(writableCopiesDirectory, String(index)), it] as const,
    );
    return { config, user, writableCopies: { copied, readOnlyPaths } };
  } finally {
    await image.removeTreeSafely(path);
  }
}

/**
 * Whether a mount point lies in the image. Paths under /work are in the attempt's work directory
 * instead.
 */
function isInImage(mountPath: string): boolean {
  return !mountPath.startsWith('/work/');
}

/**
 * Ensures that a mount point exists, because the image is read-only inside the sandbox. No confined process
 * can write to an unpacked image, so this process creates it.
 */
async function ensureMountPoint(
  root: Directory,
  mountPath: string,
  isFile: boolean,
): Promise<void> {
  let path = '';
  for (const part of mountPath.split('/').filter(Boolean)) {
    path = join(path, part);
    const found = root.stat(path);
    if (isFile && `/${path}` === mountPath) {
      if (found?.isFile()) return;
      if (!found && !systemDirectory.test(mountPath)) return await root.writeFile(path, '', 0o644);
      throw new MusterError('INVALID_ARGUMENT', `the image has no regular file at ${mountPath}`, {
        details:
          'this node cannot add a mount point there; use a node that runs as root with runc, Docker or Podman',
      });
    }
    if (found === undefined && !systemDirectory.test(mountPath)) {
      await root.makeDirectory(path, 0o755);
      await root.chmod(path, 0o755);
    } else if (!found?.isDirectory()) {
      throw new MusterError('INVALID_ARGUMENT', `the image has no directory at ${mountPath}`, {
        details: `/${path} ${found ? 'is a file or a symbolic link' : 'does not exist'}`,
        suggestion: 'mount the volume at another path',
      });
    }
  }
}

/**
 * Returns the volumes that are empty and whose mount point has files in the image. As in Docker,
 * such a volume starts with a copy of those files.
 */
async function volumesToFill(root: Directory, volumes: AttemptRequest['volumes']) {
  const toFill: { name: string; mountPath: string; target: string }[] = [];
  for (const [mountPath, target] of Object.entries(volumes)) {
    if (!isInImage(mountPath) || toFill.some((other) => other.target === target)) continue;
    if (!root.stat(mountPath.slice(1))?.isDirectory()) continue;
    if ((await root.list(mountPath.slice(1))).length === 0) continue;
    using volume = Directory.open(dirname(target));
    if ((await volume.list(basename(target))).length === 0)
      toFill.push({ name: `volume-${toFill.length}`, mountPath, target });
  }
  return toFill;
}

/**
 * Creates the staging directory. The confined process owns the subdirectories in `names` and can
 * fill them, but cannot replace them.
 */
async function createStaging(
  image: Directory,
  path: string,
  names: readonly string[],
  uid: number | undefined,
) {
  for (const name of names) {
    await image.makeDirectory(join(path, name), 0o755);
    await image.chmod(join(path, name), 0o755);
    if (uid !== undefined) await image.chown(join(path, name), uid, uid);
  }
  if (uid !== undefined) await image.chown(path, 0, uid);
  await image.chmod(path, uid === undefined ? 0o700 : 0o750);
}

async function copyFiles(
  directory: Directory,
  uid: number | undefined,
  clock: Clock,
  request: InputOf<typeof imageOperations.prepareAttempt>,
): Promise<AttemptFiles> {
  await using helper = await startConfinedHelper<typeof imageOperations>('__image', {
    name: 'the process that copies files from the image',
    directory,
    uid,
    slots,
    memoryBytesMax: driverLimits.imageProcessBytesMax,
    timeoutMs: copyTimeoutMs,
    clock,
  });
  return validResult(AttemptFiles, await helper.call('prepareAttempt', request));
}

/** Throws unless every path that the sandbox will mount is permitted and contains no symbolic link. */
export function checkCopies(
  { copied, readOnlyPaths }: Pick<AttemptFiles, 'copied' | 'readOnlyPaths'>,
  root: Directory,
  staging: Directory,
  mountPaths: readonly string[],
): void {
  const permitted = directoriesToCopy(copied, mountPaths);
  const isValidCopy = (path: string, index: number) =>
    path === permitted[index] &&
    root.stat(path.slice(1))?.isDirectory() &&
    staging.stat(join(writableCopiesDirectory, String(index)))?.isDirectory();
  const isValidReadOnlyPath = (path: string) => {
    const index = copied.findIndex((outer) => isWithin(path, outer));
    const copy = join(writableCopiesDirectory, String(index), path.slice(copied[index]?.length));
    const ends = [root.stat(path.slice(1)), staging.stat(copy)];
    return (
      index >= 0 &&
      path === normalise(path) &&
      ends.every((it) => it?.isFile() || it?.isDirectory())
    );
  };
  if (!copied.every(isValidCopy) || !readOnlyPaths.every(isValidReadOnlyPath))
    throw invalidResult();
}

/** Moves a staged directory to a path that is missing or an empty directory. */
export async function moveTree(
  staging: Directory,
  name: string,
  target: string,
  uid: number | undefined,
) {
  using parent = Directory.open(dirname(target));
  try {
    return await staging.rename(name, basename(target), parent);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== 'EXDEV' && code !== 'EBUSY') throw error;
  }
  // The target is on another file system, so copy the tree. `cp` runs under the attempt's uid,
  // which owns both trees.
  await parent.makeDirectory(basename(target), 0o755);
  if (uid !== undefined) await parent.chown(basename(target), uid, uid);
  using from = staging.openDirectory(name);
  using to = parent.openDirectory(basename(target));
  const user =
    uid === undefined ? [] : ['setpriv', `--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
  const [program, ...args] = [...user, 'cp', '-a', '/proc/self/fd/3/.', '/proc/self/fd/4/'];
  try {
    await runProgram(program, args, { descriptors: [from.fd, to.fd], timeoutMs: copyTimeoutMs });
  } catch {
    await parent.empty(basename(target));
    throw new MusterError('UNAVAILABLE', 'copying files from the image to a volume failed', {
      suggestion: 'check that the disk with the volumes has free space',
    });
  }
}
