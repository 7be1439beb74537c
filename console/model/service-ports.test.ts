/** Tests for the port fields of the deploy form. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { portsOf } from './service-ports.ts';

test('the service form lists the public port first and marks the other ports as private', () => {
  assert.deepEqual(portsOf('', ''), {});
  assert.deepEqual(Object.entries(portsOf('http', '5432, 9000')), [
    ['http', {}],
    ['port_5432', { number: 5432, private: true }],
    ['port_9000', { number: 9000, private: true }],
  ]);
});
