/** Tests the checks for file headers, feature READMEs, links and security promises. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { docLinks } from './doc-links.ts';
import { featureReadmes, fileHeaders } from './file-headers.ts';
import { promisedTests } from './promised-tests.ts';
import { example, type Finding } from './source.ts';

const locations = (findings: readonly Finding[]) =>
  findings.map(({ path, line }) => `${path}:${line}`);

test('a source file without a leading comment is reported', () => {
  const files = [example('src/a.ts', '/** A. */\n'), example('src/b.ts', 'export {};\n')];
  assert.deepEqual(locations(fileHeaders(files)), ['src/b.ts:1']);
});

test('a feature without a README is reported', () => {
  const files = ['src/lib/README.md', 'src/lib/x.ts', 'src/core/tasks/x.ts'].map((path) =>
    example(path, ''),
  );
  assert.deepEqual(locations(featureReadmes(files)), ['src/core/tasks/README.md:1']);
});

test('links to missing files and headings are reported', () => {
  const links = ['b.md#health-checks', '../docs/', 'c.md', 'b.md#other', 'https://example.org/x'];
  const files = [
    example('docs/a.md', links.map((link) => `[text](${link})`).join('\n')),
    example('docs/b.md', '## Health checks'),
  ];
  assert.deepEqual(locations(docLinks(files)), ['docs/a.md:3', 'docs/a.md:4']);
});

test('a security promise without an existing test is reported', () => {
  const cells = [
    '[holds](../../a.test.ts)<br>[holds for …](../../a.test.ts)',
    '[hold](../../a.test.ts)',
    '[holds](../../b.test.ts)',
    '[disabled](../../a.test.ts)',
    'None',
  ];
  const rows = cells.map((cell) => `| See [a page](page.md). | ${cell} |`);
  const page = ['| Promise | Tests |', '|---|---|', ...rows, '', '| Other | Table |'];
  const source = `test('holds');\ntest(title(\`holds for \${kind}\`));\n// test('disabled');`;
  const path = 'docs/concepts/security.md';
  const findings = promisedTests([example(path, page.join('\n')), example('a.test.ts', source)]);
  assert.deepEqual(
    findings.map(({ line }) => line),
    [4, 5, 6, 7],
  );
  assert.equal(promisedTests([example(path, 'No table.')]).length, 1);
});
