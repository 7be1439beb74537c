/** Tests the errors that the client builds from responses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toMusterError } from '../lib/errors.ts';
import { errorFromResponse, networkFailure } from './errors.ts';

test('an endpoint that the cluster lacks suggests an upgrade', () => {
  const suggestionFor = (message: string) =>
    errorFromResponse(404, JSON.stringify({ error_code: 'NOT_FOUND', message }), 'nas').suggestion;
  assert.match(suggestionFor('no endpoint exists at this path') ?? '', /muster upgrade/);
  assert.equal(suggestionFor('task not found'), undefined);
});

test('a connection that another server refuses does not suggest starting a node', () => {
  const refused = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' });
  const { details, suggestion } = toMusterError(networkFailure(refused, 'pi (10.0.0.2:7444)'));
  assert.match(details ?? '', /^pi /);
  assert.doesNotMatch(suggestion ?? '', /muster up/);
});
