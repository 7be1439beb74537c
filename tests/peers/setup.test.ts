/** Tests `--setup` with the real uv, pip and micromamba. All packages are local, so no network is needed. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { after, before, test } from 'node:test';
import { syncNode, writeTree } from '../../src/core/tasks/testing.ts';
import { missingPackages, systemPath } from '../setup/system-packages.js';

const node = syncNode(72);
const pathOf = (program: string) =>
  systemPath()
    .split(delimiter)
    .map((directory) => join(directory, program))
    .find(existsSync) ?? null;
const needs = (isPresent: boolean, name: string) => ({
  skip:
    (!isPresent || missingPackages(['bubblewrap']).length > 0) && `needs bubblewrap and ${name}`,
});

/** A build backend without dependencies. Run as a program, it builds the wheel of a library. */
const backend = `
import os, sys, zipfile

def wheel(directory, name, version, files, requires=''):
    info = f'{name}-{version}.dist-info'
    files[f'{info}/METADATA'] = f'Metadata-Version: 2.1\\nName: {name}\\nVersion: {version}\\n{requires}'
    files[f'{info}/WHEEL'] = 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n'
    files[f'{info}/entry_points.txt'] = f'[console_scripts]\\n{name} = {name}:main\\n'
    files[f'{info}/RECORD'] = ''.join(f'{path},,\\n' for path in [*files, f'{info}/RECORD'])
    file_name = f'{name}-{version}-py3-none-any.whl'
    os.makedirs(directory, exist_ok=True)
    with zipfile.ZipFile(os.path.join(directory, file_name), 'w') as archive:
        for path, text in files.items():
            archive.writestr(path, text)
    return file_name

def build_wheel(directory, *_, **__):
    return wheel(directory, 'app', '1', {'app.py': open('src/app.py').read()}, 'Requires-Dist: dep\\n')

def build_editable(directory, *_, **__):
    return wheel(directory, 'app', '1', {'app.pth': os.path.abspath('src')}, 'Requires-Dist: dep\\n')

if __name__ == '__main__':
    wheel('wheels', 'dep', sys.argv[1], {'dep.py': f'version = {sys.argv[1]}'})
`;
const app = (word: string) => ({
  'src/app.py': `import dep\ndef main(): print('${word}', dep.version)\n`,
});
const addWheel = (cwd: string, version: string) =>
  execFileSync('/usr/bin/python3', ['backend.py', version], { cwd });

function pythonProject(): string {
  const root = node.project({
    ...app('first'),
    'backend.py': backend,
    'pyproject.toml': `
      [project]
      name = "app"
      version = "1"
      requires-python = ">=3.8"
      dependencies = ["dep"]
      [build-system]
      requires = []
      build-backend = "backend"
      backend-path = ["."]
      [tool.uv]
      no-index = true
      find-links = ["wheels"]`,
  });
  addWheel(root, '1');
  return root;
}

/** Returns a function that runs the command, and resolves with its output and whether the setup ran. */
function runner(root: string, setup: string, args: readonly string[]) {
  const flags = ['--sync', '--no-network', '--setup', `echo building; ${setup}`];
  return async () => {
    const { stdout, stderr } = await node.succeed(root, 'run', ...flags, ...args);
    return [stdout.trim(), stderr.includes('building') ? 'built' : 'reused'];
  };
}

before(node.start);
after(node.stop);

test(
  'uv: an editable project sees edits, and a new wheel rebuilds',
  needs(pathOf('uv') !== null, 'uv'),
  async () => {
    const root = pythonProject();
    const run = runner(root, './uv sync', ['--input', `${pathOf('uv')}:uv`, './uv', 'run', 'app']);
    assert.deepEqual(await run(), ['first 1', 'built']);
    writeTree(root, app('second'));
    assert.deepEqual(await run(), ['second 1', 'reused']);
    addWheel(root, '2');
    assert.deepEqual(await run(), ['second 2', 'built']);
  },
);

const hasVenv = missingPackages(['python3-venv']).length === 0;

test(
  'pip: an installed copy of the project is never stale',
  needs(hasVenv, 'python3-venv'),
  async () => {
    const root = pythonProject();
    const setup = 'python3 -m venv .venv && .venv/bin/pip install --no-index -f wheels .';
    const run = runner(root, setup, ['.venv/bin/app']);
    assert.deepEqual(await run(), ['first 1', 'built']);
    assert.deepEqual(await run(), ['first 1', 'reused']);
    writeTree(root, app('second'));
    assert.deepEqual(await run(), ['second 1', 'built']);
  },
);

test(
  'micromamba: the absolute paths in an environment stay valid',
  needs(pathOf('micromamba') !== null, 'micromamba'),
  async () => {
    const placeholder = '/opt/anaconda1anaconda2anaconda3';
    const index = {
      name: 'tool',
      version: '1',
      build: '0',
      build_number: 0,
      depends: [],
      subdir: 'noarch',
    };
    const file = { _path: 'bin/tool', path_type: 'hardlink', size_in_bytes: 0, sha256: '' };
    const paths = [{ ...file, file_mode: 'text', prefix_placeholder: placeholder }];
    const source = node.project({
      'bin/tool': `#!/bin/sh\necho ${placeholder}\n`,
      'info/index.json': JSON.stringify(index),
      'info/paths.json': JSON.stringify({ paths_version: 1, paths }),
    });
    const root = node.project({
      'environment.yml': 'channels: [file:///work/channel]\ndependencies: [tool]\n',
      'channel/noarch/repodata.json': JSON.stringify({ packages: { 'tool-1-0.tar.bz2': index } }),
    });
    const archive = `${root}/channel/noarch/tool-1-0.tar.bz2`;
    const pack = `import sys, tarfile\nwith tarfile.open(sys.argv[1], 'w:bz2') as t: t.add('info'); t.add('bin')`;
    execFileSync('/usr/bin/python3', ['-c', pack, archive], { cwd: source });
    // A sandbox without network access has no CA certificates.
    const setup =
      './micromamba create -y --no-rc --ssl-verify false -p /work/env -f environment.yml';
    const command = ['./micromamba', 'run', '-p', '/work/env', 'tool'];
    const run = runner(root, setup, ['--input', `${pathOf('micromamba')}:micromamba`, ...command]);
    assert.deepEqual(await run(), ['/work/env', 'built']);
    assert.deepEqual(await run(), ['/work/env', 'reused']);
  },
);
