/** End-to-end tests of what one machine keeps in a power cut that discards its unsynced data. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { testDiskSkipReason } from '../../../src/platform/store/testing/disk.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('a power cut of a single machine', { skip: testDiskSkipReason() }, () => {
  let bed: TestBed;
  let node: MusterNode;
  const onDisk = (name: string) => join(node.home, '..', name);
  const reboot = async () => {
    await bed.cutPower(node);
    await bed.powerOn(node);
  };

  useTestBed(async (testBed) => {
    bed = testBed;
    node = await bed.node('nas', { hasDisk: true });
  });

  test('the test bed discards unsynced data and changes the boot ID', async () => {
    const bootId = () => node.machine.expect('cat', '/proc/sys/kernel/random/boot_id');
    const before = await bootId();
    for (const name of ['synced', 'overwritten']) writeFileSync(onDisk(name), 'old');
    await node.machine.expect('sync', '-f', onDisk('synced'));
    writeFileSync(onDisk('overwritten'), 'new', { flag: 'r+' });
    writeFileSync(onDisk('created'), 'new');
    await reboot();
    assert.equal(readFileSync(onDisk('synced'), 'utf8'), 'old');
    assert.equal(readFileSync(onDisk('overwritten'), 'utf8'), 'old');
    assert.ok(!existsSync(onDisk('created')));
    assert.notEqual(await bootId(), before);
  });

  test('a new cluster and the long output of a completed task survive a power cut', async () => {
    await node.up();
    const lineCount = 20_000;
    const id = await node.submit([], 'sh', '-c', `seq ${lineCount}; seq ${lineCount} >&2`);
    await node.untilTask(id, 'has completed', ({ state }) => state === 'completed');
    await reboot();
    await node.up();
    const expected = Array.from({ length: lineCount }, (_, index) => `${index + 1}\n`).join('');
    await until('the worker is online', async () => (await node.status()).nodes.online === 1);
    const { stdout, stderr } = await node.muster(['tasks', 'logs', id]);
    assert.ok(stdout === expected, `stdout has ${stdout.length} bytes: ${stderr.slice(0, 300)}`);
    assert.ok(stderr === expected, `stderr has ${stderr.length} bytes`);
  });

  test('a backup survives, and can be restored', async () => {
    const id = await node.submit([], 'true');
    await node.untilTask(id, 'has completed', ({ state }) => state === 'completed');
    await node.expect('admin', 'backup', onDisk('backup'));
    await reboot();
    await node.machine.expect('rm', '-r', node.home);
    await node.expect('admin', 'restore', onDisk('backup'));
    await node.up();
    assert.equal((await node.task(id)).state, 'completed');
  });
});
