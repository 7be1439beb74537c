/** Writes a build context as a tar archive. Equal content gives an equal archive, so nothing is rebuilt. */
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { lstat, readdir, readFile, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { pack } from 'tar-stream';
import { parseDockerignore } from '../../apps/compose/model/dockerignore.ts';
import { pathWithin } from '../../apps/compose/model/loader/paths.ts';
import { addedDockerfile } from '../../apps/compose/model/translate/deploy.ts';
import type { BuildContext } from '../../apps/compose/model/translate/draft.ts';
import { fileError } from '../../client/errors.ts';
import { readSmallFile } from '../../client/small-file.ts';
import { decodeText } from '../../lib/text.ts';

export async function writeBuildContext(
  { directory, dockerfile }: BuildContext,
  destination: string,
): Promise<void> {
  const optional = (path: string) =>
    existsSync(path) ? decodeText(readSmallFile(path), path) : undefined;
  const ownRules = 'path' in dockerfile ? optional(`${dockerfile.path}.dockerignore`) : undefined;
  const rules = parseDockerignore(ownRules ?? optional(join(directory, '.dockerignore')) ?? '');
  const inside = 'path' in dockerfile ? pathWithin(directory, dockerfile.path) : undefined;
  const archive = pack();
  const mtime = new Date(0);

  async function addDirectory(parent: string): Promise<void> {
    for (const entry of (await readdir(join(directory, parent))).toSorted()) {
      const name = join(parent, entry);
      const path = join(directory, name);
      // Like Docker's CLI, always send these two files. The engine hides them from COPY if they are ignored.
      const isNeeded =
        `${inside}/`.startsWith(`${name}/`) || (name === '.dockerignore' && ownRules === undefined);
      const isIgnored = rules.ignores(name) && !isNeeded;
      if (isIgnored && !rules.hasExceptions) continue;
      const stats = await lstat(path);
      const header = { name, mtime, mode: stats.mode & 0o777 };
      if (stats.isDirectory()) {
        if (!isIgnored) archive.entry({ ...header, type: 'directory' });
        await addDirectory(name);
      } else if (isIgnored) continue;
      else if (stats.isSymbolicLink())
        archive.entry({ ...header, type: 'symlink', linkname: await readlink(path) });
      else if (stats.isFile())
        await pipeline(createReadStream(path), archive.entry({ ...header, size: stats.size }));
    }
  }

  async function addAll(): Promise<void> {
    await addDirectory('');
    if (inside === undefined) {
      const content = 'text' in dockerfile ? dockerfile.text : await readFile(dockerfile.path);
      archive.entry({ name: addedDockerfile, mtime, mode: 0o644 }, content);
    }
    archive.finalize();
  }

  try {
    await Promise.all([
      addAll(),
      pipeline(archive, createWriteStream(destination, { mode: 0o600 })),
    ]);
  } catch (error) {
    archive.destroy();
    throw fileError(error, directory);
  }
}
