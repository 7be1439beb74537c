/**
 * Opens and deletes Muster's directories on other disks. A user who can write to their parent could rename
 * any directory to such a name, so a genuine one is private, and contains a file with its own name.
 */
import { basename } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';

/** Rejects with CONFLICT unless the directory is genuine, or private and empty. */
export async function openWorkspace(path: string): Promise<Directory> {
  using root = Directory.open('/');
  using found = root.stat(path.slice(1))?.isDirectory()
    ? root.openDirectory(path.slice(1))
    : undefined;
  const { uid, mode = 0 } = found?.stat() ?? {};
  if (found && uid === process.getuid?.() && (mode & 0o077) === 0) {
    if (found.listBytes().length === 0) await found.writeFile(basename(path), '', 0o600);
    if (found.stat(basename(path))) return found.openDirectory('');
  }
  throw new MusterError(
    'CONFLICT',
    `the directory ${path} is missing, or another program has changed it`,
    {
      details:
        'mount its disk, or give the directory back to the user who starts the node, with the mode 700',
    },
  );
}

export function workspaceExists(path: string | undefined): path is string {
  using root = Directory.open('/');
  return path !== undefined && root.stat(path.slice(1)) !== undefined;
}

export async function removeWorkspace(path: string | undefined): Promise<void> {
  if (!workspaceExists(path)) return;
  using workspace = await openWorkspace(path);
  const others = (await workspace.list()).filter((name) => name !== basename(path));
  for (const name of [...others, basename(path)]) await workspace.removeTreeSafely(name);
  using root = Directory.open('/');
  await root.remove(path.slice(1));
}
