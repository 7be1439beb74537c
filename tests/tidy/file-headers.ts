/** Checks that every source file and every feature introduces itself. */

import { featureOf } from './feature-order.ts';
import type { Finding, SourceFile } from './source.ts';

/** Finds TypeScript and JavaScript files that do not start with a comment. */
export function fileHeaders(files: readonly SourceFile[]): readonly Finding[] {
  const message = 'start the file with a comment that says what it is';
  return files
    .filter(({ path, text }) => /\.(tsx?|js)$/.test(path) && !/^(#!.*\n)?\/[/*]/.test(text))
    .map(({ path }) => ({ path, line: 1, message }));
}

/** Finds features without a README.md. */
export function featureReadmes(files: readonly SourceFile[]): readonly Finding[] {
  const paths = new Set(files.map(({ path }) => path));
  return [...new Set(files.flatMap(({ path }) => featureOf(path) ?? []))]
    .map((feature) => `src/${feature}/README.md`)
    .filter((path) => !paths.has(path))
    .map((path) => ({ path, line: 1, message: 'describe this directory in a short README' }));
}
