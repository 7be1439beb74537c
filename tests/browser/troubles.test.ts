/** Browser tests for a cluster in trouble: the top bar, the overview, and figures that are unknown. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { storageNode } from '../../src/apps/backups/testing.ts';
import { TestWorker } from '../../src/daemon/testing/worker.ts';
import { addWorkloads, startDemoCluster } from './demo-cluster.ts';
import { showPath, splitTextFindings } from './page-checks.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const browser = await launchBrowser();
after(() => browser.close());
const demo = await startDemoCluster();
after(() => demo.stop());
await addWorkloads(demo);
const pageErrors: string[] = [];
const page = await openPage(browser, await demo.signinLink(), pageErrors);
const region = (name: string) => page.getByRole('region', { name });
const problems = region('Needs attention').getByRole('listitem');
const tileOf = (name: string) =>
  page.getByRole('listitem').filter({ has: page.getByTitle(name, { exact: true }) });
const worker = new TestWorker(demo.cluster, await demo.cluster.join('store'), {
  heartbeat_ms: 600_000,
});

test('the top bar of every page counts the problems of the overview before an alert fires', async () => {
  await showPath(page, '/tasks');
  await page.getByRole('link', { name: '2 problems' }).click();
  await problems.getByText('Service wiki').waitFor();
  assert.equal(await problems.count(), 2);
  await problems.getByRole('link', { name: 'Job array g1 (sweep): 1 of 3 tasks failed' }).click();
  await page.getByRole('button', { name: 'Run 1 failed again' }).waitFor();
});

test('a full data disk is a problem before its alert fires, and not while the alert recovers', async () => {
  const report = (usage: number) => {
    const file_systems = [{ mount_point: '/mnt/data', total_bytes: 100, free_bytes: 3, usage }];
    worker.reportMetrics({ system_metrics: { disk_usage: 35, file_systems } });
  };
  report(97);
  await showPath(page, '/overview');
  await tileOf('store').getByText('97 %').waitFor();
  const problem = problems.filter({ hasText: '/mnt/data on store is 97 % full' });
  await problem.getByRole('img', { name: 'Warning' }).waitFor();
  await demo.post('/alerts/rules/disk_full', { hold_ms: 0 });
  await problem.getByRole('img', { name: 'Error' }).waitFor();
  assert.match(await problem.innerText(), /Delete or move files on that file system/);
  report(40);
  await problem.waitFor({ state: 'detached' });
  await showPath(page, '/alerts');
  await region('Firing').getByText('the condition has cleared').waitFor();
});

test('a data disk with I/O errors is a problem, and its usage is not shown', async () => {
  const disk = { mount_point: '/mnt/data', total_bytes: 100, free_bytes: 94, usage: 6 };
  worker.reportMetrics({ system_metrics: { file_systems: [{ ...disk, failure: 'io_errors' }] } });
  await showPath(page, '/overview');
  await problems.filter({ hasText: '/mnt/data on store has I/O errors' }).waitFor();
  await showPath(page, '/nodes/store');
  await region('Disks').getByText('has I/O errors').waitFor();
  assert.doesNotMatch(await region('Disks').innerText(), /used/);
  worker.reportMetrics({ system_metrics: { file_systems: [disk] } });
  await region('Disks').getByText('6 % used').waitFor();
});

test('the overview lists a job array that waits, and separates a reason from the text before it', async () => {
  await showPath(page, '/overview');
  const jobs = region('Running and waiting').getByRole('listitem');
  await jobs.filter({ hasText: /learning rate sweep.*queued.*0 of 3 done/ }).waitFor();
  await jobs.filter({ hasText: /^report.*(pending|queued)\s+· \w/ }).waitFor();
});

test('the figures of a node that has not reported them are not shown as zero or never', async () => {
  await demo.cluster.join('silent');
  const unknown = /never|\b0 CPUs|\b0 B\b|\b0(\.0)? \/ 0|\?/;
  await showPath(page, '/overview');
  assert.doesNotMatch(await tileOf('silent').innerText(), unknown);
  await showPath(page, '/nodes');
  assert.doesNotMatch(await page.getByRole('row', { name: 'silent' }).innerText(), unknown);
  await showPath(page, '/nodes/silent');
  await region('System information').waitFor();
  assert.doesNotMatch(await page.getByRole('main').innerText(), unknown);
  await showPath(page, '/nodes/rig');
  await region('System information').waitFor();
  assert.doesNotMatch(await region('System information').innerText(), /\?|Address\b/);
});

test('a sentence with a command stays in one piece in a table on a phone', async () => {
  await storageNode(demo.cluster, 'vault-1');
  const spec = {
    command: ['db'],
    volumes: { notes: '/data' },
    requirements: { node: 'name:vault' },
  };
  await demo.post('/services', { name: 'notes', spec });
  await showPath(page, '/overview');
  await tileOf('vault-1').getByText('notes').waitFor();
  await storageNode(demo.cluster, 'vault-2');
  await demo.post('/applications/notes/replication', { to: 'vault-2' });
  await page.setViewportSize({ width: 390, height: 900 });
  await showPath(page, '/volumes');
  await page.locator('td[data-title="Failover"] code').first().waitFor();
  assert.deepEqual(await splitTextFindings(page, 'main'), []);
  assert.deepEqual(pageErrors, []);
});
