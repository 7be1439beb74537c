/** Tests of the documentation site's build. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { isSiteBuilt } from '../tools/launch/site.js';

const root = join(import.meta.dirname, '..');

test('the documentation site builds, with no broken link or unlisted page', async () => {
  // The runner has already built the site, unless that failed. In that case this reports the error.
  await promisify(execFile)(process.execPath, [join(root, 'tools', 'site.ts'), '--if-changed']);
  assert.ok(isSiteBuilt(root));
});
