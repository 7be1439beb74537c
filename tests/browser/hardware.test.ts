/** Browser tests for the Overview and Nodes pages, using a real controller and simulated GPU nodes. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { audit } from '../../src/cluster/membership/enrolment/testing.ts';
import { spareNode } from '../../src/core/nodes/inventory/testing/spare-node.ts';
import { type TestCluster, testCluster } from '../../src/daemon/testing/cluster.ts';
import { registration, TestWorker } from '../../src/daemon/testing/worker.ts';
import { TestClient } from '../../src/platform/http/testing/client.ts';
import { nextFrame, overflowFindings } from './page-checks.ts';
import { launchBrowser, openPage } from './test-browser.ts';

let cluster: TestCluster;
let client: TestClient;
let browser: Browser;
let page: Page;
const pageErrors: string[] = [];

const gibibyte = 2 ** 30;
const gpuOf = (id: number) => ({
  id,
  model: 'NVIDIA GeForce RTX 4090',
  uuid: `GPU-${id}`,
  memory_total_bytes: 24 * gibibyte,
  memory_used_bytes: 12 * gibibyte,
  memory_free_bytes: 12 * gibibyte,
});

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  const rig = await cluster.join('rig');
  const pcie = { max: '4.0 x 16', current: '1.0 x 4', bottleneck: '3.0 x 4', limited_by: 'slot' };
  const gpus = [gpuOf(0), { ...gpuOf(1), pcie }];
  const worker = new TestWorker(cluster, rig, {
    // Long enough that the node stays online for the whole test run.
    heartbeat_ms: 600_000,
    hardware_specs: {
      cpu_cores: 8,
      memory_total: 32 * gibibyte,
      disk_space: 2 ** 40,
      network_interfaces: [],
      gpus,
    },
  });
  const resources = { cpus: 2, gpus: 1, memory_bytes: 2 * gibibyte };
  const json = { name: 'train llama', command: ['./train'], resources };
  await client.call('POST', '/api/v1/tasks', { key: await cluster.key('submitter'), json });
  await worker.run();
  worker.reportMetrics({ system_metrics: { clock_drift_s: 12.4 }, gpus });
  browser = await launchBrowser();
  const holder = { user: 'owner' } as const;
  const { secret } = await cluster.sessions.createLink(holder, audit);
  const url = `https://127.0.0.1:${cluster.apiServer.port}/signin?token=${secret}`;
  page = await openPage(browser, url, pageErrors);
});
after(async () => {
  await browser?.close();
  await client?.close();
  await cluster?.stop();
});

const origin = () => `https://127.0.0.1:${cluster.apiServer.port}`;

test('the overview shows problems, GPU users and the workloads of each node', async () => {
  const region = (name: string) => page.getByRole('region', { name });
  await region('Needs attention').getByText('the clock on rig is off by 12 s').waitFor();
  await region('Needs attention').getByText('Turn on time synchronisation').waitFor();
  assert.equal(await region('Capacity').count(), 0, 'a small cluster shows totals');
  await region('Running and waiting').getByRole('link', { name: 'train llama' }).waitFor();
  await region('GPUs')
    .getByRole('link', { name: /^train llama \(key:submitter/ })
    .waitFor();
  const rig = region('Cluster map').getByRole('listitem').filter({ hasText: 'rig' });
  await rig.getByRole('link', { name: 'train llama' }).waitFor();
});

test('/fleet redirects to the Hardware tab, which shows GPU users and bottlenecks', async () => {
  await page.goto(`${origin()}/fleet`);
  await page.waitForURL(/\/hardware$/);
  const rows = page.getByRole('table', { name: 'Hardware' }).getByRole('row', { name: /4090/ });
  await rows.getByRole('link', { name: /^train llama \(key:submitter/ }).waitFor();
  await rows.getByText('free', { exact: true }).waitFor();
  await rows.getByText('3.0 x 4').getByRole('img', { name: 'Bottleneck' }).waitFor();
  await rows.getByText('clock drift 12 s').first().waitFor();
  await page.getByLabel(/^Filter/).fill('users:llama');
  await rows.getByText('free', { exact: true }).waitFor({ state: 'detached' });
  assert.equal(await rows.count(), 1);
  await page.getByLabel(/^Filter/).fill('');
  await rows.getByRole('link', { name: 'rig' }).first().click();
  await page
    .getByRole('region', { name: 'GPUs' })
    .getByText(/^train llama \(key:submitter.* exclusive$/)
    .waitFor();
  await page.goBack();
});

test('on a phone, each node is a card with one line per GPU', async () => {
  await page.setViewportSize({ width: 390, height: 844 });
  const card = page.getByRole('list', { name: 'Nodes' }).getByRole('listitem');
  const rig = card.filter({ hasText: 'rig' });
  await rig.getByRole('link', { name: /^train llama/ }).waitFor();
  assert.equal(await rig.count(), 1);
  await rig.getByText('6 CPUs, 30 GiB, 1 GPU').waitFor();
  assert.equal(await rig.getByText('GeForce RTX 4090').count(), 2);
  assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390);
  await rig.getByRole('link', { name: 'rig' }).click();
  await page.getByRole('heading', { name: 'Running now' }).waitFor();
  assert.deepEqual(pageErrors, []);
});

/** Joins a node that has one GPU for each load, and reports these loads until its end. */
async function joinWithGpus(name: string, loads: readonly object[], tags: string[] = []) {
  const gpus = loads.map((load, id) => ({
    ...gpuOf(id),
    model: 'NVIDIA GeForce RTX 3090',
    uuid: `GPU-${name}-${id}`,
    ...load,
  }));
  const worker = new TestWorker(cluster, await cluster.join(name), {
    heartbeat_ms: 600_000,
    capabilities: tags,
    hardware_specs: { ...registration.hardware_specs, gpus },
  });
  worker.reportMetrics({ system_metrics: {}, gpus });
  return { shutDown: () => worker.shutDown({ gpus }) };
}

