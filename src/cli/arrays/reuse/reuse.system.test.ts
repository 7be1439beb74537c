/** Tests that a batch leaves what a local run leaves, and that `--reuse` runs only the new work. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { readTree, type Tree, withNode } from '../../../client/delivery/testing.ts';
import { writeTree } from '../../../core/tasks/testing.ts';
import { startCli } from '../../testing.ts';

const { optionsIn, muster, succeed, project } = withNode();

/** Each item prints a line on stderr, which a skipped item does not. */
const ranIn = (stderr: string) =>
  [...stderr.matchAll(/^ran (.*)$/gm)].map(([, item]) => item).toSorted();
const itemsIn = (directory: string) =>
  fs
    .readdirSync(join(directory, 'in'))
    .toSorted()
    .map((it) => `in/${it}`);
const work = (version: string) =>
  `#!/bin/sh\necho "ran $1" >&2; echo "$1"; grep -q bad "$1" && exit 1\n{ echo ${version}; cat "$1"; } >"$2"\n`;
const sources = {
  'in/a': '1',
  'in/b': '2',
  'in/c': '3',
  'out/.gitkeep': '',
  'work.sh': work('v1'),
};

function batchIn(directory: string, command = './work.sh {} out/{/}') {
  const argsOf = (flags: readonly string[]) => [
    'map',
    '-k',
    ...flags,
    command,
    ':::',
    ...itemsIn(directory),
  ];
  return Object.assign(
    async (...flags: string[]) => {
      const result = await muster(directory, ...argsOf(flags));
      return { ...result, ran: ranIn(result.stderr) };
    },
    { argsOf },
  );
}

test('items, the script and the result directory need no flags, and a skipped item keeps its output', async () => {
  const directory = project(sources);
  const batch = batchIn(directory);
  assert.deepEqual((await batch()).ran, ['in/a', 'in/b', 'in/c']);
  assert.equal(readTree(directory)['out/b'], 'v1\n2');
  writeTree(directory, { 'in/b': 'changed', 'in/a': '1' });
  const second = await batch('--reuse');
  assert.deepEqual([second.ran, second.stdout], [['in/b'], 'in/a\nin/b\nin/c\n']);
  assert.deepEqual((await batch('--reuse')).ran, []);
  const plain = await batch();
  assert.match(plain.stderr, /^muster: 3 of 3 items are up to date; --reuse would skip them$/m);
  assert.equal(plain.ran.length, 3);
  assert.equal((await batch('--reuse', '--env', 'A=1')).ran.length, 3);
});

test('with --sync, an item depends on the files and directories that it opened', async () => {
  const script = '#!/bin/sh\necho "ran $1" >&2; cat "$1" conf/* >"$2"\n';
  const directory = project({ ...sources, 'work.sh': script, 'conf/x': 'x', 'notes/n': 'n' });
  const batch = batchIn(directory);
  const ranAfter = async (change: Tree) => {
    writeTree(directory, change);
    return (await batch('--sync', '--output', 'out/{/}', '--reuse')).ran;
  };
  assert.deepEqual(await ranAfter({}), ['in/a', 'in/b', 'in/c']);
  assert.deepEqual(await ranAfter({ 'notes/n': 'edited', 'in/d': '4' }), ['in/d']);
  assert.deepEqual(await ranAfter({ 'in/b': 'edited' }), ['in/b']);
  assert.equal((await ranAfter({ 'conf/x': 'edited' })).length, 4);
  assert.equal((await ranAfter({ 'conf/y': 'added' })).length, 4);
  assert.equal(readTree(directory)['out/a'], '1editedadded');
});

test('with --sync, an item runs again when a file that its command or script names appears', async () => {
  const script =
    '#!/bin/sh\necho "ran $1" >&2; cat "$1" "$3" ./conf/local >"$2" 2>/dev/null; true\n';
  const directory = project({ ...sources, 'work.sh': script });
  const batch = batchIn(directory, './work.sh {} out/{/} extra');
  const countAfter = async (change: Tree) => {
    writeTree(directory, change);
    return (await batch('--sync', '--output', 'out/{/}', '--reuse')).ran.length;
  };
  assert.equal(await countAfter({}), 3);
  assert.equal(await countAfter({ unrelated: '' }), 0);
  assert.equal(await countAfter({ extra: 'x' }), 3);
  assert.equal(await countAfter({ 'conf/local': 'y' }), 3);
  assert.equal(await countAfter({}), 0);
  assert.equal(readTree(directory)['out/a'], '1xy');
});

