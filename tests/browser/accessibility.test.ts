/** Checks pages, panels and dialogs for serious axe-core findings, overflow and unusable controls. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { TestWorker } from '../../src/daemon/testing/worker.ts';
import { addWorkloads, startDemoCluster } from './demo-cluster.ts';
import {
  axeFindings,
  controlFindings,
  nextFrame,
  overflowFindings,
  showPath,
  splitTextFindings,
} from './page-checks.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const browser = await launchBrowser();
after(() => browser.close());
const demo = await startDemoCluster();
after(() => demo.stop());
const { running, waiting, sweep } = await addWorkloads(demo);
const pageErrors: string[] = [];
const page = await openPage(browser, await demo.signinLink(), pageErrors, {
  reducedMotion: 'reduce',
});

/** Two scans cover both widths and both themes. */
const screens = [
  [390, 'dark'],
  [1440, 'light'],
] as const;

/** Returns the findings in the element that matches `scope`. A small scope keeps the scan fast. */
async function scan(scope: string): Promise<string[]> {
  const findings = pageErrors.splice(0);
  for (const [width, colorScheme] of screens) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    await nextFrame(page);
    let found = await axeFindings(page, scope);
    if (found.some((text) => text.startsWith('color-contrast'))) {
      // The console dims its content on purpose while it reconnects. A real finding is also there afterwards.
      await page.locator('.shell.stale').waitFor({ state: 'detached' });
      found = await axeFindings(page, scope);
    }
    found.push(...(await overflowFindings(page, scope)));
    found.push(...(await splitTextFindings(page, scope)));
    found.push(...(await controlFindings(page, scope)));
    findings.push(...found.map((text) => `${page.url()} at ${width} px: ${text}`));
  }
  return findings;
}

async function scanPaths(scope: string, paths: readonly string[]): Promise<string[]> {
  const findings: string[] = [];
  for (const path of paths) {
    await showPath(page, path);
    findings.push(...(await scan(scope)));
  }
  return findings;
}

test('a laptop screen shows the whole navigation and the machines, and only the real problems', async () => {
  await page.setViewportSize({ width: 1366, height: 800 });
  const map = await page.getByRole('region', { name: 'Cluster map' }).boundingBox();
  assert.ok(map && map.y + map.height < 800);
  assert.equal(await page.locator('.rail').evaluate((it) => it.scrollHeight - it.clientHeight), 0);
  const attention = page.getByRole('region', { name: 'Needs attention' });
  await attention.getByText('Job array').waitFor();
  const problems = await attention.innerText();
  assert.match(
    problems,
    /^Needs attention\s+Service wiki: .*does not match nowhere\s+.*muster why \w+\s+Job array g1 \(sweep\): 1 of 3 tasks failed\s+.*$/,
  );
});

test('the overview orders the machines by name, and shows the GPUs without scrolling', async () => {
  const names = await page
    .getByRole('region', { name: 'Cluster map' })
    .locator('[data-row]')
    .allInnerTexts();
  assert.deepEqual(names, names.toSorted());
  const gpus = page.getByRole('region', { name: 'GPUs' });
  await gpus.getByText('RTX 3060').waitFor();
  const box = await gpus.boundingBox();
  assert.ok(box && box.y + box.height < 800);
  const runningNow = page.getByRole('region', { name: 'Running and waiting' });
  await runningNow.getByText('thumbnails').waitFor();
  assert.equal(await runningNow.getByText('recipes').count(), 0);
});

