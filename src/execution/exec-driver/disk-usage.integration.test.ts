/** Tests for the scheduling of disk usage scans. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { Attempt } from './attempt.ts';
import { DiskUsageMonitor } from './disk-usage.ts';

const record = {
  isolationLevel: 'limits' as const,
  stdin: false,
  leased: false,
  outputBytes: 10,
  diskBytes: 4 << 20,
};

function attemptIn(directory: string): Attempt {
  return new Attempt({
    key: { taskId: 'a', attempt: 1 },
    directory,
    events: { started() {}, exited() {} },
    record: {
      ...record,
      runner: { pid: 1, startTicks: 0, bootId: '-' },
      launchedAt: 0,
      journalOffsetBytes: 0,
    },
    slot: undefined,
    uid: undefined,
    runner: undefined,
    adoptedFrom: undefined,
    group: undefined,
    freezer: undefined,
    stdin: undefined,
    launched: Promise.withResolvers(),
    startedAt: 0,
    startedMs: 0,
  });
}

test('a scan that was slow because of system load does not suppress later scans', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-disk-'));
  t.after(() => rmSync(directory, { recursive: true }));
  let nowMs = 0;
  const reasons: string[] = [];
  const clock = { now: () => nowMs, wallNow: () => 0, after: () => () => {} };
  const exceeded = (_attempt: Attempt, reason: string) => void reasons.push(reason);
  const monitor = new DiskUsageMonitor({ clock, du: 'du', exceeded });
  const attempts = [attemptIn(directory)];
  const scan = monitor.measure(attempts);
  nowMs += 10_000;
  await scan;
  assert.deepEqual(reasons, []);
  // Keep writing, because free space must change and other processes may be freeing some.
  await until('the exceeded disk limit is detected', async () => {
    nowMs = 20_000;
    appendFileSync(join(directory, 'large'), Buffer.alloc(5 << 20, 1), { flush: true });
    await monitor.measure(attempts);
    return reasons.length > 0;
  });
  assert.deepEqual(reasons, ['disk limit of 4194304 bytes exceeded']);
});