test('an item keeps its number, and runs again if that changes', async () => {
  const directory = project(sources);
  const batch = batchIn(directory, './work.sh {} out/{#}');
  await batch();
  writeTree(directory, { 'in/bb': '4' });
  assert.deepEqual((await batch('--reuse')).ran, ['in/bb', 'in/c']);
  assert.deepEqual(
    ['3', '4'].map((it) => readTree(directory)[`out/${it}`]),
    ['v1\n4', 'v1\n3'],
  );
});

test('an item that edits its file in place is not applied twice', async () => {
  const directory = project({ 'in/a': '1\n' });
  const batch = batchIn(directory, 'echo more >> {}');
  await batch();
  await batch('--reuse');
  assert.deepEqual(readTree(directory), { 'in/a': '1\nmore\n' });
});

test('the same holds for a synced file in a directory that the item lists', async () => {
  const directory = project({ f: 'a' });
  const line = [
    'map',
    '--reuse',
    '--sync',
    '--output',
    '.',
    'ls >&2; sed -i s/a/aa/ {}',
    ':::',
    'f',
  ];
  for (const _ of [1, 2]) await succeed(directory, ...line);
  assert.deepEqual(readTree(directory), { f: 'aa' });
});

test('a file that becomes executable comes back', async () => {
  const directory = project({ a: '1', b: '2', c: '3' });
  for (const name of ['a', 'b', 'c']) fs.chmodSync(join(directory, name), 0o644);
  await succeed(directory, 'run', '--input', 'a', 'chmod', '+x', 'a');
  await succeed(directory, 'map', 'chmod +x {}', ':::', 'b', 'c');
  for (const name of ['a', 'b', 'c'])
    assert.ok(fs.statSync(join(directory, name)).mode & 0o100, name);
});

test('a detached batch is recorded when it is fetched, and a damaged record only costs work', async () => {
  const directory = project(sources);
  const batch = batchIn(directory);
  await succeed(directory, 'fetch', (await batch('--detach')).stdout.trim(), '--follow');
  assert.deepEqual((await batch('--reuse')).ran, []);
  const record = join(directory, '.muster/record');
  fs.writeFileSync(
    record,
    fs.readFileSync(record, 'utf8').replaceAll(btoa('in/b\n'), btoa('in/x\n')),
  );
  const { ran, stdout } = await batch('--reuse');
  assert.deepEqual([ran, stdout], [['in/b'], 'in/a\nin/b\nin/c\n']);
});

test('a later step cannot take a partial job array for the whole', async () => {
  const directory = project(sources);
  const batch = batchIn(directory);
  await batch();
  writeTree(directory, { 'in/d': '4' });
  await batch('--reuse', '--name', 'partial');
  const { stderr } = await muster(directory, 'run', '--input', 'partial:out', 'ls');
  assert.match(stderr, /partial has the results of only some items/);
});

test('a directory that the command may read is not replaced by an empty one', async () => {
  const directory = project({ 'data/x': '1', 'in/a': '1', 'out/.gitkeep': '' });
  const { stdout } = await succeed(directory, 'run', 'sh', '-c', 'tar c data | tar t');
  assert.equal(stdout, 'data/\ndata/x\n');
  writeTree(directory, { 'copy.sh': '#!/bin/sh\ncp "$1" "$2/"\n' });
  const batch = batchIn(directory, './copy.sh {} out');
  await batch();
  writeTree(directory, { 'in/b': '2' });
  assert.equal((await batch('--reuse')).code, 0);
  assert.deepEqual(fs.readdirSync(join(directory, 'out')).toSorted(), ['.gitkeep', 'a', 'b']);
});

test('a file that the command appends to keeps its content', async () => {
  const directory = project({ notes: 'precious\n' });
  await succeed(directory, 'run', 'sh', '-c', 'echo more >> notes');
  await succeed(directory, 'run', 'sh', '-c', 'echo last | tee -a notes');
  assert.deepEqual(readTree(directory), { notes: 'precious\nmore\nlast\n' });
});

