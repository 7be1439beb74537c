import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { Attempt } from './attempt.ts';
import { DiskUse } from './disk-usage.ts';

const record = {
  isolationLevel: 1,
  stdin: false,
  leased: false,
  outputBytes: 10,
  diskBytes: 4 << 20,
  grouped: true,
};

function attemptIn(directory: string): Attempt {
  return new Attempt({
    key: { taskId: 'a', attempt: 1 },
    directory,
    events: { started() {}, exited() {} },
    record,
    slot: undefined,
    uid: undefined,
    runner: undefined,
    adoptedFrom: undefined,
    group: undefined,
    stdin: undefined,
    begun: Promise.withResolvers(),
    cpuMsBefore: 0,
    startedAt: 0,
    startedMs: 0,
  });
}

test('a look that had to wait for the machine keeps no other from coming soon', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-disk-'));
  t.after(() => rmSync(directory, { recursive: true }));
  let nowMs = 0;
  const told: string[] = [];
  const clock = { now: () => nowMs, wallNow: () => 0, after: () => () => {} };
  const exceeded = (_attempt: Attempt, reason: string) => void told.push(reason);
  const use = new DiskUse({ clock, du: 'du', exceeded });
  const attempts = [attemptIn(directory)];
  const look = use.look(attempts);
  nowMs += 10_000;
  await look;
  assert.deepEqual(told, []);
  // What is free of the disk has to change, and others may give some back just now.
  await until('it is noticed that it takes too much', async () => {
    nowMs = 20_000;
    appendFileSync(join(directory, 'large'), Buffer.alloc(5 << 20, 1), { flush: true });
    await use.look(attempts);
    return told.length > 0;
  });
  assert.deepEqual(told, ['disk limit of 4194304 bytes exceeded']);
});
