/** Tests of the limit on the restarts that a daemon can request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../platform/config/model/config.ts';
import { upgradeHandlers } from './upgrade-handlers.ts';

test('a daemon that reconnects cannot start a second restart while one is running', async (t) => {
  const config = loadConfig({ flags: {}, env: {}, file: null });
  const step = Promise.withResolvers<void>();
  const restartInNewSession = async () =>
    await upgradeHandlers({ config, home: '/' }, ['1'], () => step.promise)['upgrade.restart'](
      {},
      t.signal,
    );
  const first = restartInNewSession();
  await assert.rejects(restartInNewSession(), /in progress/);
  step.resolve();
  await first;
  await restartInNewSession();
});
