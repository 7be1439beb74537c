/** The confined process that parses and copies the files of an image. See ../README.md. */

import { statfsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { omissionsOf } from '../../../domain/tasks/file-tree.ts';
import { loadSpecialFileCalls } from '../../../lib/linux/special-files.ts';
import { dispatchTo, type Handlers } from '../../../lib/rpc/operations.ts';
import { serveConfined } from '../../../lib/system/confine.ts';
import { loadTarParser } from '../../../lib/tar-reader.ts';
import { ImageBounds } from '../image-bounds.ts';
import { parseAccounts } from '../model/accounts.ts';
import {
  checkPlatform,
  defaultImageUser,
  ImageConfig,
  parseDocument,
  userOf,
} from '../model/documents.ts';
import { encodeAttributes } from '../model/file-attributes.ts';
import {
  directoriesToCopy,
  imageMountPoints,
  imageNetworkFiles,
  writableCopiesDirectory,
} from '../model/image-paths.ts';
import {
  attributesFile,
  type ContainerDocuments,
  type ImageParts,
  imageOperations,
  outputDirectory,
  rootDirectory,
} from '../protocol.ts';
import { readDecompressed } from './decompress.ts';
import { readArchive } from './image-archive.ts';
import { ImageRoot, type RootFormat } from './image-root.ts';
import { convertToMappedFiles } from './mapped-files.ts';
import { verifyArchive } from './verify-image.ts';
import { copyDirectory, copyWritableDirectories } from './writable-directories.ts';

const volumesMax = 100;

await loadTarParser();
loadSpecialFileCalls();
serveConfined((directory) => dispatchTo(imageOperations, handlersFor(directory)));

function handlersFor(directory: string): Handlers<typeof imageOperations> {
  const bounds = new ImageBounds(() => statfsSync(directory));
  async function extract(parts: ImageParts, format: RootFormat) {
    const config = parseDocument(ImageConfig, parts.config);
    checkPlatform(config, process.arch);
    const path = join(directory, outputDirectory, rootDirectory);
    await mkdir(path);
    const root = new ImageRoot(path, bounds);
    for (const { file, start, size } of parts.layers)
      await root.apply(
        await readDecompressed(join(directory, file), { start, end: start + size }),
        format,
      );
    for (const mountPoint of imageMountPoints) root.ensure(mountPoint, 'directory');
    for (const file of imageNetworkFiles) root.ensure(file, 'file');
    // Docker adds these to every container, and programs test for them.
    root.ensure('/.dockerenv', 'file');
    root.link('/etc/mtab', '/proc/mounts');
    root.enter(config.config?.WorkingDir ?? '/');
    return { root, path, config };
  }
  return {
    readArchive: ({ digest }) =>
      digest === undefined ? readArchive(directory, bounds) : verifyArchive(directory, digest),
    async unpack(parts) {
      const { root, path } = await extract(parts, 'sandbox');
      return { passwd: await addDefaultUser(root, path), ...finish(root) };
    },
    async unpackForContainer(parts) {
      const { root, config } = await extract(parts, 'container');
      const documents = documentsOf(root, config);
      await writeFile(
        join(directory, outputDirectory, attributesFile),
        encodeAttributes(root.attributes),
      );
      return { ...documents, ...finish(root) };
    },
    async unpackForMicrovm(parts) {
      const { root, path, config } = await extract(parts, 'microvm');
      const documents = documentsOf(root, config);
      convertToMappedFiles(path, root.attributes, bounds);
      return { ...documents, ...finish(root) };
    },
    prepareAttempt({ passwd, staging, mountPaths, volumes, ...request }) {
      const config = parseDocument(ImageConfig, request.config);
      const user = userOf(config, passwd);
      const root = join(directory, rootDirectory);
      for (const [name, imagePath] of Object.entries(volumes))
        copyDirectory(root, imagePath, join(directory, staging, name));
      const written = ['/var', user.home, ...Object.keys(config.config?.Volumes ?? {})];
      const target = join(directory, staging, writableCopiesDirectory);
      const copies = copyWritableDirectories(root, directoriesToCopy(written, mountPaths), target);
      return { config: commandSettingsOf(config), user, ...copies };
    },
  };
}

function finish(root: ImageRoot) {
  root.finish();
  return omissionsOf(root.omitted);
}

/** Reads the settings of a container or a microVM, and adds the file for its host name. */
function documentsOf(root: ImageRoot, config: ImageConfig): ContainerDocuments {
  const accounts = parseAccounts(root.text('/etc/passwd'), root.text('/etc/group'));
  root.ensure('/etc/hostname', 'file');
  const { User = '' } = config.config ?? {};
  const settings = { ...commandSettingsOf(config).config, User };
  return { config: { config: settings }, accounts };
}

/** Omits all fields that the parent process does not need, such as the image's history and labels. */
function commandSettingsOf({ config }: ImageConfig): ImageConfig {
  const {
    Env = null,
    Entrypoint = null,
    Cmd = null,
    WorkingDir = '',
    StopSignal = '',
    Healthcheck = null,
    Shell = null,
  } = config ?? {};
  const volumes = Object.keys(config?.Volumes ?? {})
    .slice(0, volumesMax)
    .map((path) => [path, {}] as const);
  return {
    config: {
      Env,
      Entrypoint,
      Cmd,
      WorkingDir,
      StopSignal,
      Healthcheck,
      Shell,
      Volumes: Object.fromEntries(volumes),
    },
  };
}

/**
 * Adds the default user to the image's /etc/passwd, so that user lookups succeed. Returns the
 * file's content.
 */
async function addDefaultUser(image: ImageRoot, root: string): Promise<string> {
  const passwd = image.text('/etc/passwd');
  const { uid, name } = defaultImageUser;
  if (passwd === '' || new RegExp(`^[^:]*:[^:]*:${uid}:`, 'm').test(passwd)) return passwd;
  const end = passwd.endsWith('\n') ? '' : '\n';
  const text = `${passwd}${end}${name}:x:${uid}:${uid}:${name}:/work:/bin/sh\n`;
  image.ensure('/etc/passwd', 'file');
  await writeFile(join(root, 'etc', 'passwd'), text);
  return text;
}
