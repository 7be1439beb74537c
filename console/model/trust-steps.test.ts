/** Tests for choosing CA installation steps by user agent. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stepsFor, trustSteps } from './trust-steps.ts';

test('each user agent maps to existing installation steps', () => {
  const agents = [
    ['Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/140.0.0.0', 'windows'],
    ['Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) Version/18.0 Safari/605.1.15', 'macos'],
    ['Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) Safari/604.1', 'ios'],
    ['Mozilla/5.0 (Linux; Android 15) Chrome/140.0.0.0 Mobile', 'android'],
    ['Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0', 'firefox'],
    ['Mozilla/5.0 (X11; Linux x86_64) Chrome/140.0.0.0', 'chromium'],
    ['', 'chromium'],
  ] as const;
  for (const [agent, expected] of agents) {
    assert.equal(stepsFor(agent), expected);
    assert.ok(trustSteps.some(({ key }) => key === expected));
  }
});
