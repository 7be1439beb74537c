/** Served shares under outages that take too long for the end-to-end tests. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { type ServedShare, serveShare, skipReason } from '../e2e/support/served-share.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { until } from '../support/until.ts';

describe('served shares in long outages', { skip: skipReason }, () => {
  let bed: TestBed;
  let lab: ServedShare;
  useTestBed(async (created) => {
    bed = created;
    lab = await serveShare(bed);
  });

  test('a read waits through an outage of 60 seconds', () =>
    lab.readDuring(async () => {
      await bed.lan.cut(lab.rig.machine);
      await setTimeout(60_000);
      await bed.lan.heal(lab.rig.machine);
    }));

  test('an attempt that was superseded during an outage cannot write', async () => {
    const { nas, rig, at } = lab;
    const writers = async () => {
      const lines = (await readFile(at('log'), 'utf8').catch(() => '')).split('\n');
      return lines.filter((line, index) => line !== '' && line !== lines[index - 1]).join();
    };
    await nas.expect('lend', 'off');
    const script = 'trap "" TERM; while :; do echo $MUSTER_NODE >>/lab/log; sleep 0.1; done';
    await nas.submit(['--mount', 'lab:/lab:rw'], 'sh', '-c', script);
    await until('rig writes', async () => (await writers()) === 'rig');
    await nas.expect('lend', 'on');
    await bed.lan.cut(rig.machine);
    await until('nas writes', async () => (await writers()) === 'rig,nas');
    assert.ok(!nas.machine.processes().some((it) => it.commandLine.includes('sftp-server')));
    await bed.lan.heal(rig.machine);
    await until('the old attempt has ended', () => rig.machine.busyRunners().length === 0);
    assert.equal(await writers(), 'rig,nas');
  });
});
