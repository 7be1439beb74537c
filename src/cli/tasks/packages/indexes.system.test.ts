/** Tests which Python indexes a node uses for the CLI and for the Python client, with pip as the oracle. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { missingPackages } from '../../../../tests/setup/system-packages.js';
import { indexVariables, wordsOf } from '../../../core/packages/model/index-order.ts';
import { ownIndexesOf, requirementLines } from '../../../core/packages/model/requirements.ts';
import { writeTree } from '../../../core/tasks/testing.ts';
import { clients } from './testing.ts';

const skip = missingPackages(['python3-pip']).length > 0 && 'pip is not installed';

/** The indexes in which pip has looked for the package. */
const searched = new Set<string>();
const server = createServer(({ url = '' }, response) => {
  searched.add(url.split('/')[1] ?? '');
  response.writeHead(404).end();
});
await once(server.listen(0, '127.0.0.1'), 'listening');
after(() => server.close());
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;

interface Case {
  /** `@` stands for the server. */
  readonly user?: string;
  readonly requirements?: string;
  readonly files?: Readonly<Record<string, string>>;
  readonly env?: Readonly<Record<string, string>>;
  /** In the node's order. */
  readonly expected: string;
  /** What pip searches, if that differs. */
  readonly pip?: string;
}

const mirror = '[global]\nindex-url = @mirror\n';
const withExtra = `${mirror}extra-index-url =\n  @one\n  @two\n`;
const cases: Readonly<Record<string, Case>> = {
  'a mirror': { user: mirror, expected: 'mirror' },
  'an underscore, a colon and Windows line ends': {
    user: '[global]\r\nIndex_URL: @own\r\n',
    expected: 'own',
  },
  'indented keys': { user: '[global]\n  timeout = 5\n  index-url = @own\n', expected: 'own' },
  '[install] before [global]': { user: `[install]\nindex-url = @own\n${mirror}`, expected: 'own' },
  'a section of another command': {
    user: `${mirror}[download]\nindex-url = @other\n`,
    expected: 'mirror',
  },
  'a variable': { user: mirror, env: { PIP_INDEX_URL: '@own' }, expected: 'own' },
  'extra indexes': { user: withExtra, expected: 'one two mirror' },
  'a variable that replaces extra indexes': {
    user: withExtra,
    env: { PIP_EXTRA_INDEX_URL: '@three' },
    expected: 'three mirror',
  },
  'PIP_CONFIG_FILE, which replaces the user’s file': {
    user: withExtra,
    files: { 'own.conf': '[global]\nindex-url = @own\n' },
    env: { PIP_CONFIG_FILE: 'own.conf' },
    expected: 'own',
  },
  'no-index in a file': { user: `${mirror}no-index = true\n`, expected: '' },
  'no-index in a variable': { user: mirror, env: { PIP_NO_INDEX: 'yes' }, expected: '' },
  'no-index that is switched off': { user: mirror, env: { PIP_NO_INDEX: '0' }, expected: 'mirror' },
  'no-index in the project': { user: mirror, requirements: '--no-index', expected: '' },
  'no-index beside the project’s index': {
    user: `${mirror}no-index = true\n`,
    requirements: '-i @own',
    expected: '',
  },
  'the project’s index': {
    user: withExtra,
    env: { PIP_INDEX_URL: '@other' },
    requirements: '--index-url @own',
    expected: 'own',
  },
  'the project’s index beside a mirror with a login': {
    user: '[global]\nindex-url = http://me:secret\0example.invalid/\n',
    requirements: '--index-url=@own',
    expected: 'own',
  },
  'an index in an included file, after a comment that ends in a backslash': {
    user: mirror,
    requirements: '-r requirements-base.txt',
    files: { 'requirements-base.txt': '# see C:\\docs\\\n-i \\\n  @own\n' },
    expected: 'own',
  },
  'the project’s extra index': {
    user: mirror,
    requirements: '--extra-index-url @own',
    expected: 'own mirror',
  },
  'the project’s main and extra index': {
    requirements: '-i @own\n--extra-index-url @other',
    expected: 'own other',
  },
  'Raspberry Pi OS': {
    user: `${mirror}extra-index-url = @piwheels\n`,
    expected: 'mirror',
    pip: 'mirror piwheels',
  },
  'the project’s settings for uv': {
    user: withExtra,
    env: { UV_DEFAULT_INDEX: '@other', UV_INDEX: '@general' },
    files: { 'pyproject.toml': '[tool.uv]\nindex = [{ url = "@own", default = true }]' },
    expected: 'own general',
    pip: 'mirror one two',
  },
};

for (const [name, { user = '', requirements = '', files, env, expected, pip }] of Object.entries(
  cases,
))
  test(`the indexes for ${name}`, { skip }, async (t) => {
    const root = realpathSync(mkdtempSync(join(tmpdir(), 'indexes-')));
    t.after(() => rmSync(root, { recursive: true }));
    // NUL stands for a literal `@`.
    const located = (texts: Readonly<Record<string, string>> = {}) =>
      Object.fromEntries(
        Object.entries(texts).map(([key, it]) => [
          key,
          it.replaceAll('@', origin).replace('\0', '@'),
        ]),
      );
    // The older file of the user hides the machine's settings.
    const own = {
      '.pip/pip.conf': '[global]\nextra-index-url =\nfind-links =\n',
      '.config/pip/pip.conf': user,
      'requirements.txt': `${requirements}\nassay\n`,
    };
    writeTree(root, located({ ...files, ...own }));
    const variables = { HOME: root, ...located(env) };

    searched.clear();
    const args = ['-m', 'pip', 'install', '--retries=0', '--disable-pip-version-check'];
    await new Promise((resolve) => {
      const install = [...args, '--target=lib', '-r', 'requirements.txt'];
      execFile('/usr/bin/python3', install, { cwd: root, env: variables }, resolve);
    });
    assert.deepEqual([...searched].sort(), wordsOf(pip ?? expected).toSorted(), 'pip');

    for (const [client, upload] of Object.entries(clients)) {
      const task = await upload(join(root, 'requirements.txt'), root, variables);
      const lines = requirementLines(Object.values(task.files).join('\n'));
      const used = indexVariables(ownIndexesOf(lines), task.env, `${origin}node`);
      const order = used['PIP_NO_INDEX'] ? '' : used['UV_INDEX'] || used['UV_DEFAULT_INDEX'];
      assert.equal(order?.replaceAll(origin, ''), expected, client);
    }
  });

test('an index with a login is neither sent nor skipped', async () => {
  for (const upload of Object.values(clients)) {
    const root = realpathSync(mkdtempSync(join(tmpdir(), 'indexes-')));
    using _ = { [Symbol.dispose]: () => rmSync(root, { recursive: true }) };
    writeTree(root, { 'requirements.txt': 'assay' });
    const env = { HOME: root, PIP_INDEX_URL: 'https://:secret@corp.example' };
    await assert.rejects(
      upload(join(root, 'requirements.txt'), root, env),
      /corp.example contains a login/,
    );
  }
});
