/** Tests the parser of a registry's authentication challenge. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseChallenge } from './challenge.ts';

test('a Bearer challenge yields the token URL and its parameters', () => {
  const header = 'Bearer realm="https://auth.x/token",service="x",scope="repository:a:pull,push"';
  assert.deepEqual(parseChallenge(header), {
    realm: 'https://auth.x/token',
    service: 'x',
    scope: 'repository:a:pull,push',
  });
  assert.equal(parseChallenge('Basic realm="x"'), undefined);
});
