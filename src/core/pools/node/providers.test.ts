/** Tests the provider module with commands that hang. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { poolLimits } from '../limits.ts';
import type { Providers } from '../ports.ts';
import { testProvider } from '../testing.ts';
import { providersModule } from './providers.ts';

const log = { debug() {}, info() {}, warn() {}, error() {} };

function hangingProvider() {
  const clock = new ManualClock();
  const started: string[] = [];
  const providers: Providers = {
    read: async () => testProvider,
    async run(_context, { argv: [, operation = ''] }, signal) {
      started.push(operation);
      await once(signal, 'abort');
      return { failure: 'killed', stdout: '', stderr: '' };
    },
  };
  const { linkHandlers } = providersModule({ clock, log }, { providers });
  /** Sends a request, and lets the time limit of a `list` pass. */
  async function send(id: string, operation: 'list' | 'stop' | 'poll') {
    const response = linkHandlers?.pool_call_request?.({
      call_id: id,
      pool: 'p',
      operation,
      worker: 'p-0123abcd',
    });
    await nextTick();
    clock.advance(poolLimits.providerListMsMax);
    await nextTick();
    return await response;
  }
  return { started, send };
}

test('a hanging list is killed early, so that it does not block a corrected provider', async () => {
  const { started, send } = hangingProvider();
  await send('1', 'list');
  assert.equal((await send('1', 'poll'))?.output, 'provider: killed');
  await send('2', 'list');
  assert.deepEqual(started, ['list', 'list']);
});

test('a list behind a hanging call fails, and no later call overtakes the hanging one', async () => {
  const { started, send } = hangingProvider();
  await send('1', 'stop');
  await send('2', 'list');
  assert.match((await send('2', 'poll'))?.output ?? '', /still running/);
  await send('3', 'list');
  assert.deepEqual(started, ['stop']);
});
