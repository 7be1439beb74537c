/** Tests the order in which a client selects its credentials. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { publishNodeFile } from '../cluster/membership/identity/membership-file.ts';
import { startCluster } from '../daemon/testing/setup.ts';
import { markLent } from '../lib/system/machine-mode.ts';
import { connect, defaultConnectOptions } from './connect.ts';
import { saveLogin } from './logins.ts';

const { cluster } = await startCluster();
const { membership } = cluster.joined;
await publishNodeFile(cluster.home, membership);
const loginWith = (key: string, id = membership.cluster.id) => ({
  key,
  cluster: { id, name: 'home' },
  controllers: [`https://${cluster.controller.https}`],
});

function temporary(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'logins-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function actorIn(env: Record<string, string>, name?: string): Promise<string> {
  const client = await connect(defaultConnectOptions(env, 1000, name));
  return (await client.request('GET /session').finally(() => client.close())).actor;
}

test('a client uses --cluster, then MUSTER_API_KEY, then the login, then the socket', async (t) => {
  const env = { HOME: temporary(t), MUSTER_HOME: cluster.home };
  saveLogin(env, loginWith('stale', 'a deleted cluster'));
  assert.equal(await actorIn(env), 'user:owner');
  const name = saveLogin(env, loginWith(await cluster.login('ben')));
  assert.equal(await actorIn(env), 'user:ben');
  const withKey = { ...env, MUSTER_API_KEY: await cluster.key('viewer') };
  assert.match(await actorIn(withKey), /^key:viewer/);
  assert.equal(await actorIn(withKey, name), 'user:ben');
});

test('a rejected login never falls back to the socket', async (t) => {
  const env = { HOME: temporary(t), MUSTER_HOME: cluster.home };
  saveLogin(env, loginWith('revoked'));
  await assert.rejects(actorIn(env), /your login for the cluster home is not valid/);
});

test('the daemon of a lent machine never sees a login', async (t) => {
  const env = { HOME: temporary(t), MUSTER_HOME: temporary(t) };
  await publishNodeFile(env.MUSTER_HOME, (await cluster.join('pc', true)).membership);
  writeFileSync(join(env.MUSTER_HOME, 'muster.sock'), '');
  await markLent(env.MUSTER_HOME);
  saveLogin(env, loginWith(await cluster.login('carl')));
  assert.equal(await actorIn(env), 'user:carl');
});
