import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { subprocessArguments } from '../../src/lib/executable.ts';
import { musterProgram } from '../support/muster-program.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-planted-'));
const sign = join(directory, 'has-run');

/** What a task can leave in the folder of who has submitted it. */
const planted = {
  'planted.js': `require('node:fs').writeFileSync(${JSON.stringify(sign)}, '');`,
  'bunfig.toml': 'preload = ["./planted.js"]',
  'tsconfig.json': '{"compilerOptions": {"paths": {"*": ["./planted.js"]}}}',
  '.env': 'MUSTER_NAME=planted-name',
};

/** Each ends at once: with its settings, or with a word about its options. */
const starts: Readonly<Record<string, readonly [readonly string[], RegExp]>> = {
  'the command of the npm package': [
    ['node', join(root, 'tools/launch/muster.js'), 'config', 'show'],
    /sqlite/,
  ],
  'the command of a clone': [[join(root, 'muster'), 'config', 'show'], /sqlite/],
  'the one file': [[...musterProgram, 'config', 'show'], /sqlite/],
  'a daemon from the sources': [
    [
      process.execPath,
      ...subprocessArguments('__daemon', import.meta.resolve('../../src/main.ts')),
      '--nonsense',
    ],
    /nonsense/,
  ],
};

describe('nothing in the working folder is obeyed', () => {
  for (const [name, text] of Object.entries(planted)) writeFileSync(join(directory, name), text);
  after(() => rmSync(directory, { recursive: true }));

  for (const [what, [[program = '', ...args], expected]] of Object.entries(starts)) {
    test(`by ${what}`, () => {
      rmSync(sign, { force: true });
      const env = { PATH: process.env['PATH'], HOME: directory };
      const { stdout, stderr } = spawnSync(program, args, {
        cwd: directory,
        env,
        encoding: 'utf8',
      });
      assert.ok(!existsSync(sign), 'planted code has run');
      assert.match(stdout + stderr, expected);
      assert.doesNotMatch(stdout + stderr, /planted-name/);
    });
  }
});
