/** Tests that the Python client selects the same files for a sync as the CLI. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { writeTree } from '../../core/tasks/testing.ts';
import { scanDirectory } from './scan.ts';

const program = `import json, pathlib, sys, muster._scan
def paths(root):
    try: return [str(path.relative_to(root)) for path in muster._scan.scan(root)]
    except muster.MusterError: return None
print(json.dumps([paths(pathlib.Path(root)) for root in sys.argv[1:]]))`;

/** Null if a likely secret prevents the sync. */
function selectedByCli(root: string) {
  const { entries, likelySecrets } = scanDirectory(root);
  return likelySecrets.length > 0 ? null : entries.map(({ path }) => path);
}

test('ignore files, tracked files and likely secrets have the same effect', async (t) => {
  const scratch = realpathSync(mkdtempSync(join(tmpdir(), 'muster-scan-')));
  t.after(() => rmSync(scratch, { recursive: true }));
  const directories = ['', 'a/', 'a/b/', 'a/b/a/', 'b/', 'b/[c]/'];
  const files = directories.flatMap((parent) =>
    ['x.log', '#y'].map((name) => [parent + name, ''] as const),
  );
  const pattern = fc.constantFrom(
    ...'* */ a a/ /a b/ a/b a/* a/** **/a a/**/x.log *.log /x.log \\#y #y \\[c\\] [a-b] ?.log'.split(
      ' ',
    ),
  );
  const line = fc.tuple(fc.constantFrom('', '', '!'), pattern).map((parts) => parts.join(''));
  const file = fc.array(line, { maxLength: 2 }).map((lines) => lines.join('\n'));
  const places = [
    '.git/info/exclude',
    '.gitignore',
    'a/.gitignore',
    '.musterignore',
    'a/b/.musterignore',
  ];
  const secret = fc.constantFrom(
    ...'.env .env~ .env.example secrets.yaml tls.key notes notes.txt notes.md a.py a.c'
      .split(' ')
      .map((name) => `b/${name}`),
  );
  const content = fc.constantFrom('token=1', `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(90)}`);
  const tree = fc.tuple(secret, content, ...places.map(() => file));
  const property = fc.property(fc.array(tree, { minLength: 10, maxLength: 10 }), (trees) => {
    const roots = trees.flatMap(([name, text, ...texts]) => {
      const cwd = mkdtempSync(join(scratch, 'repository-'));
      writeTree(cwd, { ...Object.fromEntries(files), [name]: text });
      execFileSync('sh', ['-c', 'git init; git add a/b/x.log'], { cwd, stdio: 'ignore' });
      writeTree(cwd, Object.fromEntries(places.map((place, at) => [place, texts[at] ?? ''])));
      return [cwd, join(cwd, 'a')];
    });
    const cwd = join(import.meta.dirname, '../../../clients/python');
    const output = execFileSync('python3', ['-Bc', program, ...roots], { cwd, encoding: 'utf8' });
    assert.deepEqual(JSON.parse(output), roots.map(selectedByCli));
  });
  await fc.assert(property, { numRuns: 3, endOnFailure: true });
});
