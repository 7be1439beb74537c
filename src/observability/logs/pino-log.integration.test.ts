/** Tests that the logger tolerates write errors. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { observabilityLimits } from '../limits.ts';
import { createPinoLog } from './pino-log.ts';

test('logging to a full disk does not throw', () => {
  const log = createPinoLog('info', '/dev/full', null);
  for (let count = 0; count < 3; count++)
    log.info('x'.repeat(observabilityLimits.logUnwrittenBytesMax));
  log.flush();
  assert.ok(true, 'it did not throw');
});
