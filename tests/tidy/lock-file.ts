import type { Finding, SourceFile } from './source.ts';

interface Entry {
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

const path = 'package-lock.json';

/**
 * Finds optional packages that the lock file names and does not have. npm leaves one out when the
 * registry does not have it, and `npm ci` then refuses the lock file on every machine.
 */
export function lockFile(files: readonly SourceFile[]): readonly Finding[] {
  const text = files.find((file) => file.path === path)?.text ?? '{"packages":{}}';
  const lock: { packages: Readonly<Record<string, Entry>> } = JSON.parse(text);
  return Object.entries(lock.packages).flatMap(([directory, { optionalDependencies = {} }]) =>
    Object.keys(optionalDependencies)
      .filter((name) => !places(directory, name).some((place) => place in lock.packages))
      .map((name) => ({
        path,
        line: 1,
        message: `${directory} wants ${name}, which the registry lacks: pin a version that has them all`,
      })),
  );
}

/** Where a package in `folder` finds `name`: in its own node_modules, or in one above. */
function places(directory: string, name: string): readonly string[] {
  const found = [];
  for (let above = directory; ; above = above.replace(/\/?node_modules\/(@[^/]+\/)?[^/]+$/, '')) {
    found.push(above === '' ? `node_modules/${name}` : `${above}/node_modules/${name}`);
    if (above === '') return found;
  }
}
