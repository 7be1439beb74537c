/** Tests which local files and settings go with `--packages`. */
import assert from 'node:assert/strict';
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { PackageRequest } from '../../../core/packages/model/project/upload-plan.ts';
import { writeTree } from '../../../core/tasks/testing.ts';
import { planLocalUpload, scanProjects } from './local-files.ts';

const onNode = '/opt/muster-packages/files';

function project(t: TestContext, files: Readonly<Record<string, string>>): string {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'packages-')));
  t.after(() => rmSync(root, { recursive: true }));
  writeTree(root, files);
  return root;
}

function plan(root: string, file: string, changes: Partial<PackageRequest> = {}) {
  const caller = { directory: root, env: { HOME: root }, python: '3.11' };
  const request = { caller, names: [], paths: [join(root, file)], given: [], ...changes };
  const result = planLocalUpload(request);
  const texts = result.contents.map(
    ({ path, content }) => [path, String(Buffer.from(content))] as const,
  );
  return { ...result, texts: Object.fromEntries(texts) };
}

const survey = `[build-system]
requires = ["setuptools"]
[project]
name = "Survey"
version = "0.4"
dependencies = ["tiny; os_name == 'posix'"]
optional-dependencies = { dev = ["checker"] }
scripts = { survey = "survey:main" }
entry-points.pytest11 = { survey = "survey.plugin" }
`;
const wheel = '.muster-editable/survey-0.4-py3-none-any.whl';

test('a requirements file brings the files that it names, without secrets and this client', (t) => {
  const root = project(t, {
    'base/more.txt': '# a comment \\\nsix # another',
    'wheels/own-1.whl': '',
    'lib/setup.py': '',
    'lib/.env': 'TOKEN=1',
  });
  const lines = ['-r base/more.txt', `own @ file://${root}/wheels/own-1.whl`, './lib[x]', 'lib'];
  const text = [...lines, 'muster-client @ file:///gone.whl'].join('\r\n');
  writeFileSync(join(root, 'requirements.txt'), Buffer.from(`\uFEFF${text}`, 'utf16le').swap16());
  const result = plan(root, 'requirements.txt');
  assert.deepEqual(result.texts, {
    'requirements.txt': `-r ${onNode}/base/more.txt\nown @ file://${onNode}/wheels/own-1.whl\nfile://${onNode}/lib[x]\nlib\n`,
    'base/more.txt': 'six\n',
  });
  assert.deepEqual(result.archives, [
    { local: join(root, 'wheels/own-1.whl'), path: 'wheels/own-1.whl' },
  ]);
  assert.deepEqual(
    scanProjects(result).flatMap(({ scanned }) => scanned.entries.map(({ path }) => path)),
    ['setup.py'],
  );
});

test('a synced project is installed without its code, from any of its dependency files', (t) => {
  const root = project(t, {
    'pyproject.toml': survey,
    'src/survey/__init__.py': '',
    'requirements/dev.txt': '-e .[dev]',
    'environment.yml': '{dependencies: [{pip: [-e .]}]}',
    'uv.lock': 'version = 1\n[[package]]\nsource = { editable = "." }\nname = "survey"',
  });
  for (const file of ['requirements/dev.txt', 'environment.yml', 'pyproject.toml', 'uv.lock']) {
    const { texts, projects } = plan(root, file, { sync_root: root });
    assert.deepEqual(projects, [], file);
    assert.match(Object.values(texts).join(''), /survey(\[dev\])? @ file:\S+\.whl/, file);
    for (const part of ['/src"', 'Version: 0.4\n', 'survey = survey:main', '[pytest11]'])
      assert.ok(texts[wheel]?.includes(part), `${file}: ${part}`);
    assert.equal(texts[wheel]?.includes('checker ; extra == "dev"'), file !== 'uv.lock');
  }
});

test('a project is sent if only its build backend can describe it', (t) => {
  for (const [files, file] of [
    [{ 'pyproject.toml': '[project]\nname = "a"\ndynamic = ["dependencies"]' }, 'pyproject.toml'],
    [{ 'pyproject.toml': '[tool.black]', 'setup.py': '' }, 'pyproject.toml'],
    [
      { 'pyproject.toml': '[project]\nname = "a"\ndynamic = ["version"]', 'r.txt': '-e .' },
      'r.txt',
    ],
    [{ 'pyproject.toml': survey, 'setup.py': '', 'r.txt': '-e .' }, 'r.txt'],
  ] as const) {
    const root = project(t, files);
    assert.deepEqual(plan(root, file, { sync_root: root }).projects, [{ local: root, path: '' }]);
  }
});

test('a version from Git is the one that the project has in its local environment', (t) => {
  const root = project(t, {
    'pyproject.toml': survey
      .replace('version = "0.4"', 'dynamic = ["version"]')
      .replace('"setuptools"', '"hatch-vcs"'),
    '.venv/lib/python3.11/site-packages/survey-0.4.dist-info/METADATA': '',
  });
  assert.ok(plan(root, 'pyproject.toml', { sync_root: root }).texts[wheel]);
});

