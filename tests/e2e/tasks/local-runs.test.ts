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
  fc.constantFrom('ls -A sub', 'rm -r sub', 'mkdir -p sub/deep', 'ln -s b.txt link', 'cat sub/*'),
);
const tree = fc.dictionary(
  path.map((it) => it.slice(1, -1)),
  fc.constantFrom('1\n', '22\n', ''),
);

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

    test('a command leaves the tree and the stdout of a local run', async () => {
      const steps = fc.array(operation, { minLength: 1, maxLength: 5 });
      const property = fc.property(
        tree,
        steps,
        fc.boolean(),
        fc.boolean(),
        async (before, all, isScript, isBatch) => {
          const text = `{ ${all.join('; ')}; } 2>/dev/null; true`;
          const given = isScript ? { ...before, 'job.sh': text } : before;
          const line = isScript ? 'sh job.sh' : text;
          const local = node.project(given);
          const remote = node.project(given);
          const expected = await node.run(local, 'sh', '-c', line);
          const args = isBatch ? ['map', `: {}; ${line}`, ':::', '1'] : ['run', 'sh', '-c', line];
          const { exitCode, stdout, stderr } = await node.run(remote, 'muster', ...args);
          assert.deepEqual(
            [exitCode, stateOf(remote), stdout],
            [0, stateOf(local), expected.stdout],
            stderr,
          );
        },
      );
      await fc.assert(property, { numRuns: 25 });
    });
  });
