/** Tests which local files and indexes go with `--packages`. */
import assert from 'node:assert/strict';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { type TestContext, test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { DependencyFiles } from './dependency-files.ts';
import { indexSettings, pythonVersion } from './python-settings.ts';

function project(t: TestContext, files: Readonly<Record<string, string>>): string {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'packages-')));
  t.after(() => rmSync(root, { recursive: true }));
  writeTree(root, files);
  return root;
}

test('a requirements file brings the files that it names, without secrets and this client', (t) => {
  const root = project(t, {
    'base/more.txt': 'six # a comment',
    'wheels/own-1.whl': '',
    'lib/setup.py': '',
    'lib/.env': 'TOKEN=1',
  });
  const lines = ['-r base/more.txt', `own @ file://${root}/wheels/own-1.whl`, './lib[x]', 'lib'];
  writeTree(root, {
    'requirements.txt': [...lines, 'muster-client @ file:///gone.whl'].join('\n'),
  });
  const files = new DependencyFiles(root, undefined);
  files.addFile(join(root, 'requirements.txt'));
  assert.deepEqual(
    [...files.texts].map(([path, text]) => [relative(root, path), text]),
    [
      ['requirements.txt', '-r ./base/more.txt\nown @ ./wheels/own-1.whl\n./lib[x]\nlib\n'],
      ['base/more.txt', 'six'],
    ],
  );
  assert.deepEqual([...files.archives], [join(root, 'wheels/own-1.whl')]);
  assert.deepEqual(
    files.scanProjects().flatMap(({ scanned }) => scanned.entries.map(({ path }) => path)),
    ['setup.py'],
  );
});

test('the indexes of uv and pip go to the nodes, unless the task names its own', (t) => {
  const root = project(t, {
    'app/pyproject.toml': '[[tool.uv.index]]\nurl = "https://project.example"',
    '.config/pip/pip.conf':
      '[global]\nindex-url = https://pip.example\nextra-index-url =\n  https://extra.example',
  });
  const env = { HOME: root, UV_INDEX: 'corp=https://corp.example' };
  const { variables } = indexSettings(env, join(root, 'app'), []) ?? assert.fail();
  assert.equal(variables['UV_DEFAULT_INDEX'], 'https://pip.example');
  assert.match(
    variables['UV_INDEX'] ?? '',
    /^corp=https:\/\/corp\S+ https:\/\/project\S+ https:\/\/extra/,
  );
  assert.equal(indexSettings(env, root, ['UV_INDEX']), undefined);
});

test('an index with a login is neither sent nor skipped', (t) => {
  const HOME = project(t, {});
  for (const url of ['https://me:secret@corp.example', 'https://:secret@corp.example'])
    assert.throws(
      () => indexSettings({ HOME, UV_INDEX: url }, HOME, []),
      { code: 'INVALID_CONFIG' },
      url,
    );
});

test('a project’s environment decides the version of Python', async (t) => {
  const root = project(t, {
    '.venv/pyvenv.cfg': 'version_info = 3.9.1',
    '.python-version': '3.10',
  });
  assert.equal(await pythonVersion(root), '3.9');
});
