/** Tests of alerts, rules, silences and notification channels through the HTTP API. */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { MusterError } from '../../lib/errors.ts';
import type { StatusView } from '../status/api.ts';
import type { AlertRuleView, SilenceView } from './api.ts';
import type { AlertMessage, AlertView } from './model/alert.ts';

const notifications: AlertMessage[] = [];

const { cluster, client } = await startCluster({
  createChannel: ({ kind }) =>
    kind === 'webhook'
      ? {
          target: 'https://hooks.example',
          send: async (message) => void notifications.push(message),
        }
      : {
          target: 'ann@example.org',
          send: () => Promise.reject(new MusterError('UNAVAILABLE', 'no post')),
        },
});
const key = await cluster.key('admin');

const call = (method: string, path: string, json?: unknown) =>
  client.call(method, `/api/v1/alerts${path}`, { key, ...(json !== undefined && { json }) });

await call('POST', '/channels', { kind: 'webhook', url: 'https://hooks.example', test: false });
await call('POST', '/channels', {
  kind: 'email',
  to: ['ann@example.org'],
  server: 'mail',
  test: false,
});

test('an alert is listed, notified, acknowledged and silenced', async () => {
  const changed = await call('POST', '/rules/tasks_failed', { threshold: 0 });
  const rule = changed.json.data as AlertRuleView;
  assert.deepEqual([rule.hold_ms, rule.is_modified, rule.threshold], [0, true, 0]);
  const failure = { kind: 'task', what: 'failed', node: null, nodeId: null } as const;
  cluster.alerts.onClusterEvents([{ ...failure, taskId: 'x', cause: null, at: 0 }]);
  await cluster.alerts.evaluate();
  const [alert] = (await call('GET', '')).json.data as readonly AlertView[];
  assert.ok(alert);
  assert.deepEqual([alert.rule, alert.state, alert.node], ['tasks_failed', 'firing', null]);
  assert.deepEqual(
    notifications.map(({ alerts }) => alerts.map(({ id }) => id)),
    [[alert.id]],
  );
  const status = async () =>
    ((await client.call('GET', '/api/v1/status', { key })).json.data as StatusView).alerts;
  assert.deepEqual(await status(), { firing: 1, open: 1 });
  const acknowledged = await call('POST', `/${alert.id}/acknowledge`, { note: 'mine' });
  const seen = acknowledged.json.data as AlertView;
  assert.match(seen.acknowledged_by ?? '', /^key:admin/);
  assert.deepEqual(await status(), { firing: 1, open: 0 });
  const created = await call('POST', '/silences', { node: 'first', for_ms: 60_000 });
  assert.equal(created.status, 201);
  const silence = created.json.data as SilenceView;
  assert.deepEqual([silence.node, silence.rule], ['first', null]);
  assert.equal((await call('DELETE', `/silences/${silence.id}`)).status, 200);
  assert.deepEqual((await call('GET', '/silences')).json.data, []);
  const text = await client.call('GET', '/text/alerts', { key });
  assert.match(text.text, /^\d+\|firing\|tasks_failed\|-\|/);
  const events = await client.call('GET', '/api/v1/events?kind=alert', { key });
  assert.match(JSON.stringify(events.json.data), /"alert.firing"/);
  const metrics = await client.call('GET', '/metrics', { key });
  assert.match(metrics.text, /^muster_alerts\{rule="tasks_failed",state="firing"\} 1$/m);
});

test('a test notification reports the result for each channel', async () => {
  const { json } = await call('POST', '/test');
  assert.deepEqual(json.data, [
    { channel: 'webhook', target: 'https://hooks.example', ok: true, error: null },
    { channel: 'email', target: 'ann@example.org', ok: false, error: 'no post' },
  ]);
  assert.equal(notifications.at(-1)?.is_test, true);
  const channels = JSON.stringify((await call('GET', '/channels')).json.data);
  assert.match(channels, /"state":"failing"/);
});

test('a rule rejects invalid thresholds and can be reset to its default', async () => {
  assert.equal((await call('POST', '/rules/gpu_lost', { threshold: 1 })).status, 400);
  assert.equal((await call('POST', '/rules/disk_full', { threshold: 101 })).status, 400);
  assert.equal((await call('POST', '/rules/nothing', { enabled: false })).status, 400);
  assert.equal((await call('POST', '/rules/disk_full', { threshold: 80 })).status, 200);
  const reset = (await call('DELETE', '/rules/disk_full')).json.data as AlertRuleView;
  assert.deepEqual([reset.threshold, reset.is_modified], [90, false]);
});

