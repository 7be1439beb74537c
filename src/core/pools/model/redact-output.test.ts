/** Tests of the removal of credentials from a provider's output. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { redactOutput } from './redact-output.ts';

test('join codes and the values of environment variables are redacted, except short settings', () => {
  const trace = `+ curl -H token-1234 -d muster1-aaaa-bbbb-cccc-dddd 'hunter22'\\''swordfish' --retry 4`;
  const definition = {
    env: { TOKEN: 'token-1234', RETRIES: '4' },
    worker_env: { PASSWORD: "hunter22'swordfish" },
  };
  assert.equal(
    redactOutput(trace, definition),
    `+ curl -H [TOKEN] -d [join code] '[PASSWORD]'\\''[PASSWORD]' --retry 4`,
  );
});
