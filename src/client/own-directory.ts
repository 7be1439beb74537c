/**
 * Names the hidden directory in which Muster keeps its own files, beside the results. Its content is private,
 * so a second user of a shared directory gets `.muster-2`, and so on.
 */
import { accessSync, constants, existsSync } from 'node:fs';
import { dirname } from 'node:path';

export const isOwnDirectory = (name: string): boolean => /^\.muster(-\d+)?$/.test(name);

/** Returns the name of the first such directory that the caller can use or create. */
export function ownDirectoryIn(directory: string): string {
  const parts = ['.', 'record', 'replaced', 'results', 'cache'];
  for (let number = 1; ; number++) {
    const name = number === 1 ? '.muster' : `.muster-${number}`;
    const paths = parts.map((part) => `${directory}/${name}/${part}`);
    if (!paths.some(isDenied)) return name;
  }
}

function isDenied(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    // If the parent denies the access, no other name would help.
    return Reflect.get(Object(error), 'code') === 'EACCES' && existsSync(dirname(path));
  }
}
