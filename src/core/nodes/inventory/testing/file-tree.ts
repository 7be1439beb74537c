/** Test helper that builds a fake procfs or sysfs tree. */
import { mkdir, mkdtemp, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

/**
 * Writes the files into a new temporary directory. A value that starts with `->` creates a symlink.
 */
export async function testTree(files: Readonly<Record<string, string>>): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'muster-tree-'));
  for (const [path, text] of Object.entries(files)) {
    const target = join(root, path);
    await mkdir(dirname(target), { recursive: true });
    if (text.startsWith('->')) await symlink(text.slice(2), target);
    else await writeFile(target, text);
  }
  return root;
}
