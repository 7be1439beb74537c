/** Tests the tasks that are derived from a service. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { serviceRecord } from '../../testing.ts';
import { oneOffSpec } from './one-off.ts';

test('a one-off task has the limits of its service, except the one on the stored log', () => {
  const service = serviceRecord({
    spec: { command: ['db'], limits: { pids: 9, output_bytes: 1 } },
  });
  assert.deepEqual(oneOffSpec(service, undefined, 'a').limits, { pids: 9 });
});
