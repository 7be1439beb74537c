/**
 * Compares the types of the stored records with those of the baseline. Unlike baseline.test.ts, this also
 * protects the fields that no test cluster has.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkOutBaseline, root } from './baseline/build.ts';
import { breakingChanges, recordTypesIn } from './baseline/record-types.ts';

test('the stored records have only gained optional fields since the baseline', {
  timeout: 600_000,
}, async (t) => {
  const clone = mkdtempSync(join(tmpdir(), 'muster-stored-types-'));
  t.after(() => rmSync(clone, { recursive: true }));
  await checkOutBaseline(clone);
  symlinkSync(join(root, 'node_modules'), join(clone, 'node_modules'));
  const earlier = await recordTypesIn(clone);
  // A compiler that resolved no types would find no difference.
  const examples = [
    'volume_backups.preCommand.command',
    'volume_activations.targets.*.in_place = delete',
    'volume_restores.inPlace.fetches.*.snapshot',
    'TaskRecord.spec.command',
  ];
  assert.deepEqual(
    examples.filter((path) => !earlier.paths.has(path)),
    [],
  );
  assert.deepEqual(breakingChanges(earlier, await recordTypesIn(root)), []);
});
