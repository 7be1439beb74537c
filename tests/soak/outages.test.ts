/** Runs the same outages with one controller and with three, on default settings. */
import { describe, test } from 'node:test';
import { throttleSkipReason } from '../e2e/support/disk.ts';
import { Outages } from '../e2e/support/outages.ts';
import { useTestBed } from '../e2e/support/test-bed.ts';

for (const count of [3, 1] as const) {
  describe(`outages with ${count} of 4 nodes as controllers`, () => {
    let outages: Outages;
    useTestBed(async (bed) => {
      outages = await Outages.start(bed, count);
    });

    test('an idle leader writes little and leaks no descriptors', (t) => outages.idle(t));
    test('a router restart kills no work', (t) => outages.restartRouter(t));
    test('a broken path from the leader to a worker kills no work', (t) =>
      outages.breakPathToWorker(t));
    if (count === 3)
      test('an isolated leader is replaced, and no work is killed', (t) =>
        outages.isolateLeader(t));
    for (const role of ['leader', count === 3 ? 'follower' : 'worker'] as const)
      for (const fault of ['full', 'hung', 'dead'] as const)
        test(`the cluster recovers from a ${fault} disk on a ${role}`, (t) =>
          outages.breakDisk(t, role, fault));
    test('busy loops on the controllers cause no election', (t) =>
      outages.overload(
        t,
        `for i in $(seq 8); do timeout 30 sh -c 'while :; do :; done' & done; wait`,
      ));
    test('large writes to slow disks cause no election', {
      skip: throttleSkipReason,
    }, async (t) => {
      await outages.useMemoryCards(t);
      await outages.overload(t, 'dd if=/dev/zero of=big bs=1M count=400 conv=fsync');
    });
    test('a sleeping service wakes just after the leader has lost power', () =>
      outages.wakeDuringFailover());
    test('a machine returns after months', () => outages.returnAfterMonths());
    test('the cluster starts after a year, without a removed node', () => outages.startAfterYear());
  });
}
