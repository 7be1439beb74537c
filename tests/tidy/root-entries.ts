/** Repository rule: the root directory contains only known entries. */
import type { Finding, SourceFile } from './source.ts';

/** The allowed entries. This list keeps stray files created by tools out of commits. */
const entries = new Set([
  '.ci',
  '.dockerignore',
  '.editorconfig',
  '.git-blame-ignore-revs',
  '.github',
  '.gitignore',
  '.npmrc',
  '.oxlintrc.json',
  'ARCHITECTURE.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'LICENSE',
  'README.md',
  'SECURITY.md',
  'bench',
  'biome.json',
  'clients',
  'console',
  'deploy',
  'docs',
  'examples',
  'knip.json',
  'muster',
  'package-lock.json',
  'package.json',
  'src',
  'tests',
  'tools',
  'tsconfig.build.json',
  'tsconfig.json',
]);

/** Finds files whose top-level entry is not in the list. */
export function rootEntries(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => !entries.has(path.replace(/\/.*/, '')))
    .map(({ path }) => {
      const message =
        'delete or move this file; if it belongs in the root, add it to root-entries.ts';
      return { path, line: 1, message };
    });
}
