/** Tests .oxlintrc.json by running oxlint on small examples. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { root } from './source.ts';

/**
 * Examples by path, with the rules that must report them. An empty list means that the code is
 * allowed.
 */
const examples: Readonly<Record<string, { readonly code: string; readonly rules: string[] }>> = {
  'src/core/tasks/controller/time.ts': {
    code: 'export const now = () => Date.now();',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/core/tasks/controller/dice.ts': {
    code: 'export const dice = () => Math.random();',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/core/tasks/controller/timer.ts': {
    code: 'export const later = (run: () => void) => setTimeout(run, 1000);',
    rules: ['eslint(no-restricted-globals)'],
  },
  'src/core/tasks/controller/wait.ts': {
    code: "export { setTimeout as wait } from 'node:timers/promises';",
    rules: ['eslint(no-restricted-imports)'],
  },
  'src/core/tasks/routes/settings.ts': {
    code: 'export const home = process.env.HOME;',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/core/tasks/routes/end.ts': {
    code: 'export const end = () => process.exit(1);',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/core/tasks/controller/sort.ts': {
    code: 'export const sort = (a: string, b: string) => a.localeCompare(b);',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/core/tasks/routes/print.ts': {
    code: "export const print = () => console.log('x');",
    rules: ['eslint(no-console)'],
  },
  'src/client/settings.ts': {
    code: 'export const home = process.env.HOME;\nexport const at = () => Date.now();',
    rules: ['eslint(no-restricted-properties)'],
  },
  'src/cli/home.ts': {
    code: "export const home = process.env.HOME;\nexport const p = () => console.log('x', Date.now());",
    rules: [],
  },
  'src/lib/system/clock.ts': {
    code: 'export const later = (run: () => void) => setTimeout(run, Date.now());',
    rules: [],
  },
  'src/lib/own-timer.ts': {
    code: 'export const f = (setTimeout: () => void) => setTimeout();',
    rules: [],
  },
  'src/lib/default.ts': { code: 'export default 1;', rules: ['import(no-default-export)'] },
  'src/lib/any.ts': {
    code: 'export const size = (a: any) => a;',
    rules: ['typescript(no-explicit-any)'],
  },
  'src/lib/sure.ts': {
    code: 'export const size = (a?: string) => a!.length;',
    rules: ['typescript(no-non-null-assertion)'],
  },
  'src/lib/BadName.ts': { code: 'export const a = 1;', rules: ['unicorn(filename-case)'] },
};

interface Diagnostic {
  readonly code: string;
  readonly filename: string;
}

const directory = mkdtempSync(join(tmpdir(), 'muster-lint-'));
let diagnostics: readonly Diagnostic[] = [];

before(() => {
  copyFileSync(join(root, '.oxlintrc.json'), join(directory, '.oxlintrc.json'));
  for (const [path, { code }] of Object.entries(examples)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), `${code}\n`);
  }
  const oxlint = join(root, 'node_modules', '.bin', 'oxlint');
  const { stdout, stderr } = spawnSync(oxlint, ['-f', 'json'], {
    cwd: directory,
    encoding: 'utf8',
  });
  assert.equal(stderr, '');
  diagnostics = JSON.parse(stdout).diagnostics;
});
after(() => rmSync(directory, { recursive: true }));

for (const [path, { rules }] of Object.entries(examples)) {
  const expectation = rules.length === 0 ? 'allows' : `reports ${rules.join(', ')} in`;
  test(`the lint configuration ${expectation} ${path}`, () => {
    const found = diagnostics.filter(({ filename }) => filename === path).map(({ code }) => code);
    assert.deepEqual([...new Set(found)], rules);
  });
}