test('equal lines that two items append are both kept', async () => {
  const directory = project();
  await succeed(directory, 'map', ': {}; echo done >> log', ':::', '1', '2');
  assert.deepEqual(readTree(directory), { log: 'done\ndone\n' });
});

test('an item that appends to a common file is up to date while that file only grows', async () => {
  for (const start of ['', 'start\n']) {
    const directory = project({
      'in/a': '1\n',
      'in/b': '2\n',
      'in/empty': '',
      ...(start && { all: start }),
    });
    const batch = batchIn(directory, 'echo ran {} >&2; cat {} >> all');
    const ranAfter = async (change: Tree) => {
      writeTree(directory, change);
      return (await batch('--reuse')).ran;
    };
    assert.equal((await ranAfter({})).length, 3);
    assert.deepEqual(await ranAfter({}), []);
    assert.deepEqual(await ranAfter({ 'in/c': '3\n' }), ['in/c']);
    assert.equal(readTree(directory)['all'], `${start}1\n2\n3\n`);
    assert.deepEqual(await ranAfter({ all: `${start}1\n2\n3\nmine\n` }), []);
    await ranAfter({ all: '' });
    assert.equal(readTree(directory)['all'], '1\n2\n3\n');
  }
});

test('an equal error is printed once', async () => {
  const { stderr } = await muster(
    project(),
    'map',
    'echo oops >&2; exit 2; {}',
    ':::',
    '1',
    '2',
    '3',
  );
  assert.equal(stderr.match(/^oops$/gm)?.length, 1);
  assert.match(stderr, /2 more items failed with an error shown above/);
});

const name = fc.constantFrom('a', 'b', 'c', 'd é');
const step = fc.oneof(
  fc.record({ path: name.map((it) => `in/${it}`), text: fc.constantFrom('1', '2', '33', 'bad') }),
  fc.record({ path: name.map((it) => `out/${it}`), text: fc.constant('edited') }),
  fc.record({ path: fc.constant('work.sh'), text: fc.constantFrom(work('v1'), work('v2')) }),
  fc.record({ removed: name.chain((it) => fc.constantFrom(`in/${it}`, `out/${it}`)) }),
  fc.record({
    signal: fc.constantFrom('SIGINT' as const, 'SIGKILL' as const),
    isReusing: fc.boolean(),
  }),
);

/** Runs the batch with the local shell, in a copy of the directory. */
function localRun(before: Tree): { readonly tree: Tree; readonly stdout: string } {
  const directory = project({ ...before, 'in/.keep': '' });
  const script =
    'for item in in/*; do ./work.sh "$item" "out/${item#in/}"; done 2>/dev/null; rm in/.keep';
  const stdout = execFileSync('sh', ['-c', script], {
    cwd: directory,
    encoding: 'utf8',
    env: { LC_ALL: 'C' },
  });
  return { tree: readTree(directory), stdout };
}

test('after edits, additions, deletions and interruptions, --reuse leaves the tree of a local run', async () => {
  const rounds = fc.array(fc.array(step, { maxLength: 3 }), { minLength: 3, maxLength: 3 });
  const property = fc.property(rounds, async (all) => {
    const directory = project({ ...sources, 'in/z': '0' });
    const batch = batchIn(directory);
    await batch();
    for (const steps of all) {
      for (const one of steps) {
        if ('path' in one) writeTree(directory, { [one.path]: one.text });
        else if ('removed' in one) fs.rmSync(join(directory, one.removed), { force: true });
        else {
          const child = startCli(
            batch.argsOf(one.isReusing ? ['--reuse'] : []),
            optionsIn(directory),
          );
          child.stdout?.once('data', () => child.kill(one.signal));
          child.stderr?.resume();
          await once(child, 'close');
        }
      }
      const complete = (tree: Tree) =>
        Object.entries(tree).filter(([path]) => !path.endsWith('.tmp'));
      const expected = localRun(Object.fromEntries(complete(readTree(directory))));
      const { stdout, stderr } = await batch('--reuse');
      assert.deepEqual(Object.fromEntries(complete(readTree(directory))), expected.tree, stderr);
      assert.equal(stdout, expected.stdout);
    }
  });
  await fc.assert(property, { numRuns: 8 });
});
