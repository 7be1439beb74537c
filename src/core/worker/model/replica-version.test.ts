/** Tests that the version of a replica still names the files that released builds have stored. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { replicaVersionOf } from './replica-version.ts';

test('the controller and the node find the stored version of a spec', () => {
  const command = ['sh', '-c', 'exec sleep 900'];
  // An assignment always has `env`.
  for (const spec of [{ command }, { command, env: {}, name: 'notes' }])
    assert.equal(
      replicaVersionOf(spec, (data) => hash('sha256', data, 'buffer')),
      'fc3cb6a04050d4f7',
    );
});
