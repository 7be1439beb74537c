/** Live pages beside a job array of 500 tasks a second. The nodes are simulated. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { features } from '../../src/core/scheduler/placement/demand.ts';
import { registration, TestWorker } from '../../src/daemon/testing/worker.ts';
import { until } from '../support/until.ts';
import { startDemoCluster } from './demo-cluster.ts';
import { showPath } from './page-checks.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const tasksPerSecond = 500;
const batchSize = 25;
const tasksPerPage = 1500;
/** A page has a few sources, each of which changes at most twice a second. */
const rendersPerSecondMax = 10;

const browser = await launchBrowser();
after(() => browser.close());
const demo = await startDemoCluster();
after(() => demo.stop());
const pageErrors: string[] = [];
const page = await openPage(browser, await demo.signinLink(), pageErrors, {
  reducedMotion: 'reduce',
});
const worker = new TestWorker(demo.cluster, await demo.cluster.join('fast'), {
  heartbeat_ms: 600_000,
  features: [...features],
  hardware_specs: { ...registration.hardware_specs, cpu_cores: 64, memory_total: 2 ** 38 },
});
const spec = { name: 'flood', command: ['true'], requirements: { node: 'fast' } };
const array: { id: string } = await demo.post('/arrays', {
  spec,
  array: { first: 1, last: 50_000 },
});

/** Completes `tasksPerPage` tasks, as close to the target rate as this machine allows. */
async function completeTasks(): Promise<void> {
  for (let done = 0; done < tasksPerPage; done += batchSize) {
    const paced = sleep((1000 * batchSize) / tasksPerSecond);
    for (let task = 0; task < batchSize; task += 1) worker.end(await worker.run());
    await paced;
  }
}

for (const path of [
  '/events',
  '/overview',
  '/tasks',
  `/tasks?q=array:${array.id}`,
  `/arrays/${array.id}`,
  '/nodes',
  '/nodes/fast',
]) {
  test(`${path} renders a few times a second, however many tasks end`, async () => {
    await showPath(page, path);
    await page.evaluate(`window.observer?.disconnect();
      window.renders = 0;
      window.observer = new MutationObserver(() => { renders += 1; });
      observer.observe(document.body, { subtree: true, childList: true, characterData: true })`);
    const startedMs = Date.now();
    await completeTasks();
    await until('the page renders', () => page.evaluate<boolean>('renders > 0'));
    const renders = await page.evaluate<number>('renders');
    const seconds = (Date.now() - startedMs) / 1000;
    assert.ok(renders <= rendersPerSecondMax * seconds, `${renders} renders in ${seconds} s`);
    assert.deepEqual(pageErrors, []);
  });
}

test('the Events page shows an event that follows the flood', async () => {
  await showPath(page, '/events');
  await completeTasks();
  await demo.cluster.join('latecomer');
  await page.getByRole('link', { name: 'latecomer' }).first().waitFor();
});
