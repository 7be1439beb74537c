/** Copies a node's data directory to another node. */
import { cp, lstat } from 'node:fs/promises';
import { until } from '../../support/until.ts';
import type { MusterNode } from './muster-node.ts';

/** Copies files and directories as a user would, skipping sockets, pipes and PID files. */
export async function copyHome(from: MusterNode, to: MusterNode): Promise<void> {
  const filter = async (path: string) => {
    const found = await lstat(path);
    return (found.isFile() && !path.endsWith('.pid')) || found.isDirectory();
  };
  // A running node may delete a file during the copy. `until` retries when the function throws.
  await until('the data directory is copied', async () => {
    await cp(from.home, to.home, { recursive: true, filter });
    return true;
  });
}
