import { spawn } from 'node:child_process';
import { lstat, rm, rmdir } from 'node:fs/promises';

/**
 * Deletes a folder that others have filled, or whatever else is there. `rm` of the runtime takes minutes
 * where folders are a thousand deep, on one of the few threads that all files of the daemon go through.
 */
export async function removeTree(path: string): Promise<void> {
  await emptyDirectory(path);
  const found = await lstat(path).catch(() => undefined);
  await (found?.isDirectory() ? rmdir(path) : rm(path, { force: true }));
}

/** Deletes what is in it, as far as that can be deleted. Never rejects. */
export function emptyDirectory(path: string): Promise<void> {
  // Some programs close their folders, such as Go its modules, and only root could delete in them.
  const open = process.getuid?.() === 0 ? '' : 'chmod -R u+rwX "$0"; ';
  const script = `${open}exec find "$0" -mindepth 1 -delete`;
  const child = spawn('sh', ['-c', script, path], { stdio: 'ignore' });
  child.unref();
  return new Promise((resolve) => child.on('error', () => resolve()).on('exit', () => resolve()));
}
