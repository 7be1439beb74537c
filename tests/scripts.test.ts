/** Lints every shell script and Python file, and checks the new Python, Go and Rust files further. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { clippy, goVet, mypy } from './support/new-code-checks.ts';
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

/** The files of this commit predate the checks below, and are exempt from them. */
const exemptCommit = 'cfb3c118a2267ba6839b4e33a1e8fee468fa40c3';
const exempt = new Set(
  execFileSync('git', ['ls-tree', '-rz', '--name-only', exemptCommit], options).split('\0'),
);

/** Each has a file with one fault, and the files that make it a project. */
const checks = [
  {
    name: 'mypy',
    check: mypy,
    // Tests need no type annotations.
    applies: /^(?!(.*\/)?tests\/).*\.py$/,
    faulty: ['one.py', 'def one() -> int:\n    return "1"\n'],
    others: {},
  },
  {
    name: 'go vet',
    check: goVet,
    applies: /\.go$/,
    faulty: ['one_test.go', 'package one\n\nfunc one(n int) bool { return n == 1 || n == 1 }\n'],
    others: { 'go.mod': 'module one\n' },
  },
  {
    name: 'Clippy',
    check: clippy,
    applies: /\.rs$/,
    faulty: ['one.rs', '#[test]\nfn one() { return; }\n'],
    others: {
      'Cargo.toml': '[package]\nname = "one"\nversion = "0.1.0"\n[lib]\npath = "one.rs"\n',
    },
  },
] as const;

for (const { name, check, applies, faulty, others } of checks) {
  test(`${name} reports no problems in new files`, () => {
    const added = paths.filter((path) => applies.test(path) && !exempt.has(path));
    assert.deepEqual(check(added.map((path) => join(root, path))), []);
  });

  test(`${name} finds a fault in a new file, and ignores one in an exempt file`, (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'muster_check_'));
    t.after(() => rmSync(directory, { recursive: true }));
    const clean = faulty[0].replace('one', 'two');
    const files = {
      ...others,
      [faulty[0]]: faulty[1],
      [clean]: name === 'go vet' ? 'package one\n' : '',
    };
    for (const [file, text] of Object.entries(files))
      writeFileSync(join(directory, file), String(text));
    assert.equal(check([join(directory, faulty[0])]).length, 1);
    assert.deepEqual(check([join(directory, clean)]), []);
  });
}
