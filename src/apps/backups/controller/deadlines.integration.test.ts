/** Tests how long backups and restores wait, with a controller whose timers the test can end early. */
import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCliToCompletion } from '../../../cli/testing.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { preparationHoldMs } from '../../../domain/changes/preparing.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { serviceLimits } from '../../services/limits.ts';
import { storageNode } from '../testing.ts';

const system = createSystemClock();
const timers = new Set<{ readonly delayMs: number; expire(): void }>();
const clock: Clock = {
  now: () => system.now(),
  wallNow: () => system.wallNow(),
  after(delayMs, callback) {
    const timer = {
      delayMs,
      expire() {
        if (timers.delete(timer)) callback();
      },
    };
    const cancel = system.after(delayMs, () => timer.expire());
    timers.add(timer);
    return () => {
      timers.delete(timer);
      cancel();
    };
  },
};

/** Returns a function that ends the timers which are started from now on, and have such a delay. */
function laterTimers() {
  const earlier = new Set(timers);
  return (fromMs: number, toMs = fromMs) => {
    for (const timer of timers.difference(earlier))
      if (timer.delayMs >= fromMs && timer.delayMs <= toMs) timer.expire();
  };
}

const { cluster, client } = await startCluster({ clock });
const node = await storageNode(cluster, 'nas');
const key = await cluster.key('admin');
const post = (path: string, json: object) => client.call('POST', `/api/v1/${path}`, { key, json });
const muster = (line: string) => runCliToCompletion(line.split(' '), { home: cluster.home });
afterEach(() => {
  node.intercept = () => undefined;
  node.beforeConnecting = () => undefined;
});

await post('secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });
await muster('deploy db --detach --cpus 0.1 --memory 16m --volume data:/data -- db');
await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed('data'));
await muster('backup db --to /usb');

for (const [name, path, json, deadlineMs] of [
  [
    'listing',
    'backup-repositories/snapshots',
    { id: 'db', from: '/usb' },
    serviceLimits.snapshotListingMsMax,
  ],
  ['plan', 'applications/db/restore/plan', {}, serviceLimits.restorePlanMsMax],
] as const)
  test(`a ${name} outlasts a request, fails at its deadline, and can be repeated`, async () => {
    const stalled = Promise.withResolvers<void>();
    node.intercept = ({ action }) => action === 'snapshots' && new Promise(() => stalled.resolve());
    const expire = laterTimers();
    const first = post(path, json);
    await stalled.promise;
    expire(preparationHoldMs);
    assert.match((await first).text, /"preparing"/);
    expire(deadlineMs);
    assert.match((await post(path, json)).text, /reading the backups took more than \d+ minutes/);
    node.intercept = () => undefined;
    assert.equal((await post(path, json)).status, 200);
  });

test('a node may need half a minute to connect for a job', async () => {
  const expire = laterTimers();
  node.beforeConnecting = () => expire(5000, 30_000);
  const { code, stderr } = await muster('volumes repositories');
  assert.equal(code, 0, stderr);
});