test('Python has the version of the project or the caller, as far as requires-python allows', (t) => {
  for (const [required, files, expected] of [
    ['>=3.9', {}, '3.11'],
    ['>=3.9', { '.venv/pyvenv.cfg': 'version_info = 3.9.1', '.python-version': '3.10' }, '3.9'],
    ['>=3.13', {}, '3.13'],
    ['==3.12.*', {}, '3.12'],
    ['~=3.9.2', {}, '3.9'],
    ['>=3.8, <3.11', {}, '3.10'],
    ['>3.11', {}, '3.11'],
  ] as const) {
    const root = project(t, {
      ...files,
      'pyproject.toml': `[project]\nrequires-python = "${required}"`,
      'uv.lock': `version = 1\nrequires-python = "${required}"`,
    });
    for (const file of ['pyproject.toml', 'uv.lock'])
      assert.equal(plan(root, file).python, expected, required);
  }
});

test('a task that names an index replaces the general ones, but not the project’s', (t) => {
  const root = project(t, {
    'pyproject.toml': '[project]\n[[tool.uv.index]]\nurl = "https://project.example"',
    '.config/pip/pip.conf': '[global]\nindex-url = https://me:secret@pip.example',
  });
  const { env } = plan(root, 'pyproject.toml', { given: ['UV_DEFAULT_INDEX'] });
  assert.deepEqual(env, { UV_INDEX: 'https://project.example' });
});

test('a layout that only the build backend knows is left to it', (t) => {
  for (const files of [
    { 'pyproject.toml': `${survey}[tool.setuptools]\npackage-dir = { survey = "lib" }` },
    { 'pyproject.toml': `${survey}[tool.hatch.build]\nsources = ["lib"]` },
    { 'pyproject.toml': survey, 'setup.cfg': '[options]\npackage_dir =\n  = lib' },
  ]) {
    const root = project(t, files);
    const { texts } = plan(root, 'pyproject.toml', { sync_root: root });
    assert.equal(texts['.muster-editable/requirements.txt'], `-e file://${onNode}\n`);
  }
});

test('a uv workspace brings its root and the members that are sources', (t) => {
  const member = (name: string, needed?: string) =>
    `[project]\nname = "${name}"\nversion = "1"\n${needed ? `[tool.uv.sources]\n${needed} = { workspace = true }\n` : ''}`;
  const root = project(t, {
    'pyproject.toml': `${member('app', 'core')}[tool.uv.workspace]\nmembers = ["libs/*"]\nexclude = ["libs/old"]`,
    'libs/core/pyproject.toml': member('core', 'base_tools'),
    'libs/base/pyproject.toml': member('Base-Tools'),
    'libs/old/pyproject.toml': member('core'),
    'libs/unused/pyproject.toml': member('unused'),
    'requirements.txt': '-e ./libs/core\n-e .',
  });
  for (const file of ['pyproject.toml', 'requirements.txt', 'libs/core/pyproject.toml']) {
    const { texts, projects } = plan(root, file, { sync_root: root });
    assert.deepEqual(projects.map(({ path }) => path).toSorted(), ['libs/base', 'libs/core'], file);
    assert.ok('pyproject.toml' in texts, file);
    assert.ok(!Object.keys(texts).some((path) => /core-1.*whl/.test(path)), file);
  }
});

test('a file that cannot be installed elsewhere is rejected with its remedy', (t) => {
  const chain = Array.from({ length: 300 }, (_, at) => [`${at}.txt`, `-r ${at + 1}.txt`] as const);
  for (const [files, expected] of [
    [
      { 'r.txt': 'tiny @ file:///home/conda/tiny_17/work' },
      { suggestion: /pip list --format=freeze/ },
    ],
    [{ 'r.txt': '@EXPLICIT\nhttps://example.org/a.conda' }, { suggestion: /--from-history/ }],
    [{ 'r.txt': 'bzip2=1.0.8=h5eee18b_6\r\nsix=1.17.0=pypi_0' }, { suggestion: /--from-history/ }],
    [{ 'r.txt': '-r absent.txt' }, { details: '-r absent.txt' }],
    [{ 'r.txt': '#'.repeat(5 << 20) }, { message: /r\.txt is too large/ }],
    [{ 'uv.lock': 'version = 1\nname = ' }, { details: /line 2/ }],
    [{ 'pyproject.toml': '[project]\ndependencies = "six"' }, { details: /project\.dependencies/ }],
    [Object.fromEntries(chain), { message: /limit of 200 files/ }],
  ] as const)
    assert.throws(() => plan(project(t, files), Object.keys(files)[0] ?? ''), expected);
});
