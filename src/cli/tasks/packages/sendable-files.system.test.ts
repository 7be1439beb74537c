/** Tests that the CLI and the Python client upload only packages and requirements for a dependency file. */
import assert from 'node:assert/strict';
import { mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { clients } from './testing.ts';

interface Case {
  /** The first is the file that the user names. `ROOT` stands for the parent of the repository. */
  readonly files: Readonly<Record<string, string>>;
  readonly links?: Readonly<Record<string, string>>;
  readonly expected: RegExp;
}

const machine = {
  'home/.ssh/id_rsa': 'PRIVATE',
  'home/.aws/config': 'PRIVATE',
  'repo/.git/config': 'PRIVATE',
  'repo/.env': 'PRIVATE',
  'repo/pins': 'pinned',
  'repo/app/wheels/own-1.whl': 'wheel',
  'home/passwords.txt': 'PRIVATE',
  'home/tax-2026.zip': 'PRIVATE',
  'requirements/base.txt': 'shared',
  'lib/setup.py': 'source',
};
const requirements = (text: string) => ({ 'requirements.txt': text });
const lock = (source: string) => ({
  'uv.lock': `version = 1\n[[package]]\nname = "x"\nsource = { ${source} }`,
});
const config = 'home/.aws/config';
const secret = /does not upload .*: it may contain secrets/;
const notArchive = /does not upload .*: it is not a package archive/;
const notProject = /does not upload .*: it is a directory without/;
const notIncluded = /does not upload .*: it is neither a file of the project/;

const cases: Readonly<Record<string, Case>> = {
  'a key as a package': {
    files: requirements("x @ file://ROOT/home/.ssh/id_rsa ; sys_platform=='none'"),
    expected: secret,
  },
  'another file as a package': { files: requirements(`ROOT/${config}`), expected: notArchive },
  'a directory as a package': { files: requirements('ROOT/home/.aws'), expected: notProject },
  'a directory as an index': {
    files: requirements('--index-url ROOT/home/.aws'),
    expected: notProject,
  },
  'an included file elsewhere': { files: requirements(`-r ROOT/${config}`), expected: notIncluded },
  'a text elsewhere': { files: requirements('-r ROOT/home/passwords.txt'), expected: notIncluded },
  'an archive elsewhere': { files: requirements('ROOT/home/tax-2026.zip'), expected: notArchive },
  'an included secret of the project': { files: requirements('-c ../.env'), expected: secret },
  'an included file of Git': { files: requirements('-r ../.git/config'), expected: notIncluded },
  'a source of a lock': { files: lock('directory = "ROOT/home/.aws"'), expected: notProject },
  'an item of an environment': {
    files: { 'environment.yml': `dependencies:\n- pip:\n  - -r ROOT/${config}` },
    expected: notIncluded,
  },
  'a link as the named file': {
    files: {},
    links: { 'requirements.txt': config },
    expected: notIncluded,
  },
  'a link as an included file': {
    files: requirements('-r more.txt'),
    links: { 'more.txt': config },
    expected: notIncluded,
  },
  'a link among wheels': {
    files: requirements('-f wheels'),
    links: { 'wheels/x-1.whl': config },
    expected: notArchive,
  },
  'a link beside a lock': {
    files: lock('virtual = "."'),
    links: { 'uv.toml': config },
    expected: notIncluded,
  },
  'a link in a local package': {
    files: { ...requirements('./own'), 'own/setup.py': 'source' },
    links: { 'own/data': config },
    expected: /source/,
  },
  'everyday references': {
    files: requirements('-r ../../requirements/base.txt\n-c ../pins\n-e ../../lib\n-f ./wheels'),
    expected: /shared[^]*pinned(?=[^]*source)(?=[^]*wheel\b)/,
  },
  'an option whose value is also a directory': {
    files: requirements('--no-binary wheels'),
    expected: /^--no-binary wheels/,
  },
};

for (const [name, { files, links = {}, expected }] of Object.entries(cases))
  test(`no private file is uploaded for ${name}`, async (t) => {
    const root = realpathSync(mkdtempSync(join(tmpdir(), 'packages-')));
    t.after(() => rmSync(root, { recursive: true }));
    const app = join(root, 'repo/app');
    writeTree(root, machine);
    for (const [path, text] of Object.entries(files))
      writeTree(app, { [path]: text.replace('ROOT', root) });
    for (const [path, target] of Object.entries(links))
      symlinkSync(join(root, target), join(app, path));
    const [named = ''] = Object.keys({ ...files, ...links });
    for (const [client, upload] of Object.entries(clients)) {
      const path = join(app, named);
      const result = await upload(path, dirname(path), {}).then(
        ({ files: sent }) => Object.values(sent).join(' '),
        String,
      );
      assert.match(result, expected, `${client}: ${result}`);
      assert.doesNotMatch(result, /PRIVATE/, client);
    }
  });
