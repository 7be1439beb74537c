/** Tests of what other users can see of a spec. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { specWithoutSecrets } from './task-views.ts';

test('other users see the hash of no uploaded file', () => {
  const blob = { sha256: 'a'.repeat(64), size_bytes: 1 };
  const shown = specWithoutSecrets({
    command: ['true'],
    inputs: [{ path: 'in', ...blob }],
    files: [{ target: '/etc/app.conf', ...blob }],
    volumes: [{ name: 'data', target: '/data', seed: [{ path: 'key', ...blob }] }],
  });
  assert.doesNotMatch(JSON.stringify(shown), /a{64}/);
  assert.match(JSON.stringify(shown), /app\.conf.*"key"/);
});
