/** Tests the checks for file headers, feature READMEs and links. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { docLinks } from './doc-links.ts';
import { featureReadmes, fileHeaders } from './file-headers.ts';
import { example, type Finding } from './source.ts';

const locations = (findings: readonly Finding[]) =>
  findings.map(({ path, line }) => `${path}:${line}`);

test('a source file without a leading comment is reported', () => {
  const files = [example('src/a.ts', '/** A. */\n'), example('src/b.ts', 'export {};\n')];
  assert.deepEqual(locations(fileHeaders(files)), ['src/b.ts:1']);
});

test('a feature without a README is reported', () => {
  const files = ['src/a/README.md', 'src/a/x.ts', 'src/b/x.ts'].map((path) => example(path, ''));
  assert.deepEqual(locations(featureReadmes(files)), ['src/b/README.md:1']);
});

test('links to missing files and headings are reported', () => {
  const links = ['b.md#health-checks', '../docs/', 'c.md', 'b.md#other', 'https://example.org/x'];
  const files = [
    example('docs/a.md', links.map((link) => `[text](${link})`).join('\n')),
    example('docs/b.md', '## Health checks'),
  ];
  assert.deepEqual(locations(docLinks(files)), ['docs/a.md:3', 'docs/a.md:4']);
});
