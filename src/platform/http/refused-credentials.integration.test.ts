import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';

const clock = new ManualClock();

const { cluster, client } = await startCluster({ clock });

/** What the log says of refused credentials, the oldest first. */
async function refusals(): Promise<readonly string[]> {
  const { items } = await cluster.store.audit({ offset: 0, limit: 100, order: 'oldest' });
  return items
    .filter(({ action }) => action.endsWith('.use'))
    .map(({ action, subject, actor, source, result }) =>
      [action, subject, actor, source, result].join(' '),
    );
}

test('bad keys and forged cookies are in the audit log, and not what they were', async () => {
  await client.call('GET', '/api/v1/status', { key: 'mk1_secret' });
  await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  assert.deepEqual(await refusals(), [
    'key.use an unknown key anonymous 127.0.0.1 denied',
    'session.use an unknown session anonymous 127.0.0.1 denied',
  ]);
});

test('whoever goes on trying gets one line a minute, with the number of tries', async () => {
  const known = (await refusals()).length;
  for (let tries = 0; tries < 20; tries++) {
    await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  }
  assert.equal((await refusals()).length, known);
  clock.advance(60_000);
  await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  assert.deepEqual((await refusals()).slice(known), [
    'session.use 20 more before anonymous 127.0.0.1 denied',
    'session.use an unknown session anonymous 127.0.0.1 denied',
  ]);
});
