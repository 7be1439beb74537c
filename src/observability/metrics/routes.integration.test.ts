/** Tests of the Prometheus `/metrics` route. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { audit } from '../../cluster/membership/enrolment/testing.ts';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { exportedMetrics, type MetricDefinition } from './model.ts';

const { cluster, client } = await startCluster();
// The long heartbeat interval keeps the worker online even on a busy test machine.
const worker = new TestWorker(cluster, await cluster.join('pi'), { heartbeat_ms: 600_000 });
after(() => worker.http.close());
// Without a response, every scrape would wait three seconds for this worker.
void (async () => {
  const counts = { lent_bytes: 0, used_bytes: 0, regions: 0, seconds: 0 };
  const usage = { port: 0, ...counts, requests: {}, errors: {}, durations: [] };
  for (;;) await worker.respond('memory_usage_request', usage);
})();
const key = await cluster.key('viewer');

const read = async (path = '/metrics') => (await client.call('GET', path, { key })).text;

test('a viewer key can read the metrics at both paths', async () => {
  for (const path of ['/metrics', '/text/metrics']) {
    const { status, headers, text } = await client.call('GET', path, { key });
    assert.equal(status, 200);
    assert.match(String(headers['content-type']), /^text\/plain; (version=0.0.4; )?charset=utf-8$/);
    assert.match(text, /^muster_build_info\{version="1.2.3"\} 1$/m);
  }
});

test('the metrics require authentication', async () => {
  for (const path of ['/metrics', '/text/metrics']) {
    assert.equal((await client.call('GET', path)).status, 401);
    assert.equal((await client.call('GET', path, { key: 'wrong' })).status, 401);
  }
});

test('a signed-in browser can read the metrics', async () => {
  const created = await cluster.sessions.createLink({ user: 'owner' }, audit);
  const signin = await client.call('GET', `/signin?token=${created.secret}`);
  const cookie = String(signin.headers['set-cookie']).split(';')[0] ?? '';
  assert.equal((await client.call('GET', '/metrics', { cookie })).status, 200);
});

test('a non-controller node forwards the request', async () => {
  const { apiServer: server } = await testForwardingServer(
    cluster,
    await cluster.joinStandby('other'),
  );
  const remote = new TestClient(server);
  assert.match((await remote.call('GET', '/metrics', { key })).text, /^muster_store_healthy 1$/m);
  await remote.close();
  await server.stop();
});

test('each counter whose increase raises an alert exists before its first event', async () => {
  const rules = readFileSync(join(import.meta.dirname, '../../../deploy/alerts.yml'), 'utf8');
  const series = [...rules.matchAll(/increase\((.+?)\[/g)].flatMap(([, selector = '']) => {
    const [, start, states = ''] = /^(.+,state)=~?"(.+)"}$/.exec(selector) ?? assert.fail(selector);
    return states.split('|').map((state) => `${start}="${state}"} 0`);
  });
  assert.equal(series.length, 3);
  const lines = (await read()).split('\n');
  assert.deepEqual(
    series.filter((line) => !lines.includes(line)),
    [],
  );
});

test('the metrics cover nodes, tasks, gossip and control links', async () => {
  const json = { command: ['x'], queue_if_unsatisfiable: true, resources: { cpus: 1000 } };
  const submitted = await client.call('POST', '/api/v1/tasks', {
    key: await cluster.key('submitter'),
    json,
  });
  assert.equal(submitted.status, 201, submitted.text);
  const text = await read();
  for (const line of [
    'muster_nodes{state="online"} 1',
    'muster_node_online{node="pi"} 1',
    'muster_node_online{node="first"} 0',
    'muster_node_cpus{node="pi"} 4',
    'muster_node_attempts{node="pi"} 0',
    'muster_tasks{state="queued"} 1',
    'muster_queue_depth 1',
    'muster_state_changes_total{kind="task",state="queued"} 1',
    'muster_state_changes_total{kind="node",state="online"} 1',
    'muster_live_readers{list="devices"} 0',
    'muster_link_refused_total{reason="bad_json"} 2',
    'muster_serf_queue_depth 7',
    'muster_broadcast_skipped_total 5',
  ]) {
    assert.ok(text.split('\n').includes(line), `${line} is not in\n${text}`);
  }
});

test('requests are counted by route pattern, not by path', async () => {
  for (const id of ['a1', 'a2', 'a3']) await client.call('GET', `/api/v1/tasks/${id}`, { key });
  for (const path of ['/api/v1/x1', '/x2']) await client.call('GET', path, { key });
  const text = await read();
  const labels = 'method="GET",route="/api/v1/tasks/:id"';
  assert.ok(text.includes(`muster_http_requests_total{${labels},status="4xx"} 3\n`), text);
  assert.ok(text.includes(`muster_http_request_duration_seconds_count{${labels}} 3\n`), text);
  assert.doesNotMatch(text, /x1|x2|a1/);
});

test('event loop monitoring starts with the first scrape', async () => {
  await read();
  // The second scrape may happen before the event loop has been sampled.
  let text = '';
  for (let tries = 0; tries < 100 && !text.includes('event_loop'); tries++) text = await read();
  const [, seconds] = /^muster_event_loop_delay_p99_seconds (\S+)$/m.exec(text) ?? [];
  assert.ok(Number(seconds) >= 0, text);
  assert.match(text, /^muster_process_resident_memory_bytes \d{7,}$/m);
});

test('every sample belongs to a declared metric and has the declared labels', async () => {
  const table = new Map<string, MetricDefinition>(Object.entries(exportedMetrics));
  const samples = (await read()).split('\n').filter((line) => line !== '' && !line.startsWith('#'));
  assert.ok(samples.length > 50);
  for (const sample of samples) {
    const [, name = '', labels = ''] = /^([a-z0-9_]+)(?:\{(.*)\})? \S+$/.exec(sample) ?? [];
    const definition = table.get(name) ?? table.get(name.replace(/_(bucket|sum|count)$/, ''));
    const given = [...labels.matchAll(/([a-z]+)="/g)].map((match) => match[1]);
    assert.deepEqual(
      given.filter((label) => label !== 'le'),
      definition?.labels,
      sample,
    );
  }
});
