/** Lints every shell script and Python file in the repository. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { root } from './tidy/source.ts';

const options = { cwd: root, encoding: 'utf8' } as const;
const paths = execFileSync(
  'git',
  ['ls-files', '-z', '--cached', '--others', '--exclude-standard'],
  options,
)
  .split('\0')
  .filter((path) => statSync(join(root, path), { throwIfNoEntry: false })?.isFile());
const textOf = (path: string) => readFileSync(join(root, path), 'utf8');

function lint(program: string, flags: readonly string[], files: readonly string[]): void {
  assert.notEqual(files.length, 0, `found no files for ${program}`);
  const { status, stdout, stderr, error } = spawnSync(program, [...flags, ...files], options);
  assert.equal(status, 0, error?.message ?? stdout + stderr);
}

test('ShellCheck reports no warnings', () => {
  const scripts = paths.filter(
    (path) => path.endsWith('.sh') || /^#!.*\b(ba)?sh\b/.test(textOf(path)),
  );
  // Most embedded scripts are passed to `sh -c`, and have no shebang.
  const { declared = [], posix = [] } = Object.groupBy(scripts, (path) =>
    /^#!|\n# shellcheck shell=/.test(textOf(path)) ? 'declared' : 'posix',
  );
  lint('shellcheck', ['--severity=warning'], declared);
  lint('shellcheck', ['--severity=warning', '--shell=sh'], posix);
});

test('Pyflakes reports no problems', () => {
  lint(
    'pyflakes3',
    [],
    paths.filter((path) => path.endsWith('.py')),
  );
});
