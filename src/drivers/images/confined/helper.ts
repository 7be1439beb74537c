/** The confined process that parses and copies the files of an image. See ../README.md. */
import { statfsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { dispatchTo, type Handlers } from '../../../lib/rpc/operations.ts';
import { serveConfined } from '../../../lib/system/confine.ts';
import { loadTarParser } from '../../../lib/tar-reader.ts';
import { ImageBounds } from '../image-bounds.ts';
import {
  checkPlatform,
  defaultImageUser,
  ImageConfig,
  parseDocument,
  userOf,
} from '../model/documents.ts';
import {
  directoriesToCopy,
  imageMountPoints,
  imageNetworkFiles,
  writableCopiesDirectory,
} from '../model/image-paths.ts';
import { imageOperations, outputDirectory, rootDirectory } from '../protocol.ts';
import { readDecompressed } from './decompress.ts';
import { readArchive } from './image-archive.ts';
import { ImageRoot } from './image-root.ts';
import { verifyArchive, verifyManifests } from './verify-image.ts';
import { copyDirectory, copyWritableDirectories } from './writable-directories.ts';

process.umask(0o022);
await loadTarParser();
serveConfined((directory) => dispatchTo(imageOperations, handlersFor(directory)));

function handlersFor(directory: string): Handlers<typeof imageOperations> {
  const bounds = new ImageBounds(() => statfsSync(directory));
  return {
    readArchive: ({ digest }) =>
      digest === undefined ? readArchive(directory, bounds) : verifyArchive(directory, digest),
    verifyManifests: ({ digest, image }) => verifyManifests(digest, image),
    async unpack(parts) {
      const config = parseDocument(ImageConfig, parts.config);
      checkPlatform(config, process.arch);
      const path = join(directory, outputDirectory, rootDirectory);
      await mkdir(path);
      const root = new ImageRoot(path, bounds);
      for (const { file, start, size } of parts.layers)
        await root.apply(
          await readDecompressed(join(directory, file), { start, end: start + size }),
        );
      for (const mountPoint of imageMountPoints) root.ensure(mountPoint, 'directory');
      for (const file of imageNetworkFiles) root.ensure(file, 'file');
      root.enter(config.config?.WorkingDir ?? '/');
      return { passwd: await addDefaultUser(root, path) };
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

/** Omits all fields that the parent process does not need, such as the image's history and labels. */
function commandSettingsOf({ config }: ImageConfig): ImageConfig {
  const {
    Env = null,
    Entrypoint = null,
    Cmd = null,
    WorkingDir = '',
    StopSignal = '',
  } = config ?? {};
  return { config: { Env, Entrypoint, Cmd, WorkingDir, StopSignal } };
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
