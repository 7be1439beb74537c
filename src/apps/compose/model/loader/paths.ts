/** Operations on POSIX paths, without access to a file system. */

/** Returns the normalised absolute path. `directory` must be absolute. */
export function resolvePath(directory: string, path: string): string {
  const names: string[] = [];
  for (const name of (path.startsWith('/') ? path : `${directory}/${path}`).split('/')) {
    if (name === '..') names.pop();
    else if (name !== '' && name !== '.') names.push(name);
  }
  return `/${names.join('/')}`;
}

export const directoryOf = (path: string): string => resolvePath(path, '..');

export const baseNameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

/** Returns the path relative to `directory` (empty if they are equal), or undefined if it is outside. */
export function pathWithin(directory: string, path: string): string | undefined {
  if (path === directory) return '';
  const prefix = directory === '/' ? '/' : `${directory}/`;
  return path.startsWith(prefix) ? path.slice(prefix.length) : undefined;
}

/** Writes a path inside the project directory as `./PATH`. */
export function shownPath(directory: string, path: string): string {
  const inside = pathWithin(directory, path);
  return inside === undefined ? path : `./${inside}`;
}

/** The project directory of a pasted file. No project name can be derived from it. */
export const unnamedDirectory = '/_';
