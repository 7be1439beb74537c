/** Tests that the CLI and the Python client upload only packages and requirements for a dependency file. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { DependencyFiles } from './dependency-files.ts';

const program = `import sys, muster
from muster._packages import DependencyFiles, _add_file
files = DependencyFiles()
try:
    _add_file(sys.argv[1], files)
    print(*files.texts.values(), *(path.read_text() for path in files.copies.values()))
except muster.MusterError as error:
    print(error)`;

/** Each returns the content of the files that the client would upload, or its error message. */
const clients = {
  CLI(path: string): string {
    const files = new DependencyFiles(dirname(path), undefined);
    try {
      files.addFile(path);
    } catch (error) {
      return String(error);
    }
    const sources = files
      .scanProjects()
      .flatMap(({ local, scanned }) => scanned.entries.map((it) => join(local, it.path)));
    const copies = [...files.archives, ...sources].map((it) => readFileSync(it, 'utf8'));
    return [...files.texts.values(), ...copies].join(' ');
  },
  Python(path: string): string {
    const cwd = join(import.meta.dirname, '../../../../clients/python');
    return execFileSync('python3', ['-Bc', program, path], { cwd, encoding: 'utf8' });
  },
};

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
const lock = (source: string) => ({ 'uv.lock': `name = "x"\nsource = { ${source} }` });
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
  test(`no private file is uploaded for ${name}`, (t) => {
    const root = realpathSync(mkdtempSync(join(tmpdir(), 'packages-')));
    t.after(() => rmSync(root, { recursive: true }));
    const app = join(root, 'repo/app');
    writeTree(root, machine);
    for (const [path, text] of Object.entries(files))
      writeTree(app, { [path]: text.replace('ROOT', root) });
    for (const [path, target] of Object.entries(links))
      symlinkSync(join(root, target), join(app, path));
    const [named = ''] = Object.keys({ ...files, ...links });
    for (const [client, uploaded] of Object.entries(clients)) {
      const result = uploaded(join(app, named));
      assert.match(result, expected, `${client}: ${result}`);
      assert.doesNotMatch(result, /PRIVATE/, client);
    }
  });
