/** Finds the directories that a job can reach although its script does not name them. */
import { readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { slurmLimits } from '../../apps/slurm/limits.ts';
import { isMountPoint } from '../../apps/slurm/model/mounts.ts';
import type { Options } from '../../apps/slurm/model/options.ts';
import { literalPathsIn, programsIn } from '../../apps/slurm/model/script-paths.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { isUserPath, realPathOf } from './named-paths.ts';

/** Returns undefined if the file is missing or inaccessible. */
function ifAccessible<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

const statOf = (path: string) => ifAccessible(() => statSync(path, { throwIfNoEntry: false }));

/** Returns the path of an existing directory, or the directory of an existing file. */
function directoryOf(path: string): string | undefined {
  const stats = statOf(path);
  return stats && (stats.isDirectory() ? path : dirname(path));
}

function isProgram(file: string): boolean {
  const stats = statOf(file);
  return stats !== undefined && stats.isFile() && (stats.mode & 0o111) !== 0;
}

const librarySearchPaths =
  `PYTHONPATH PYTHONHOME LD_LIBRARY_PATH LD_PRELOAD PERL5LIB R_LIBS R_LIBS_USER RUBYLIB
  JULIA_LOAD_PATH NODE_PATH CLASSPATH MATLABPATH OCTAVE_PATH CPATH LIBRARY_PATH`.split(/\s+/);

/** The job provides Slurm's commands, and the shell its builtins. `submit` warns of another Python. */
const exemptProgram =
  /^(s(run|batch|queue|acct|acctmgr|cancel|info|control)|echo|printf|test|true|false|pwd|kill|python[\d.]*)$/;

/** Returns the directories without which a search path would select other libraries or programs. */
export function softwareDirectories(commands: string, directory: string, env: Options) {
  const entriesOf = (variable: string) =>
    (env[variable]?.split(':') ?? []).map((entry) => resolve(directory, entry.replace(/\*$/, '')));
  const libraries = librarySearchPaths.flatMap((variable) =>
    entriesOf(variable).flatMap((entry) => {
      const path = directoryOf(entry);
      return path ? { path, variable } : [];
    }),
  );
  const searched = entriesOf('PATH');
  const candidates = programsIn(commands);
  const files = new Map(
    [...new Set(candidates.flat())].map((name) => [
      name,
      searched.map((entry) => join(entry, name)).find(isProgram),
    ]),
  );
  const used = candidates.flatMap((words) => {
    const name = words.find((word) => exemptProgram.test(word) || files.get(word));
    const file = name && !exemptProgram.test(name) && files.get(name);
    return file ? [dirname(file), dirname(realPathOf(file))] : [];
  });
  const programs = [...new Set(used)].map((path) => ({ path, variable: 'PATH' }));
  // A terminal that runs from an AppImage adds its own libraries.
  return [...libraries, ...programs].filter(
    ({ path }) => path.startsWith('/opt/') || (isMountPoint(path) && !path.includes('/.mount_')),
  );
}

/** Returns the text of the small source and configuration files among the words of a script. */
export function sourcesOf(words: readonly string[], directory: string): string {
  return words
    .filter((word) => /\.(py|r|jl|m|pl|rb|js|sh|ya?ml|toml|json|ini|cfg|conf)$/i.test(word))
    .slice(0, slurmLimits.slurmSourceFilesMax)
    .map((word) => resolve(directory, word))
    .filter((file) => {
      const stats = statOf(file);
      return stats?.isFile() && stats.size <= slurmLimits.slurmSourceBytesMax;
    })
    .map((file) => ifAccessible(() => readFileSync(file, 'utf8')))
    .join('\n');
}

interface Hint {
  readonly path: string;
  /** What refers to the path. Absent if the job is unlikely to need it. */
  readonly referrer: string | undefined;
}

/** Returns the directories to which links in the working directory, source files and variables point. */
export function hintedDirectories(sources: string, given: string, env: Options): readonly Hint[] {
  const directory = realPathOf(given);
  const links = (ifAccessible(() => readdirSync(directory, { withFileTypes: true })) ?? [])
    .filter((entry) => entry.isSymbolicLink())
    .slice(0, slurmLimits.slurmPathsMax)
    .flatMap(({ name }) => {
      const link = join(directory, name);
      const path = resolve(directory, ifAccessible(() => readlinkSync(link)) ?? '');
      return { path, referrer: `the link ${name}` };
    });
  const literals = literalPathsIn(sources)
    .slice(0, slurmLimits.slurmPathsMax)
    .map((path) => ({ path, referrer: isUserPath(path) ? 'a source file' : undefined }));
  const words = new Set(sources.match(/\w+/g));
  const variables = Object.entries(env).flatMap(([name, value = '']) => {
    const isLikely =
      !/^(PATH|HOME|XDG_.*)$/.test(name) &&
      (words.has(name) || /(^|_)(DATA|DATASET|INPUT|MODEL)S?(_|DIR|$)/.test(name));
    return (value.startsWith('/') ? value.split(':') : [])
      .filter((path) => path.startsWith('/'))
      .map((path) => ({ path, referrer: isLikely ? name : undefined }));
  });
  return [...links, ...literals, ...variables].flatMap(({ path: wanted, referrer }) => {
    const path = isMountPoint(resolve(wanted)) && directoryOf(resolve(wanted));
    if (!path) return [];
    const real = realPathOf(path);
    const isOwn = isInside(path, directory) && isInside(real, directory);
    return isMountPoint(path) && isMountPoint(real) && !isOwn ? { path, referrer } : [];
  });
}
