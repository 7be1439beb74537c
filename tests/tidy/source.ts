import { execFileSync } from 'node:child_process';
import { lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** One file of the repository, as the rules see it. */
export interface SourceFile {
  /** Relative to the repository's root, with `/`. */
  readonly path: string;
  /** Empty for a link, and for what is no text. */
  readonly text: string;
  readonly isExecutable: boolean;
  readonly sizeBytes: number;
}

/** One place that breaks a rule, with what to do about it. */
export interface Finding {
  readonly path: string;
  /** From 1. */
  readonly line: number;
  readonly message: string;
}

export const root = join(import.meta.dirname, '..', '..');

/** Every file that git has or would add. */
export function repositoryFiles(): readonly SourceFile[] {
  const list = execFileSync('git', ['ls-files', '-z', '-co', '--exclude-standard'], { cwd: root });
  const paths = list.toString('utf8').split('\0').filter(Boolean);
  return paths.flatMap((path) => {
    // A file that was deleted and not yet committed is still listed.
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

/** A file for the examples of the rules' own tests. */
export function example(path: string, text: string, isExecutable = false): SourceFile {
  return { path, text, isExecutable, sizeBytes: Buffer.byteLength(text) };
}

export function isTest(path: string): boolean {
  return /(^|\/)(tests|testing|bench)\//.test(path) || path.endsWith('.test.ts');
}

/** The line of an offset in a text, from 1. */
export function lineAt(text: string, offset: number): number {
  return text.slice(0, offset).split('\n').length;
}

/** Each match of the pattern, with its line. */
export function* matchesByLine(text: string, pattern: RegExp): Generator<[string, number]> {
  for (const match of text.matchAll(pattern)) yield [match[0], lineAt(text, match.index)];
}

/** As git tells them apart: pictures have bytes of zero, and any word by chance. */
function textOf(bytes: Buffer): string {
  return bytes.includes(0) ? '' : bytes.toString('utf8');
}
