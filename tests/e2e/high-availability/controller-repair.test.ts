/** End-to-end tests of faults that three controllers repair by themselves. The soak has the longer ones. */
import { describe, test } from 'node:test';
import { testDiskSkipReason } from '../../../src/platform/store/testing/disk.ts';
import { shortLeaseEnv } from '../support/machine-loss.ts';
import { Outages } from '../support/outages.ts';
import { useTestBed } from '../support/test-bed.ts';

describe('three unequal controllers', { skip: testDiskSkipReason() }, () => {
  let outages: Outages;
  useTestBed(async (bed) => {
    outages = await Outages.start(bed, 3, shortLeaseEnv);
  });

  test('a leader with a full disk hands over', (t) => outages.breakDisk(t, 'leader', 'full'));
  test('a follower replaces its damaged store', () => outages.damageFollower('store'));
  test('a follower replaces its damaged etcd member', () => outages.damageFollower('etcd'));
  test('settings and automatic backups apply under every leader', () => outages.shareSettings());
  test('the cluster starts after a year, without a removed node', () => outages.startAfterYear());
});
