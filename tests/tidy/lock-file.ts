/** Repository rule: package-lock.json is complete for every platform. */
import type { Finding, SourceFile } from './source.ts';

interface Entry {
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

const path = 'package-lock.json';

/**
 * Finds optional dependencies that the lock file references but does not contain. npm omits a
 * package that the registry lacks, and `npm ci` then rejects the lock file on every machine.
 */
export function lockFile(files: readonly SourceFile[]): readonly Finding[] {
  const text = files.find((file) => file.path === path)?.text ?? '{"packages":{}}';
  const lock: { packages: Readonly<Record<string, Entry>> } = JSON.parse(text);
  return Object.entries(lock.packages).flatMap(([directory, { optionalDependencies = {} }]) =>
    Object.keys(optionalDependencies)
      .filter(
        (name) => !resolutionPaths(directory, name).some((candidate) => candidate in lock.packages),
      )
      .map((name) => ({
        path,
        line: 1,
        message: `${directory} depends on ${name}, which the registry lacks: pin a version that is complete`,
      })),
  );
}

/** Returns the paths at which a package in `directory` can resolve `name`, nearest first. */
function resolutionPaths(directory: string, name: string): readonly string[] {
  const found = [];
  for (let above = directory; ; above = above.replace(/\/?node_modules\/(@[^/]+\/)?[^/]+$/, '')) {
    found.push(above === '' ? `node_modules/${name}` : `${above}/node_modules/${name}`);
    if (above === '') return found;
  }
}
