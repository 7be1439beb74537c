/** Tests for the endpoints from which an invited machine downloads Muster. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, test } from 'node:test';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { TestClient } from '../../platform/http/testing/client.ts';

let cluster: TestCluster;
let client: TestClient;
const hash = (text: string) => createHash('sha256').update(text).digest('hex');
const path = '/api/v1/join/executables/linux-arm64';

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
});
after(async () => {
  await client.close();
  await cluster.stop();
});

test('an invited machine gets the executable and a proof that requires the join code to verify', async () => {
  const key = await cluster.key('admin');
  const created = await client.call('POST', '/api/v1/join/codes', { key, json: {} });
  const { id, code, install_command: line } = created.json.data as Record<string, string>;
  const script = (await client.call('GET', '/api/v1/join/install.sh')).text;
  assert.ok(line?.includes(hash(script.trimEnd())), line);
  const file = (await client.call('GET', `${path}/file?invitation=${id}`)).text;
  const offered = await client.call('GET', `${path}?invitation=${id}`);
  assert.equal(offered.text, `${hash(file)} ${hash(hash(code ?? '') + hash(file))}\n`);

  await client.call('DELETE', `/api/v1/join/codes/${id}`, { key });
  for (const ended of [`${path}?invitation=${id}`, `${path}/file?invitation=${id}`]) {
    assert.equal((await client.call('GET', ended)).status, 401, ended);
  }
});

test('downloads without a valid invitation or platform are rejected', async () => {
  assert.equal((await client.call('GET', `${path}?invitation=0123456789`)).status, 401);
  assert.equal((await client.call('GET', path)).status, 400);
  const other = '/api/v1/join/executables/..%2f..%2fetc?invitation=0123456789';
  assert.equal((await client.call('GET', other)).status, 400);
});
