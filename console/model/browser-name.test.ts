/** Tests for deriving browser names from User-Agent strings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { browserName } from './trust-steps.ts';

test('recognises common browsers and operating systems', () => {
  const names: readonly (readonly [string, string])[] = [
    ['Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0', 'Firefox on Linux'],
    [
      'Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36 Edg/140.0',
      'Edge on Windows',
    ],
    [
      'Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.0 Mobile/15E148 Safari/604.1',
      'Safari on iOS',
    ],
    [
      'Mozilla/5.0 (Linux; Android 15) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Mobile Safari/537.36',
      'Chrome on Android',
    ],
  ];
  for (const [agent, name] of names) assert.equal(browserName(agent), name);
});

test('an unrecognised user agent is shown as is, truncated', () => {
  assert.equal(browserName('curl/8.0'), 'curl/8.0');
  assert.equal(browserName('x'.repeat(10_000)).length, 40);
  assert.equal(browserName(null), 'Unknown browser');
});