test('a GPU that other processes use is not available, and its column sorts across nodes', async () => {
  await joinWithGpus('lab-a', [{ temperature: 83, utilization: 97 }, { temperature: 40 }]);
  await joinWithGpus('lab-b', [{ temperature: 62 }, { temperature: 55 }]);
  await page.goto(`${origin()}/hardware?q=lab-&sort=-temp`);
  const card = page.getByRole('listitem').filter({ hasText: 'other processes' });
  assert.match(await card.innerText(), /Available: .*, 1 GPU$/m);
  assert.deepEqual(await overflowFindings(page, 'html'), []);
  await page.setViewportSize({ width: 1440, height: 900 });
  const rows = page.getByRole('row', { name: /3090/ });
  await rows.filter({ hasText: '55' }).waitFor();
  const shown = (await rows.allInnerTexts()).map((it) =>
    it.match(/lab-.|(?<=\s)(83|62|55|40)(?=\s)/g)?.join(' '),
  );
  assert.deepEqual(shown, ['lab-a 83', 'lab-b 62', 'lab-b 55', 'lab-a 40']);
});

test('a node that has gone shows all its tags, but no load of its GPU', async () => {
  const tags = Array.from({ length: 30 }, (_, at) => `library-${at + 10}`);
  const worker = await joinWithGpus('gone', [{ temperature: 77, utilization: 97 }], tags);
  await page.goto(`${origin()}/nodes/gone`);
  const gpus = page.getByRole('region', { name: 'GPUs' });
  await gpus.getByText('77').waitFor();
  assert.match(await page.getByText('library-10').innerText(), /library-39/);
  worker.shutDown();
  await page.getByText('left', { exact: true }).waitFor();
  assert.doesNotMatch(await gpus.innerText(), /77/);
  await page.goto(`${origin()}/memory`);
  // The controller's own node has no worker in this cluster.
  await page.getByText('The regions on 2 nodes that are not online are not shown.').waitFor();
  await page.goto(`${origin()}/hardware?sort=-temp`);
  const row = page.getByRole('row', { name: /^gone .*3090/ });
  assert.doesNotMatch(await row.innerText(), /77|97|other processes/);
  await page.setViewportSize({ width: 390, height: 844 });
  await nextFrame(page);
  assert.deepEqual(await overflowFindings(page, 'html'), []);
});

test('a large cluster is paged, filtered and sorted across all pages', async () => {
  for (let index = 0; index < 200; index += 1) cluster.nodeDirectory.update(spareNode(index));
  await page.goto(`${origin()}/hardware`);
  const cards = page.getByRole('list', { name: 'Nodes' }).getByRole('listitem');
  await page.getByText('Page 1 of 5').waitFor();
  assert.equal(await cards.count(), 50);
  await page.getByRole('button', { name: 'Next' }).click();
  await cards.filter({ hasText: 'spare-60' }).waitFor();
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.getByLabel(/^Filter/).pressSequentially('spare-19');
  await page.getByText('11 nodes').waitFor();
  await page.getByRole('link', { name: 'spare-199' }).waitFor();
  await page.goto(`${origin()}/nodes?q=spare&sort=-name&page=9`);
  await page.getByText('Page 4 of 4').waitFor();
  await page.locator('a[data-row]').first().getByText('spare-49').waitFor();
  await page.goto(`${origin()}/overview`);
  await page.getByRole('region', { name: 'Capacity' }).getByText('Free GPUs').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('the Tasks page lists orphans, and an admin can stop them', async () => {
  const worker = new TestWorker(cluster, await cluster.join('restored'), {
    heartbeat_ms: 600_000,
  });
  const ref = { task_id: 'forgotten', attempt: 1 };
  worker.connect([{ ...ref, state: 'running' }]);
  await page.goto(`${origin()}/tasks`);
  const row = page.getByRole('row', { name: /forgotten .*restored/ });
  await row.getByRole('button', { name: 'Stop…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Stop', exact: true }).click();
  assert.deepEqual((await worker.next('task_cancel')).data, { ...ref, signal: 'SIGTERM' });
  await row.getByText('stopping').waitFor();
});
