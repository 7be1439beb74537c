/** Sends the requests that the console's forms build to a real controller, for work that needs no browser. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backupFormOf, backupSettingsOf } from '../../../console/model/backup-form.ts';
import { channelOf, emptyChannel } from '../../../console/model/channel-form.ts';
import {
  credentialsFor,
  repositoryKinds,
  serverOptionsOf,
} from '../../../console/model/repository-form.ts';
import { emptyForm, specOf, type TaskForm } from '../../../console/model/task-form.ts';
import { until } from '../../../tests/support/until.ts';
import { storageNode } from '../../apps/backups/testing.ts';
import { inventoryNodeView } from '../../core/nodes/inventory/controller.ts';
import { testCluster } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, registration, TestWorker } from '../../daemon/testing/worker.ts';
import { SkippingClock } from '../../lib/testing/skipping-clock.ts';
import { testSmtpServer } from '../../observability/alerts/testing/smtp-server.ts';
import { testWebhook } from '../../observability/alerts/testing/webhook.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';

const clock = new SkippingClock();
const { cluster, client } = await startCluster({
  clock,
  imageByDigest: async (name) => (name ? `${name}@sha256:${'a'.repeat(64)}` : null),
});
const key = await cluster.key('admin');
const nas = await storageNode(cluster, 'nas');
const gpu = {
  id: 0,
  model: 'RTX',
  uuid: 'GPU-1',
  vendor: 'nvidia',
  memory_total_bytes: 2 ** 33,
} as const;
const rig = new TestWorker(cluster, await cluster.join('rig'), {
  ...forServices,
  hardware_specs: { ...registration.hardware_specs, gpus: [gpu] },
  isolation_levels: [0, 1, 2, 3],
  heartbeat_ms: 600_000,
});
rig.reportMetrics({ system_metrics: {}, gpus: [gpu] });

async function call(method: string, path: string, json?: object) {
  const response = await client.call(method, `/api/v1/${path}`, { key, ...(json && { json }) });
  assert.ok(response.status < 300, response.text);
  return Object(response.json.data);
}

async function submit(values: Partial<TaskForm>) {
  const parsed = specOf({ ...emptyForm, node: 'rig', ...values });
  assert.ok(parsed.ok, JSON.stringify(parsed));
  return await call('POST', 'tasks', parsed.spec);
}

test('the image and the packages of the form reach the node', async () => {
  for (const [values, expected] of [
    [{ image: 'alpine:3' }, /"image":"alpine:3/],
    [{ command: 'x', packages: 'jq, pip:requests>=2,<3' }, /"names":\["jq","pip:requests>=2,<3"\]/],
  ] as const) {
    await submit(values);
    const { task } = (await rig.next('task_assign')).data;
    assert.match(JSON.stringify(task), expected);
    rig.end({ task_id: task.task_id, attempt: task.attempt });
  }
});

test('a task with a GPU counts as GPU-hours in each grouping of the Usage page', async () => {
  const { id } = await submit({ command: 'train', gpus: '1' });
  const attempt = await rig.run();
  await until('the task runs', async () => (await call('GET', `tasks/${id}`)).state === 'running');
  clock.skip(3600);
  rig.end(attempt);
  await call('GET', `tasks/${id}/wait`);
  for (const by of ['account', 'node', 'day']) {
    const { rows }: { rows: { gpu_hours: number }[] } = await call('GET', `usage?by=${by}&days=7`);
    assert.ok(
      rows.some((row) => row.gpu_hours > 0),
      by,
    );
  }
});

test('each kind of channel delivers its test notification, and a restart keeps its time', async (t) => {
  const hook = await testWebhook(t);
  const smtp = await testSmtpServer(t);
  const form = {
    ...emptyChannel,
    url: ` ${hook.url} `,
    secret: 'signing',
    to: 'ann@example.org; bob@example.org',
    server: smtp.address,
    command: "/bin/sh -c 'cat >/dev/null'",
  };
  for (const kind of ['ntfy', 'email', 'webhook', 'command'] as const)
    await call('POST', 'alerts/channels', { ...channelOf(kind, form), test: true });
  assert.equal(hook.posts.length, 2);
  assert.deepEqual(smtp.mails[0]?.to, ['ann@example.org', 'bob@example.org']);
  await call('POST', 'alerts/test', { channel: 'webhook' });
  const deliveryOf = (channels: readonly Record<string, unknown>[]) =>
    channels.flatMap(({ name, state, last_sent_at: at }) =>
      name === 'webhook' ? { state, at } : [],
    );
  const before = deliveryOf(await call('GET', 'alerts/channels'));
  assert.partialDeepStrictEqual(before, [{ state: 'ok' }]);
  const store = createMemoryStore();
  await store.open();
  const collection = 'alert_channels';
  for (const { id, body } of await cluster.store.documents(collection))
    await store.commit([{ kind: 'document.put', collection, id, body }]);
  const restarted = await testCluster({ store });
  const reader = new TestClient(restarted.apiServer);
  t.after(() => reader.close().then(() => restarted.stop()));
  const { json } = await reader.call('GET', '/api/v1/alerts/channels', {
    key: await restarted.key('admin'),
  });
  assert.deepEqual(deliveryOf(Object(json.data)), before);
});

test('a backup to each kind of server gives the node its address and credentials', async () => {
  const volumes = [{ name: 'data', target: '/data' }];
  const spec = { command: ['db'], volumes, requirements: { node: 'nas' } };
  await call('POST', 'services', { name: 'db', spec });
  await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed('data'));
  for (const { prefix, example } of repositoryKinds.filter((it) => it.prefix !== '/')) {
    const to = prefix + example;
    const credentials = credentialsFor(to);
    for (const { base } of credentials) {
      const known: readonly { name: string }[] = await call('GET', 'secrets');
      if (!known.some(({ name }) => name === base))
        await call('POST', 'secrets', { name: base, value: `value:${base}` });
    }
    const { id } = await call('POST', 'applications/db/backup', {
      to,
      create_only: true,
      ...backupSettingsOf(backupFormOf()),
      ...Object.fromEntries(credentials.map(({ field, base }) => [field, base])),
      ...serverOptionsOf(to, 'eu-west-1', ' ssh-ed25519 AAAA\n'),
    });
    assert.equal((await call('GET', `data-operations/${id}/wait`)).state, 'succeeded', to);
    const job = JSON.stringify(nas.jobs.findLast(({ action }) => action === 'backup'));
    for (const { base } of credentials)
      assert.ok(job.includes(`value:${base}`), `${base} in ${job}`);
    assert.equal(job.includes('eu-west-1'), prefix === 's3:', job);
    assert.equal(job.includes('"ssh-ed25519 AAAA"'), prefix === 'sftp:', job);
  }
});

test('the editor shows a .env without its secret, and an edit keeps the other lines', async () => {
  const app = { command: ['app'], environment: ['TITLE', 'TZ'], secrets: ['pw'] };
  const compose = { services: { app }, secrets: { pw: { environment: 'DB_PASSWORD' } } };
  const files = { 'compose.yaml': JSON.stringify(compose) };
  const missing = { services: { app }, secrets: { pw: { file: 'pw.txt' } } };
  const invalid = { name: 'wiki', files: { 'compose.yaml': JSON.stringify(missing) } };
  assert.partialDeepStrictEqual(await call('POST', 'projects/plan', invalid), {
    verdict: 'invalid',
  });
  assert.deepEqual((await call('POST', 'projects/plan', invalid)).access, []);
  const env = 'TITLE=Old\nDB_PASSWORD=hunter2\nTZ=Asia/Tokyo\n';
  await call('POST', 'projects', { name: 'wiki', node: 'nas', files: { ...files, '.env': env } });
  const source = () => call('GET', 'projects/wiki/source?show_values=true&mask_secrets=true');
  const before = await source();
  assert.doesNotMatch(JSON.stringify(before), /hunter2/);
  const edited = String(before.masked_files['.env']).replace('Old', 'New');
  await call('POST', 'projects', { ...before, masked_files: { '.env': edited } });
  assert.equal(
    (await source()).masked_files['.env'],
    'TITLE=New\nDB_PASSWORD=<hidden>\nTZ=Asia/Tokyo\n',
  );
  const { spec } = await call('GET', 'services/wiki-app');
  assert.partialDeepStrictEqual(spec.env, { TITLE: 'New', TZ: 'Asia/Tokyo' });
});

test('a secret from .env appears in no response, and keeps a value that has replaced it', async () => {
  const marked = 'Hunter2Secret';
  const composeOf = (db: object) => ({
    'compose.yaml': JSON.stringify({
      services: {
        db: { command: ['db'], ...db },
        web: {
          command: ['web', '--password=${PW}'],
          environment: ['TITLE', 'URL=postgres://app:${PW}@db/x'],
          healthcheck: { test: 'check -p ${PW}' },
        },
      },
      secrets: { pw: { environment: 'PW' } },
    }),
  });
  const files = { ...composeOf({ secrets: ['pw'] }), '.env': `TITLE=Old\nPW=${marked}\n` };
  const source = () => call('GET', 'projects/shop/source?show_values=true&mask_secrets=true');
  const versions = async () => [
    (await call('GET', 'services/shop-db')).version,
    (await call('GET', 'services/shop-web')).version,
  ];
  async function deploy(request: object): Promise<string> {
    const json = { ...request, show_values: true };
    const plan = await call('POST', 'projects/plan', json);
    const applied = await call('POST', 'projects', { ...json, confirmed_losses: plan.losses });
    const { tasks }: { tasks: { id: string }[] } = await call('GET', 'services/shop-web');
    const paths = [
      'projects/shop',
      'projects/shop/history?show_values=true',
      'services/shop-web',
      'services/shop-web/definition',
      'services/shop-web/debug',
      'services/shop-web/history?show_values=true',
      'secrets',
      ...tasks.map(({ id }) => `tasks/${id}`),
    ];
    const others = await Promise.all(paths.map((path) => call('GET', path)));
    assert.doesNotMatch(JSON.stringify([plan, applied, await source(), others]), /Hunter2|Rotated/);
    return JSON.stringify(plan.notes);
  }
  const edit = async (from: string, to: string) => {
    const stored = await source();
    const edited = String(stored.masked_files['.env']).replace(from, to);
    return await deploy({ ...stored, masked_files: { '.env': edited } });
  };

  await deploy({ name: 'shop', node: 'nas', files });
  const { spec } = await call('GET', 'services/shop-web');
  assert.deepEqual(spec.env, { TITLE: 'Old' });
  assert.deepEqual(spec.command, ['web', '$(MUSTER_SECRET_COMMAND_1)']);
  assert.ok(Object.values(spec.secrets).includes('URL'));

  await call('POST', 'secrets', { name: 'shop_pw', value: 'Rotated55' });
  assert.match(await edit('Old', 'New'), /shop_pw was replaced in the cluster/);
  assert.deepEqual(await versions(), [1, 2]);
  await edit('New', 'Newer');
  assert.deepEqual(await versions(), [1, 3]);
  await edit('<hidden>', 'Rotated66');
  assert.deepEqual(await versions(), [2, 4]);

  await deploy({ ...(await source()), files: composeOf({}) });
  assert.equal((await source()).masked_files['.env'], 'TITLE=Newer\nPW=<hidden>\n');
});

test('the list shows neither traffic nor GPU load for a node that is offline', async () => {
  const pc = new TestWorker(cluster, await cluster.join('pc'));
  const listed = () => inventoryNodeView(cluster.nodeDirectory.find('pc'), () => assert.fail());
  pc.reportMetrics({
    system_metrics: { network_in_bytes_per_s: 600, network_out_bytes_per_s: 40 },
    gpus: [{ ...gpu, utilization: 97, temperature: 83, memory_used_bytes: 2 ** 32 }],
  });
  await until('the load is listed', () => listed().gpus[0]?.utilization === 97);
  assert.equal(listed().network_bytes_per_s, 640);
  pc.disconnect();
  await until('the node is offline', () => {
    clock.skip(1000);
    return listed().state === 'offline';
  });
  assert.partialDeepStrictEqual(listed().gpus, [
    { model: 'RTX', utilization: null, temperature: null, memory_used_bytes: null },
  ]);
  assert.equal(listed().network_bytes_per_s, null);
});
