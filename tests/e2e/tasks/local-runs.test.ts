/** Runs generated commands in generated directories, locally and through Muster, and compares the results. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { readTree } from '../../../src/client/delivery/testing.ts';
import * as fc from '../../support/properties.ts';
import { nodeUsers, type OwnNode, startOwnNode } from '../support/own-node.ts';
import { useTestBed } from '../support/test-bed.ts';

const path = fc
  .constantFrom('a', 'b.txt', 'c d', 'sub/e', 'sub/.f', 'sub/deep/g.csv')
  .map((it) => `'${it}'`);
const operation = fc.oneof(
  ...[
    'cat %',
    'test -e % && echo found',
    'echo more >> %',
    'echo new > %',
    'rm -f %',
    'chmod u+x %',
    'chmod go-r %',
  ].map((text) => path.map((one) => text.replace('%', one))),
  fc.tuple(path, path).map(([from, to]) => `mv ${from} ${to}`),
  fc.tuple(path, path).map(([from, to]) => `cp ${from} ${to}`),
  fc.tuple(path, path).map(([from, to]) => `cp -p ${from} ${to}`),
  fc.constantFrom('ls -A sub', 'rm -r sub', 'mkdir -p sub/deep', 'ln -s b.txt link', 'cat sub/*'),
  fc.constantFrom('mv sub moved', 'mv sub/deep sub/moved'),
);
const tree = fc.dictionary(
  path.map((it) => it.slice(1, -1)),
  fc.constantFrom('1\n', '2\n', '33\n', ''),
);

/** Changes that leave no file with a new modification time. */
const quietChanges: readonly [before: Record<string, string>, command: string][] = [
  [{ 'sub/e': '1' }, 'mv sub moved'],
  [{ a: '1', b: '2' }, 'mv b a'],
  [{ 'old/v': '1', 'new/v': '2' }, 'rm -r old; mv new old'],
  [{ 'old/v': '1', 'new/v': '2' }, 'cat old/v new/v; mv old t; mv new old; mv t new'],
  [{ a: '1' }, 'touch -r a time; printf 2 > a; touch -r time a; rm time'],
  [{}, 'mkdir -p x/y'],
  [{ 'sub/e': '1' }, 'chmod 700 sub'],
  [{ 'sub/deep/e': '1' }, 'chmod -R o-rx sub'],
];

/** Includes the directories and the modes. */
function stateOf(directory: string): readonly string[] {
  const contents = readTree(directory);
  return fs
    .readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((it) => !it.startsWith('.muster'))
    .map((it) => `${it} ${fs.lstatSync(join(directory, it)).mode.toString(8)} ${contents[it]}`)
    .toSorted();
}

for (const [kind, uid] of Object.entries(nodeUsers))
  describe(`a node ${kind}`, () => {
    let node: OwnNode;
    useTestBed(async (bed) => {
      node = await startOwnNode(bed, uid);
    });

    /** All files have one modification time, as after a checkout. */
    function project(files: Record<string, string>): string {
      const directory = node.project(files);
      for (const name of Object.keys(files)) fs.utimesSync(join(directory, name), 1e9, 1e9);
      return directory;
    }

    async function compare(
      before: Record<string, string>,
      text: string,
      isScript: boolean,
      isBatch: boolean,
    ) {
      const given = isScript ? { ...before, 'job.sh': text } : before;
      const line = isScript ? 'sh job.sh' : text;
      const local = project(given);
      const remote = project(given);
      const expected = await node.run(local, 'sh', '-c', line);
      const args = isBatch ? ['map', `: {}; ${line}`, ':::', '1'] : ['run', 'sh', '-c', line];
      const { exitCode, stdout, stderr } = await node.run(remote, 'muster', ...args);
      assert.deepEqual(
        [exitCode, stateOf(remote), stdout],
        [0, stateOf(local), expected.stdout],
        `${JSON.stringify(args)}: ${text}\n${stderr}`,
      );
    }

    test('a command leaves the tree and the stdout of a local run', async () => {
      const steps = fc.array(operation, { minLength: 1, maxLength: 5 });
      const property = fc.property(
        tree,
        steps,
        fc.boolean(),
        fc.boolean(),
        (before, all, isScript, isBatch) =>
          compare(before, `{ ${all.join('; ')}; } 2>/dev/null; true`, isScript, isBatch),
      );
      await fc.assert(property, { numRuns: 25 });
    });

    test('changes that keep sizes and modification times are merged', async () => {
      for (const [before, command] of quietChanges)
        for (const isScript of [false, true])
          for (const isBatch of [false, true]) await compare(before, command, isScript, isBatch);
    });

    test('a program that names no directory reads the local one', async () => {
      for (const line of ['ls -R', 'grep -r 1', 'find -name e'])
        await compare({ 'sub/e': '1\n', a: '' }, line, false, false);
    });

    test('no item sees what an earlier one has done to its project', async () => {
      const files = Object.fromEntries(
        Array.from({ length: 30 }, (_, at) => [`d${at % 3}/${at}`, `${at}\n`]),
      );
      const list = 'find . -path ./.muster -prune -o -printf "%p %y %m\\n" | sort; cat d*/*';
      const script = `${list}; echo x >>d0/0; rm d1/1; mv d2 d$1; mkdir -m 500 new; chmod 700 d1`;
      const directory = project({ ...files, 'job.sh': script });
      const { stdout: expected } = await node.run(directory, 'sh', '-c', list);
      const args = [
        'map',
        '-j1',
        '--discard-changes',
        'sh job.sh {}',
        ':::',
        ...'abcdefgh'.split(''),
      ];
      const { stdout, stderr } = await node.run(directory, 'muster', ...args);
      assert.equal(stdout, expected.repeat(8), stderr);
    });

    test('a temporary file that is not returned is named', async () => {
      const run = (line: string) =>
        node.run(project({ a: '1' }), 'muster', 'run', 'sh', '-c', line);
      const { stderr } = await run('sort a >/tmp/scratch; sort -o /tmp/out /tmp/scratch');
      assert.match(stderr, /nor returning temporary files of the node: \/tmp\/out;/);
    });

    test('a hidden file that is not returned is named', async () => {
      const line = 'mkdir .trash .config; mv a .trash/';
      for (const args of [
        ['run', 'sh', '-c', line],
        ['map', `: {}; ${line}`, ':::', '1'],
      ]) {
        const { stderr } = await node.run(project({ a: '1' }), 'muster', ...args);
        assert.match(
          stderr,
          /omitted from the outputs: \.trash \(hidden; name it with --output\)\n/,
        );
      }
    });
  });
