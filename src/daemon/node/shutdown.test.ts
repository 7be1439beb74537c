/** Tests for the shutdown deadline. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { runShutdownSteps } from './shutdown.ts';

function setup() {
  const clock = new ManualClock();
  const lines: string[] = [];
  const add = (message: string, fields: unknown = {}) =>
    void lines.push(`${message} ${JSON.stringify(fields)}`);
  return { clock, lines, log: { debug: add, info: add, warn: add, error: add } };
}

test('a shutdown step that hangs or fails does not prevent the other steps', async () => {
  const { clock, lines, log } = setup();
  const stopped: string[] = [];
  const hanging = Promise.withResolvers<void>();
  const shutdown = runShutdownSteps(
    {
      server: () => {
        hanging.resolve();
        return new Promise(() => {});
      },
      gossip: () => Promise.reject(new Error('no socket')),
      worker: () => undefined,
      store: async () => void stopped.push('store'),
    },
    { clock, log },
  );
  await hanging.promise;
  clock.advance(5000);
  await shutdown;
  assert.deepEqual(stopped, ['store']);
  assert.equal(lines.length, 2);
  assert.match(lines.join('\n'), /did not stop in time .*server.*\n.*failed to stop .*gossip/);
  assert.equal(clock.timerCount, 0);
});
