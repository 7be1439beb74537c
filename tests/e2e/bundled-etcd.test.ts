/** Tests that the etcd in a release is enough for several controllers. */
import { existsSync } from 'node:fs';
import { describe, test } from 'node:test';
import { bundledEtcdDirectory } from '../../src/install/built-files.ts';
import { untilLeader, untilRedundant } from './support/controllers.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

const skip = !existsSync(bundledEtcdDirectory) && 'npm run release has not downloaded etcd';

describe('the bundled etcd', { skip }, () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  test('three controllers without an installed etcd survive the loss of the leader', async () => {
    const hide = 'for path in $(which -a etcd); do mount --bind /dev/null "$path"; done';
    const [a, b, c] = await bed.cluster(['a', 'b', 'c'], {}, async ({ machine }) => {
      await machine.expect('sh', '-c', hide);
    });
    await a.expect('controllers', 'add', 'b', 'c');
    await untilRedundant(a);
    await a.machine.powerOff();
    await untilLeader(b, [b, c]);
  });
});
