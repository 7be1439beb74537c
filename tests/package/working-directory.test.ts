/** Tests that Muster ignores Bun configuration files in the working directory. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { subprocessArguments } from '../../src/lib/subprocess.ts';
import { musterCommand } from '../support/muster-program.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-planted-'));
// Keeps the logins that `muster up` saves out of the real home directory.
process.env['XDG_CONFIG_HOME'] = join(directory, 'config');
const marker = join(directory, 'has-run');

/** Files that a task could write to its submitter's working directory. */
const planted = {
  'planted.js': `require('node:fs').writeFileSync(${JSON.stringify(marker)}, '');`,
  'bunfig.toml': 'preload = ["./planted.js"]',
  'tsconfig.json': '{"compilerOptions": {"paths": {"*": ["./planted.js"]}}}',
  '.env': 'MUSTER_NAME=planted-name',
};

/** Ways to start Muster. Each exits immediately, after printing its settings or a usage error. */
const starts: Readonly<Record<string, readonly [readonly string[], RegExp]>> = {
  "the npm package's command": [
    ['node', join(root, 'tools/launch/muster.js'), 'config', 'show'],
    /sqlite/,
  ],
  'the launcher script of a clone': [[join(root, 'muster'), 'config', 'show'], /sqlite/],
  'the single executable': [[...musterCommand, 'config', 'show'], /sqlite/],
  'a daemon run from source': [
    [
      process.execPath,
      ...subprocessArguments('__daemon', import.meta.resolve('../../src/main.ts')),
      '--nonsense',
    ],
    /nonsense/,
  ],
};

describe('configuration files in the working directory are ignored', () => {
  for (const [name, text] of Object.entries(planted)) writeFileSync(join(directory, name), text);
  after(() => rmSync(directory, { recursive: true }));

  for (const [label, [[program = '', ...args], expected]] of Object.entries(starts)) {
    test(`by ${label}`, () => {
      rmSync(marker, { force: true });
      const env = { PATH: process.env['PATH'], HOME: directory };
      const { stdout, stderr } = spawnSync(program, args, {
        cwd: directory,
        env,
        encoding: 'utf8',
      });
      assert.ok(!existsSync(marker), 'planted code was executed');
      assert.match(stdout + stderr, expected);
      assert.doesNotMatch(stdout + stderr, /planted-name/);
    });
  }
});
