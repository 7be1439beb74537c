/** Tests the errors that the client builds from responses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorFromResponse } from './errors.ts';

test('an endpoint that the cluster lacks suggests an upgrade', () => {
  const suggestionFor = (message: string) =>
    errorFromResponse(404, JSON.stringify({ error_code: 'NOT_FOUND', message }), 'nas').suggestion;
  assert.match(suggestionFor('no endpoint exists at this path') ?? '', /muster upgrade/);
  assert.equal(suggestionFor('task not found'), undefined);
});
