/** Tests what the search for a container engine reports. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findEngine } from './engine.ts';

test('only the error of an installed engine is reported', async (t) => {
  const PATH = await mkdtemp(join(tmpdir(), 'muster-engine-'));
  t.after(() => rm(PATH, { recursive: true }));
  assert.equal(await findEngine({ PATH }, PATH), null);
  await writeFile(join(PATH, 'podman'), '#!/bin/sh\necho no runtime >&2; exit 1', { mode: 0o755 });
  assert.equal(await findEngine({ PATH }, PATH), 'podman: no runtime');
});
