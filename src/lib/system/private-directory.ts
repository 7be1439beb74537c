/** Checks whether other users can traverse a path. */
import { statSync } from 'node:fs';
import { dirname } from 'node:path';

/**
 * Returns the outermost directory in an absolute path that other users cannot traverse, if there is
 * one. The last component counts too. Throws the OS error if a component is missing.
 */
export function findPrivateDirectory(path: string): string | undefined {
  if (path === dirname(path)) return undefined;
  const outer = findPrivateDirectory(dirname(path));
  return outer ?? ((statSync(path).mode & 0o001) === 0 ? path : undefined);
}
