/** Tests that a run under root leaves nothing behind, and keeps what real nodes have created. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { trackSharedDirectories } from './environment.js';

test('the claims and new directories of a run are removed, and those of real nodes are kept', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'shared-'));
  t.after(() => rmSync(root, { recursive: true }));
  const at = (name: string) => join(root, name);
  for (const name of ['scratch/node', 'real', 'old']) mkdirSync(at(name), { recursive: true });
  const cleanUp = trackSharedDirectories(at('scratch'), at('claims'), [at('old'), at('new')]);
  for (const name of ['claims', 'new']) mkdirSync(at(name));
  writeFileSync(at('claims/1'), at('scratch/node'));
  writeFileSync(at('claims/2'), at('real'));
  writeFileSync(at('claims/3'), at('deleted'));
  cleanUp();
  assert.deepEqual(readdirSync(at('claims')), ['2']);
  assert.deepEqual(readdirSync(root).toSorted(), ['claims', 'old', 'real', 'scratch']);
});