test('a viewer is offered no action that changes the cluster', async () => {
  const viewer = await openPage(browser, await demo.signinLink('viewer'), pageErrors);
  await viewer.locator('.account').getByText('viewer', { exact: true }).waitFor();
  const paths = [
    ...['overview', 'projects', 'services', 'services/photos', 'tasks', `tasks/${running}`],
    ...[`arrays/${sweep}`, 'schedules', 'volumes', 'shares', 'secrets', 'backups'],
    ...['nodes', 'nodes/rig', 'pools', 'controllers', 'alerts', 'policies'],
  ];
  const changes =
    /^(Add|Back up|Cancel|Create|Delete|Deploy|Drain|Edit|Grants|Move|New|Pause|Remove|Restart|Restore|Roll|Run|Scale|Set|Share|Shell|Stop|Submit|Upgrade|Upload)\b/;
  const offered: string[] = [];
  for (const path of paths) {
    await showPath(viewer, `/${path}`);
    const labels = await viewer.locator('#content :is(button:not(th *), .button)').allInnerTexts();
    offered.push(
      ...labels.filter((label) => changes.test(label)).map((label) => `${path}: ${label}`),
    );
  }
  await viewer.context().close();
  assert.deepEqual(offered, []);
});

test('every page in the navigation is accessible and fits the screen', async () => {
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
  assert.deepEqual(await scan('html'), []);
  const paths = await page.evaluate<string[]>(
    `[...document.querySelectorAll('.rail a:not([data-leave], [aria-current])')].map((it) => it.pathname)`,
  );
  assert.deepEqual(await scanPaths('#content', paths), []);
});

test('pages without a navigation entry are accessible and fit the screen', async () => {
  assert.deepEqual(
    await scanPaths('#content', [
      '/hardware',
      '/compare',
      '/pools',
      '/controllers',
      '/nodes/rig',
      '/tasks?q=kind:replica',
      `/arrays/${sweep}`,
      '/members',
      '/schedules',
      '/projects/_new',
      '/settings/keys',
      '/settings/audit',
    ]),
    [],
  );
});

test('panels are accessible and fit the screen', async () => {
  const paths = [
    ...['timeline', 'graph', 'details'].map((tab) => `/tasks/${running}?tab=${tab}`),
    `/tasks/${waiting}`,
    '/tasks/new',
    '/services/photo-library-machine-learning',
    '/services/_new',
  ];
  assert.deepEqual(await scanPaths('.panel', paths), []);
});

test('dialogs are accessible and fit the screen', async () => {
  const dialogs = [
    ['/volumes', 'Back up…'],
    ['/volumes', 'Remove…'],
    ['/settings/keys', 'Create API key'],
    ['/alerts', 'Add channel…'],
    ['/schedules', 'Create schedule…'],
  ] as const;
  for (const [path, name] of dialogs) {
    await showPath(page, path);
    await page.getByRole('button', { name }).click();
    await page.getByRole('dialog').waitFor();
    await page.getByText('Loading…').waitFor({ state: 'detached' });
    assert.deepEqual(await scan('dialog'), []);
    await page.keyboard.press('Escape');
    await page.locator('dialog').waitFor({ state: 'detached' });
  }
});

test('an alert is shown once with its remedy, and only a full disk or memory has a warning', async () => {
  const worker = new TestWorker(demo.cluster, await demo.cluster.join('full'), {
    heartbeat_ms: 600_000,
  });
  worker.reportMetrics({ system_metrics: { cpu_usage: 100, memory_usage: 50, disk_usage: 96 } });
  await demo.post('/alerts/rules/disk_full', { hold_ms: 0 });
  await showPath(page, '/overview');
  const problem = page
    .getByRole('region', { name: 'Needs attention' })
    .getByRole('listitem')
    .filter({ hasText: 'disk on full is 96 % full' });
  await problem.getByRole('img', { name: 'Error' }).waitFor();
  assert.match(await problem.innerText(), /muster df --verbose --on full/);
  const tile = page.getByRole('listitem').filter({ has: page.getByTitle('full', { exact: true }) });
  assert.deepEqual(
    await tile.locator('span.warning:has([aria-label="Nearly full"])').allTextContents(),
    [' 96 %'],
  );
  assert.deepEqual(await scan('#content'), []);
  assert.deepEqual(await scanPaths('#content', ['/alerts', '/nodes', '/nodes/full']), []);
});
