/** Reads and unpacks a downloaded image in a confined process, and checks the files that it leaves. */

import type { Stats } from 'node:fs';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { Slots } from '../../lib/slots.ts';
import { startConfinedHelper } from '../../lib/system/confined-process.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { Download, DownloadContext, ImageProcess } from './download.ts';
import { type AttributeTable, decodeAttributes } from './model/file-attributes.ts';
import { imageMountPoints, imageNetworkFiles } from './model/image-paths.ts';
import {
  attributesFile,
  ContainerDocuments,
  type ImageFormat,
  type ImageParts,
  type imageOperations,
  invalidResult,
  outputDirectory,
  packedFile,
  rootDirectory,
  UnpackResult,
  validResult,
} from './protocol.ts';

const attributesBytesMax = 256 << 20;
const slots = new Slots(driverLimits.concurrentUnpacksMax);

/** Downloads and verifies an image, and returns the location of its parts in the context's directory. */
export function readImage(download: Download, context: DownloadContext): Promise<ImageParts> {
  return withImageProcess(download, context, async (_, parts) => parts);
}

/**
 * Like `readImage`, but also creates `rootDirectory`, which no other user can reach or change.
 *
 * @param format Only for a container do the files keep their owners and modes, including setuid bits.
 * @returns `documents` is the image's /etc/passwd for a sandbox, or `ContainerDocuments` as JSON.
 */
export async function unpackImage(
  download: Download,
  context: DownloadContext,
  format: ImageFormat = 'sandbox',
): Promise<{ readonly parts: ImageParts; readonly documents: string }> {
  const { directory } = context;
  const result = await withImageProcess(download, context, async (helper, parts) => {
    const operation = format === 'container' ? 'unpackForContainer' : 'unpackForMicrovm';
    const isSandbox = format === 'sandbox';
    const unpacked = await helper.call(isSandbox ? 'unpack' : operation, parts);
    const valid = isSandbox
      ? validResult(UnpackResult, unpacked)
      : validResult(ContainerDocuments, unpacked);
    if (valid.omitted) context.onProgress(`omitted from the image: ${valid.omitted}`, true);
    return {
      parts,
      documents: isSandbox && 'passwd' in valid ? valid.passwd : JSON.stringify(valid),
    };
  });
  let attributes: AttributeTable | undefined;
  if (format === 'container') {
    await directory.chmod('', 0o700);
    const file = await directory.read(`${outputDirectory}/${attributesFile}`, attributesBytesMax);
    if (!file || file.stats.size > attributesBytesMax) throw invalidResult();
    attributes = decodeAttributes(file.bytes);
  }
  await directory.rename(`${outputDirectory}/${rootDirectory}`, rootDirectory);
  await directory.removeTreeSafely(outputDirectory);
  await sealImageRoot(directory, attributes);
  await directory.remove(packedFile);
  return result;
}

/**
 * Downloads the image, and then runs `work` with a confined process. The process starts only after
 * the download, so that a slow sender does not count against the limit on concurrent unpacks.
 */
async function withImageProcess<Result>(
  download: Download,
  context: DownloadContext,
  work: (helper: ImageProcess, parts: ImageParts) => Promise<Result>,
): Promise<Result> {
  const { directory, clock, stop: signal } = context;
  const readParts = await download(context);
  const uid = serviceUids.files;
  await directory.makeDirectory(outputDirectory, 0o700);
  if (process.getuid?.() === 0) {
    await directory.chown(outputDirectory, uid, uid);
    await directory.chown('', 0, uid);
    await directory.chmod('', 0o750);
  }
  await using helper = await startConfinedHelper<typeof imageOperations>('__image', {
    name: 'the process that unpacks the image',
    directory,
    uid,
    slots,
    memoryBytesMax: driverLimits.imageProcessBytesMax,
    timeoutMs: driverLimits.imageUnpackMsMax,
    clock,
    signal,
  });
  return await work(helper, await readParts(helper));
}

/**
 * Resets the owners and modes of the files in `rootDirectory`, because the confined process that
 * created them is not trusted. Throws for special files and missing mount points.
 *
 * @param attributes The owners and modes to use instead of the defaults.
 */
export async function sealImageRoot(
  directory: Directory,
  attributes?: AttributeTable,
): Promise<void> {
  const owner = process.getuid?.() === 0 ? { uid: 0 } : {};
  const isComplete = await directory.changeTree(rootDirectory, (stats: Stats) => {
    const isPlain = stats.isFile() || stats.isDirectory() || stats.isSymbolicLink();
    if (!isPlain && !(attributes && stats.isFIFO())) throw invalidResult();
    const mode = stats.isFile() && (stats.mode & 0o111) === 0 ? 0o644 : 0o755;
    return attributes?.get(stats.ino) ?? { ...owner, mode };
  });
  const statOf = (path: string) => directory.stat(`${rootDirectory}${path}`);
  const hasMountPoints =
    imageMountPoints.every((path) => statOf(path)?.isDirectory()) &&
    imageNetworkFiles.every((path) => statOf(path)?.isFile());
  if (!isComplete || !hasMountPoints) throw invalidResult();
}
