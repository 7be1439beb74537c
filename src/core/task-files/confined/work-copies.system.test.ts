/** Tests that a reused working directory equals a new copy, whatever the earlier attempts did to it. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import * as fc from '../../../../tests/support/properties.ts';
import { fileTimeLagMs } from '../../../lib/system/file-times.ts';
import { writeTree } from '../../tasks/testing.ts';
import { copySlotOf } from '../model/trees.ts';
import { copyTree, TreeCache } from './trees.ts';
import { WorkCopies } from './work-copies.ts';

const options = { skip: process.platform !== 'linux' && 'only Linux nodes reuse copies' };
const trees = ['env-1', 'sync-1'];
const paths = [
  'top',
  'a',
  'a/f',
  'a/deep',
  'a/deep/g',
  'b',
  'b/f',
  'b/é',
  'link',
  'venv/lib',
  'new',
];
/** Each gets two paths. */
const commands = [
  'true',
  'echo more >>$1',
  'rm -r $1',
  'mv $1 $2',
  'mv $1 swap; mv $2 $1; mv swap $2',
  'mv $1 real; ln -s $PWD/real $1',
  'cp -p $1 $2',
  'ln $1 $2',
  'chmod 700 $1',
  'touch $1',
  'mkdir -p $1/locked/in; chmod 500 $1/locked',
  'printf x >$1/$(printf "\\377")',
];
const inputSets: readonly Record<string, string>[] = [
  {},
  { 'in/1': 'item' },
  { 'a/f': 'own', 'a/deep/h': 'own' },
  { b: 'a file' },
  { 'top/file': 'in a directory' },
];

/** One line for each entry, by path. The times of the inputs and their directories are those of the test. */
function describeTree(root: string, inputs: readonly string[] = []): Map<string, string> {
  const script = `find . -mindepth 1 -printf '%P\\t%y %m %l' \\( -type f -printf ' %n ' -exec od -An -c {} \\; -o -printf '\\n' \\) -printf '\\t%Ts\\0'`;
  const lines = execFileSync('sh', ['-c', script], { cwd: root, encoding: 'latin1' }).split('\0');
  return new Map(
    lines.slice(0, -1).map((line) => {
      const [path = '', state, time] = line.split('\t');
      const isInput = inputs.some((input) => `${input}/`.startsWith(`${path}/`));
      return [path, `${state} ${isInput ? '' : time}`];
    }),
  );
}

function setUp(t: TestContext) {
  const root = fs.mkdtempSync(join(tmpdir(), 'muster-copies-'));
  t.after(() => spawnSync('sh', ['-c', 'chmod -R u+rwx "$0"; rm -rf "$0"', root]));
  const cache = new TreeCache(`${root}/trees/`);
  // All files have the same size and time, so only their content tells them apart.
  const files = { top: '1', 'a/f': '2', 'a/deep/g': '3', 'b/f': '4', 'b/é': '5' };
  writeTree(`${cache.root}sync-1/files`, files);
  writeTree(`${cache.root}sync-2/files`, { 'a/deep/g': '3', 'a/f': '8', b: '9', 'new/f': '0' });
  writeTree(`${cache.root}env-1/files`, { 'venv/lib': '6', top: '7' });
  fs.symlinkSync('a/f', `${cache.root}sync-1/files/link`);
  execFileSync('find', [cache.root, '-exec', 'touch', '-h', '-d', '2020-01-01', '{}', '+']);
  const copies = new WorkCopies(cache);
  let count = 0;
  const create = (inputs: Record<string, string>) => {
    const work = `task${++count}.1`;
    const directory = `${root}/${work}/`;
    fs.mkdirSync(directory);
    writeTree(directory, inputs);
    return { work, directory };
  };
  async function start(inputs: Record<string, string> = {}, names = trees) {
    const { work, directory } = create(inputs);
    await copies.fill(work, directory, names, Date.now());
    return {
      directory,
      untouchedTest: () => copies.untouchedTest(work, directory),
      retire() {
        const slot = cache.root + copySlotOf(work);
        spawnSync('sh', ['-c', 'chmod -R u+rwx "$0"; rm -rf "$0"', `${slot}/used`]);
        fs.renameSync(directory, `${slot}/files`);
      },
    };
  }
  async function newCopy(inputs: Record<string, string>, names: readonly string[]) {
    const { directory } = create(inputs);
    for (const name of names) await copyTree(cache.filesOf(name), directory, { above: [] });
    return describeTree(directory, Object.keys(inputs));
  }
  const slots = () => fs.readdirSync(cache.root).filter((name) => name.startsWith('copy-'));
  return { start, newCopy, slots };
}

test(
  'each attempt starts as in a new copy, and none of its changes is missed',
  options,
  async (t) => {
    const { start, newCopy } = setUp(t);
    const path = fc.constantFrom(...paths);
    const attempts = fc.record({
      inputs: fc.constantFrom(...inputSets),
      steps: fc.array(fc.tuple(fc.constantFrom(...commands), path, path), { maxLength: 2 }),
      names: fc.constantFrom(trees, trees, ['sync-2']),
      waits: fc.boolean(),
    });
    for (const { inputs, steps, names, waits } of await fc.sample(attempts, { numRuns: 60 })) {
      const { directory, untouchedTest, retire } = await start(inputs, names);
      const before = describeTree(directory, Object.keys(inputs));
      assert.deepEqual(before, await newCopy(inputs, names));
      for (const [command, ...args] of steps)
        spawnSync('sh', ['-c', command, 'sh', ...args], { cwd: directory });
      const after = describeTree(directory, Object.keys(inputs));
      const isUntouched = await untouchedTest();
      for (const [entry, state] of after)
        for (let at = entry; state !== before.get(entry) && at !== '.'; at = join(at, '..'))
          assert.ok(!isUntouched(at), `${at} after ${JSON.stringify(steps)}`);
      retire();
      if (waits) await delay(2 * fileTimeLagMs);
    }
  },
);

test('only changed files are copied again, also for other trees', options, async (t) => {
  const { start, slots } = setUp(t);
  const first = await start();
  const stateOf = (directory: string) => fs.statSync(`${directory}a/deep/g`).ctimeMs;
  const copiedAt = stateOf(first.directory);
  fs.writeFileSync(`${first.directory}b/f`, 'changed');
  first.retire();
  await delay(2 * fileTimeLagMs);
  const second = await start({ 'in/1': 'item' });
  assert.equal(stateOf(second.directory), copiedAt);
  assert.ok((await second.untouchedTest())('a'));
  second.retire();
  assert.equal(stateOf((await start({}, ['sync-2'])).directory), copiedAt);
  assert.equal(slots().length, 1);
});