test('a task or job array with `notify` sends one notification when it finishes', async () => {
  const post = async (path: string, json: object = {}) =>
    await client.call('POST', `/api/v1${path}`, { key, json });
  const spec = { command: ['x'], requirements: { node: 'nobody' }, queue_if_unsatisfiable: true };
  const titles = () => notifications.map(({ title }) => title);
  const rejected = await post('/tasks', { ...spec, notify: ['ntfy'] });
  assert.equal(rejected.status, 400);
  assert.match(rejected.text, /notify ntfy: this cluster has webhook, email/);
  const quiet: TaskView = (await post('/tasks', { ...spec, name: 'quiet' })).json.data;
  const named = { ...spec, name: 'train\n', notify: ['webhook'] };
  const task: TaskView = (await post('/tasks', named)).json.data;
  const array: JobArrayView = (
    await post('/arrays', {
      spec: { ...spec, name: 'sweep', notify: ['webhook'] },
      array: { first: 1, last: 3 },
    })
  ).json.data;
  for (const path of [`/tasks/${quiet.id}`, `/tasks/${task.id}`, `/arrays/${array.id}`]) {
    const { status, text } = await post(`${path}/cancel`);
    assert.equal(status, 200, text);
  }
  const notifiedText = () => notifications.map(({ title, text }) => `${title}\n${text}`).join('\n');
  await until('the job array notification is sent', () =>
    notifiedText().includes('sweep was cancelled: '),
  );
  const lines = notifications.flatMap(({ text }) => text.split('\n'));
  const ofTask = lines.filter((line) => line.endsWith(`/tasks/${task.id}`));
  assert.equal(ofTask.length, 1, titles().join());
  assert.match(notifiedText(), /^train\S* was cancelled after 0/m);
  assert.doesNotMatch(notifiedText(), /^quiet/m);
  assert.match(notifiedText(), /tasks\?q=array:g1$/m);
  const { text: metrics } = await client.call('GET', '/metrics', { key });
  const sent = `muster_alert_messages_total{channel="webhook",result="sent"} ${notifications.length}\n`;
  assert.ok(metrics.includes(sent), 'task notifications are counted too');
});

const create = async (path: string, json: object = {}) => {
  const response = await client.call('POST', `/api/v1${path}`, { key, json });
  assert.ok(response.status < 300, response.text);
  return response.json.data;
};
const sentText = () => notifications.map(({ title, text }) => `${title}\n${text}`).join('\n');

async function startWorker(t: TestContext, name: string) {
  const worker = new TestWorker(cluster, await cluster.join(name), forServices);
  const stopRegistering = worker.stayOnline();
  t.after(stopRegistering);
  return { worker, stopRegistering, spec: { command: ['x'], requirements: { node: name } } };
}

test('a notification reports only the states that were asked for', async (t) => {
  const { worker, spec } = await startWorker(t, 'gpu');
  const notifying = { ...spec, notify: ['webhook'], notify_on: ['running', 'failed'] };
  for (const [name, code, state] of [
    ['good', 0, 'completed'],
    ['bad', 1, 'failed'],
  ] as const) {
    await create('/tasks', { ...notifying, name });
    const running = await worker.run();
    await until('the start is reported', () => sentText().includes(`${name} has started`));
    worker.end(running, { exit_code: code }, state);
  }
  await until('the failure is reported', () => sentText().includes('bad has failed'));
  assert.doesNotMatch(sentText(), /good has completed/);
});

test('the status names a service that is down and a failing schedule, which raises an alert', async (t) => {
  const { worker, spec, stopRegistering } = await startWorker(t, 'nas');
  const status = async (): Promise<StatusView> =>
    (await client.call('GET', '/api/v1/status', { key })).json.data;
  const { id } = await create('/schedules', { cron: '@yearly', spec: { ...spec, name: 'dump' } });
  await create(`/schedules/${id}/run`);
  worker.end(await worker.run(), { exit_code: 1 }, 'failed');
  await until('the schedule is failing', async () =>
    (await status()).schedules.failing.includes('dump'),
  );
  await cluster.alerts.evaluate();
  await until('its alert is sent', () =>
    sentText().includes('the schedule dump: its last run failed'),
  );

  // A registration lists no attempts, so the replica would be lost before it is ready.
  stopRegistering();
  await create('/services', { name: 'db', spec });
  const replica = await worker.run();
  await until('the service is up', async () => (await status()).services.up === 1);
  worker.end(replica, { exit_code: 1 }, 'failed');
  await until('the service is down', async () => (await status()).services.down.includes('db'));
  await create('/services/db/stop');
  assert.deepEqual((await status()).services, {
    total: 1,
    up: 0,
    down: [],
    degraded: [],
    problems: [],
  });
});
