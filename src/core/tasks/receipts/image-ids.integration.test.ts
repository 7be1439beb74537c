/** Tests the files with the image ids of attempts. */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { imageIdsIn } from './image-ids.ts';

test('a later daemon finds the image ids of running attempts, and deletes the others', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'muster-image-ids-'));
  t.after(() => rmSync(root, { recursive: true }));
  const places: Record<string, string> = { a: '/active/a.1', b: '/ended/b.1', d: '/active/d.1' };
  const open = () => imageIdsIn(root, { locate: async ({ taskId }) => places[taskId] });
  const first = open();
  const later = open();
  for (const name of ['a', 'b', 'c']) await first.save(`/active/${name}.1`, `image of ${name}`);
  await later.save('/active/d.1', 'image of d');
  assert.equal(await later.find('/active/a.1'), 'image of a');
  assert.deepEqual(readdirSync(root).sort(), ['a.1', 'd.1']);
});
