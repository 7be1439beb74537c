/** Tests the admission of attempts under the owner's lending rules. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import type { Launch } from '../../execution/ports.ts';
import { Admission } from './admission.ts';

test('a microVM without a memory limit stays within the cap, with its kernel and QEMU', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-admission-'));
  t.after(() => rm(directory, { recursive: true }));
  const admission = new Admission(directory);
  const rules = { ...unrestrictedLending, memory_bytes: 2 ** 30 };
  const admit = (taskId: string) => {
    // `admit` needs no other fields.
    const launch = {
      key: { taskId, attempt: 1 },
      directory,
      isolationLevel: 'microvm',
    } as Launch;
    return admission.admit(launch, rules, 0);
  };
  assert.equal((await admit('first')).memoryBytes, undefined);
  await assert.rejects(admit('second'), { details: 'not enough free memory' });
});
