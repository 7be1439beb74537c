/** Decides which entries of a directory are synced, from Git's ignore files and `.musterignore`. */

import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import ignore, { type Ignore } from 'ignore';
import { runProgramSync, userEnvironment } from '../../lib/system/programs.ts';
import { decodeText } from '../../lib/text.ts';
import { fileError } from '../errors.ts';
import { readSmallFile } from '../small-file.ts';

/** The patterns of one ignore file. */
interface Level {
  readonly patterns: Ignore;
  /** Makes a path that is relative to the synced directory relative to the ignore file. */
  relative(path: string): string;
}

/** Both lists have the level with the highest precedence first. */
interface Levels {
  readonly muster: readonly Level[];
  readonly git: readonly Level[];
}

/** `included` means that a `.musterignore` file names the entry with `!`. */
export type Verdict = 'ignored' | 'included' | 'default';

const newPatterns = () => ignore({ ignorecase: false, allowRelativePaths: true });

/** The rules for one directory. Paths are relative to the synced directory, and directories end in `/`. */
export class IgnoreRules {
  static readonly none = new IgnoreRules({ muster: [], git: [] }, new Set(), false);
  readonly #levels: Levels;
  /** The files that Git tracks although a pattern matches them, and their parent directories. */
  readonly #tracked: ReadonlySet<string>;
  /** Whether Git ignores this directory, which is then visited only for its tracked files. */
  readonly #isTrackedOnly: boolean;

  private constructor(levels: Levels, tracked: ReadonlySet<string>, isTrackedOnly: boolean) {
    this.#levels = levels;
    this.#tracked = tracked;
    this.#isTrackedOnly = isTrackedOnly;
  }

  /** Returns the rules that the enclosing repository, if there is one, applies to `root`. */
  static above(root: string): IgnoreRules {
    const [prefix, excludeFile] =
      runGit(root, 'rev-parse', '--show-prefix', '--git-path', 'info/exclude')?.split('\n') ?? [];
    if (prefix === undefined || excludeFile === undefined) return IgnoreRules.none;
    // Do not apply the rules of a repository that ignores this directory. A repository in a home
    // directory often ignores all subdirectories.
    if (prefix !== '' && runGit(root, 'check-ignore', '--quiet', '.') !== undefined)
      return IgnoreRules.none;
    const levels: Record<keyof Levels, Level[]> = { muster: [], git: [] };
    const names = prefix.split('/').slice(0, -1);
    let directory = root;
    for (let depth = names.length - 1; depth >= 0; depth--) {
      directory = dirname(directory);
      const relative = (path: string) => [...names.slice(depth), path].join('/');
      levels.muster.push(...readLevel(join(directory, '.musterignore'), relative));
      levels.git.push(...readLevel(join(directory, '.gitignore'), relative));
    }
    // oxlint-disable-next-line eslint/no-restricted-properties -- must agree with Git, which inherits it
    const configDirectory = process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config');
    const globalFile =
      runGit(root, 'config', '--path', 'core.excludesFile')?.trim() ??
      join(configDirectory, 'git/ignore');
    for (const file of [excludeFile, globalFile])
      levels.git.push(...readLevel(resolve(root, file), (path) => prefix + path));
    const tracked = new Set<string>();
    const listed = runGit(root, 'ls-files', '-z', '--cached', '--ignored', '--exclude-standard');
    for (const path of listed?.split('\0') ?? []) {
      tracked.add(path);
      for (const { index } of path.matchAll(/\//g)) tracked.add(path.slice(0, index + 1));
    }
    return new IgnoreRules(levels, tracked, false);
  }

  /**
   * Returns the rules for the entries of a directory that is not ignored.
   * @param fileOf Returns the local path of an ignore file in the directory, if that file exists.
   */
  inside(directory: string, fileOf: (name: string) => Buffer | undefined): IgnoreRules {
    const { muster, git } = this.#levels;
    const extended = (levels: readonly Level[], name: string) => [
      ...readLevel(fileOf(name), (path) => path.slice(directory.length)),
      ...levels.map((level) => entered(level, directory)),
    ];
    const isTrackedOnly =
      directory !== '' &&
      decide(muster, directory) !== 'included' &&
      (this.#isTrackedOnly || decide(git, directory) === 'ignored');
    const levels = { muster: extended(muster, '.musterignore'), git: extended(git, '.gitignore') };
    return new IgnoreRules(levels, this.#tracked, isTrackedOnly);
  }

  /** Applies only the `.musterignore` files. */
  ownVerdict(path: string): Verdict {
    return decide(this.#levels.muster, path);
  }

  /** Whether an entry is ignored although its directory is not. */
  ignoresByName(path: string): boolean {
    return !this.#isTrackedOnly && this.verdict(path) === 'ignored';
  }

  verdict(path: string): Verdict {
    const verdict = this.ownVerdict(path);
    if (verdict !== 'default' || this.#tracked.has(path)) return verdict;
    const isIgnored = this.#isTrackedOnly || decide(this.#levels.git, path) === 'ignored';
    return isIgnored ? 'ignored' : 'default';
  }
}

function decide(levels: readonly Level[], path: string): Verdict {
  for (const level of levels) {
    const { ignored, unignored } = level.patterns.test(level.relative(path));
    if (ignored || unignored) return ignored ? 'ignored' : 'included';
  }
  return 'default';
}

/**
 * Adapts a level to a directory that it ignores but that a level with higher precedence includes. The library
 * would otherwise ignore all of the directory's content. The result is used only below that directory, so
 * the added pattern can match every directory at the same depth, and needs no escaping.
 */
function entered(level: Level, directory: string): Level {
  const path = level.relative(directory);
  if (path === '' || !level.patterns.ignores(path)) return level;
  const depths = path.split('/').slice(0, -1);
  const included = depths.map((_, index) => `!/${'*/'.repeat(index + 1)}`);
  return { ...level, patterns: newPatterns().add(level.patterns).add(included) };
}

function readLevel(file: string | Buffer | undefined, relative: Level['relative']): Level[] {
  if (file === undefined) return [];
  try {
    const bytes = readSmallFile(file);
    const name = String(file);
    // Git reads its own files as bytes, and accepts any encoding in their comments.
    const text = name.endsWith('.musterignore') ? decodeText(bytes, name) : bytes.toString();
    return [{ patterns: newPatterns().add(text), relative }];
  } catch (error) {
    if (fileError(error, file).code === 'NOT_FOUND') return [];
    throw fileError(error, file);
  }
}

/** Returns Git's output, or undefined if the command fails or Git is not installed. */
function runGit(cwd: string, ...args: readonly string[]): string | undefined {
  // Disable `core.fsmonitor`, through which a repository's configuration could make Git run any
  // program.
  const options = { cwd, env: userEnvironment(), timeoutMs: null, outputBytesMax: 256 << 20 };
  try {
    return runProgramSync('git', ['-c', 'core.fsmonitor=false', ...args], options);
  } catch {
    return undefined;
  }
}
