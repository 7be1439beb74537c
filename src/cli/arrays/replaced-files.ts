/** Keeps the local files that a job array's outputs replace, which may be the results of an earlier sweep. */
import { createReadStream, existsSync } from 'node:fs';
import { lstat, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { BeforeSave } from '../../client/files.ts';
import { localPath } from '../../lib/byte-names.ts';
import type { Cli } from '../cli.ts';

/** Returns a hook that copies a file to `directory/ID.replaced` before different content replaces it. */
export function keepReplaced(cli: Cli, id: string, directory: string): BeforeSave {
  return async (path, downloaded) => {
    const local = localPath(directory, path);
    const stats = await lstat(local).catch(() => undefined);
    if (!stats?.isFile()) return;
    const { hashFile, inspectFile, saveOutput } = await import('../../client/files.ts');
    if ((await hashFile(local)).sha256 === (await hashFile(downloaded)).sha256) return;
    let name = `${id}.replaced`;
    // After a retry, the same job array can replace a file again.
    for (let number = 2; existsSync(localPath(directory, `${name}/${path}`)); number++)
      name = `${id}.replaced-${number}`;
    const kept = join(directory, name);
    if (!existsSync(kept)) {
      // The original may be in a private directory.
      await mkdir(kept, { mode: 0o700, recursive: true });
      await cli.note(`muster: replacing existing files; their earlier versions are in ${kept}`);
    }
    const copy = await inspectFile(local, `${name}/${path}`);
    await saveOutput(async () => createReadStream(local), copy, directory);
  };
}
