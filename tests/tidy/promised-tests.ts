/** Repository rule: every promise on the security page links to a test that exists. */
import { posix } from 'node:path';
import type { Finding, SourceFile } from './source.ts';

const path = 'docs/concepts/security.md';
const tableHeader = '| Promise | Tests |';

/**
 * Checks the tables of promises. The second cell of each row holds links of the form
 * `[test name](test file)`, in which `…` stands for a variable part of the name.
 */
export function promisedTests(files: readonly SourceFile[]): readonly Finding[] {
  const texts = new Map(files.map((file) => [file.path, file.text]));
  const lines = (texts.get(path) ?? '').split('\n');
  if (!lines.includes(tableHeader))
    return [{ path, line: 1, message: `no table has the header "${tableHeader}"` }];
  let isInTable = false;
  return lines.flatMap((row, index) => {
    isInTable = row === tableHeader || (isInTable && row.startsWith('|'));
    if (!isInTable || row === tableHeader || row.startsWith('|-')) return [];
    return checkRow(row, texts).map((message) => ({ path, line: index + 1, message }));
  });
}

function checkRow(row: string, texts: ReadonlyMap<string, string>): readonly string[] {
  const links = [...(row.split('|')[2] ?? '').matchAll(/\[([^\]]+)\]\(([^)]+)\)/g)];
  if (links.length === 0) return ['link to the test that attacks this promise, or remove it'];
  return links.flatMap(([, name = '', link = '']) => {
    const file = posix.join(posix.dirname(path), link);
    return testNames(texts.get(file) ?? '').includes(name)
      ? []
      : [`${file} has no test named "${name}"`];
  });
}

/** The driver conformance tests wrap their names in `title()`. */
function testNames(source: string): readonly string[] {
  return [...source.matchAll(/^\s*test\(\s*(?:title\(\s*)?(['"`])(.*?)\1/gm)].map(
    ([, , name = '']) => name.replace(/\$\{.*?\}/g, '…'),
  );
}
