/** Types and helpers shared by the repository rules. */
import { execFileSync } from 'node:child_process';
import { lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** A file in the repository. */
export interface SourceFile {
  /** Relative to the repository's root, with `/`. */
  readonly path: string;
  /** Empty for symbolic links and binary files. */
  readonly text: string;
  readonly isExecutable: boolean;
  readonly sizeBytes: number;
}

/** A rule violation, with a message that explains how to fix it. */
export interface Finding {
  readonly path: string;
  /** 1-based. */
  readonly line: number;
  readonly message: string;
}

export const root = join(import.meta.dirname, '..', '..');

/** Returns all tracked files, and untracked files that are not ignored. */
export function repositoryFiles(): readonly SourceFile[] {
  const list = execFileSync('git', ['ls-files', '-z', '-co', '--exclude-standard'], { cwd: root });
  const paths = list.toString('utf8').split('\0').filter(Boolean);
  return paths.flatMap((path) => {
    // Git still lists a deleted file until the deletion is staged.
    const stats = lstatSync(join(root, path), { throwIfNoEntry: false });
    if (stats === undefined) return [];
    return {
      path,
      text: stats.isFile() ? textOf(readFileSync(join(root, path))) : '',
      isExecutable: stats.isFile() && (stats.mode & 0o111) !== 0,
      sizeBytes: stats.size,
    };
  });
}

/** Creates an in-memory file for tests of the rules. */
export function example(path: string, text: string, isExecutable = false): SourceFile {
  return { path, text, isExecutable, sizeBytes: Buffer.byteLength(text) };
}

export function isTest(path: string): boolean {
  return /(^|\/)(tests|testing|bench)\/|(\.test|\/testing)\.ts$/.test(path);
}

/** Returns the 1-based line number of an offset. */
export function lineAt(text: string, offset: number): number {
  return text.slice(0, offset).split('\n').length;
}

/** Yields each match of the pattern with its line number. */
export function* matchesByLine(text: string, pattern: RegExp): Generator<[string, number]> {
  for (const match of text.matchAll(pattern)) yield [match[0], lineAt(text, match.index)];
}

/**
 * Like git, treats files with NUL bytes as binary. Their content could match any pattern by chance.
 */
function textOf(bytes: Buffer): string {
  return bytes.includes(0) ? '' : bytes.toString('utf8');
}
