/** Tests the view of a service for a caller who may not read it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ServiceView } from '../api.ts';
import { serviceSummary } from './summary.ts';

test('a summary has the address of a direct port, but not that of a published port', () => {
  // The other fields are only copied.
  const shown = (address: string) => serviceSummary({ address } as ServiceView, []).address;
  assert.equal(shown('http://10.0.0.1:29588'), 'http://10.0.0.1:29588');
  assert.equal(shown('10.0.0.1:5432'), undefined);
});
