/** Tests of how rejected credentials are recorded in the audit log. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { createThrowawayAuthority } from '../../../tests/support/throwaway-authority.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';

const clock = new ManualClock();

const { cluster, client } = await startCluster({ clock });

/** Returns the audit entries for rejected credentials, oldest first. */
async function rejections(): Promise<readonly string[]> {
  const { items } = await cluster.store.audit({ offset: 0, limit: 100, order: 'oldest' });
  return items
    .filter(({ action }) => action.endsWith('.use'))
    .map(({ action, subject, actor, source, result }) =>
      [action, subject, actor, source, result].join(' '),
    );
}

test('invalid keys and forged cookies are audited without their values', async () => {
  await client.call('GET', '/api/v1/status', { key: 'mk1_secret' });
  await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  assert.deepEqual(await rejections(), [
    'key.use an unknown key anonymous 127.0.0.1 denied',
    'session.use an unknown session anonymous 127.0.0.1 denied',
  ]);
});

test('repeated failures produce one entry per minute, with a count', async () => {
  const known = (await rejections()).length;
  for (let tries = 0; tries < 20; tries++) {
    await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  }
  assert.equal((await rejections()).length, known);
  clock.advance(60_000);
  await client.call('GET', '/api/v1/status', { cookie: '__Host-muster_session=forged' });
  assert.deepEqual((await rejections()).slice(known), [
    'session.use 20 earlier entries suppressed anonymous 127.0.0.1 denied',
    'session.use an unknown session anonymous 127.0.0.1 denied',
  ]);
});

test('a client certificate from another CA is audited', async () => {
  const { credentials } = await (await createThrowawayAuthority()).certify('intruder');
  const { keyPem: key, certificatePem: cert } = credentials;
  const { port } = cluster.apiServer;
  const socket = connect({ host: '127.0.0.1', port, key, cert, rejectUnauthorized: false });
  socket.write('GET /api/v1/status HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n');
  assert.match(String(await once(socket, 'data')), /^HTTP\/1.1 401 /);
  socket.destroy();
  assert.equal(
    (await rejections()).at(-1),
    'certificate.use an unknown certificate anonymous 127.0.0.1 denied',
  );
});
