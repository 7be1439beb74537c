/** Tests that the etcd in a release is enough for several controllers. */
import { describe, test } from 'node:test';
import { downloadEtcd } from '../../../tools/release/etcd.ts';
import type { TestBed } from '../../e2e/support/test-bed.ts';

// The test runner has built its executable before the download, so these nodes run from the sources.
delete process.env['MUSTER_TEST_PROGRAM'];
const { untilLeader, untilRedundant } = await import('../../e2e/support/controllers.ts');
const { useTestBed } = await import('../../e2e/support/test-bed.ts');

describe('the bundled etcd', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
    await downloadEtcd();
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
