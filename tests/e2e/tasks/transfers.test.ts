/** End-to-end tests of the traffic that input and output files cause between machines. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const content = randomBytes(8 << 20);
const sha256 = hash('sha256', content);

describe('file transfers', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let workers: MusterNode[];

  useTestBed(async (given) => {
    bed = given;
    [controller, ...workers] = await bed.cluster(['controller', 'a', 'b', 'c', 'd']);
  });

  /** The bytes that the controller's machine has sent on all interfaces, in copies of the file. */
  async function sentCopies(): Promise<number> {
    const stdout = await controller.machine.expect('cat', '/proc/net/dev');
    const sent = [...stdout.matchAll(/:\s*\d+(?:\s+\d+){7}\s+(\d+)/g)];
    return sent.reduce((sum, [, bytes]) => sum + Number(bytes), 0) / content.length;
  }

  test('the controller sends one copy of an input to 8 tasks on 4 nodes', async () => {
    const path = join(await bed.sharedDirectory('input'), 'data');
    await writeFile(path, content);
    const before = await sentCopies();
    const submit = ({ name }: MusterNode) =>
      controller.submit(
        ['--on', name, '--input', path],
        'sh',
        '-c',
        `sha256sum data | grep ${sha256}`,
      );
    for (const id of await Promise.all([...workers, ...workers].map(submit)))
      await controller.untilTask(id, 'has completed', ({ state }) => state === 'completed');
    const copies = (await sentCopies()) - before;
    assert.ok(copies >= 1 && copies <= 1.5, `${copies} copies`);
  });

  test('a large output arrives unchanged, and the controller sends none to itself', async () => {
    for (const node of ['controller', 'a']) {
      const directory = await bed.sharedDirectory(`output-${node}`);
      const before = await sentCopies();
      const script = `head -c ${content.length} /dev/urandom | tee out | sha256sum`;
      const flags = ['--on', node, '--output', 'out', '--output-dir', directory];
      const printed = await controller.expect('run', ...flags, '--', 'sh', '-c', script);
      assert.equal(hash('sha256', await readFile(join(directory, 'out'))), printed.slice(0, 64));
      assert.ok((await sentCopies()) - before < 0.5);
    }
  });
});
