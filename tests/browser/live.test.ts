/** Browser tests for live updates, and for recovery after a stream or the controller fails. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { timeoutMs } from '../support/until.ts';
import { type MusterHome, startMuster } from './muster-home.ts';
import { launchBrowser } from './test-browser.ts';

let controller: MusterHome;
let second: MusterHome;
let browser: Browser;
let page: Page;
/** The paths that the page has requested. */
const requestedPaths: string[] = [];

const bind = '127.0.11.2';

before(async () => {
  controller = await startMuster(bind);
  second = await startMuster('127.0.11.3', bind);
  browser = await launchBrowser();
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  context.setDefaultTimeout(timeoutMs);
  page = await context.newPage();
  page.on('request', (request) => requestedPaths.push(new URL(request.url()).pathname));
  await page.goto(await controller.signinLink());
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
});
after(async () => {
  await browser?.close();
  await second?.stop();
  await controller?.stop();
});

test('a new node appears without polling the node list', async () => {
  await page.goto(`${controller.origin}/nodes`);
  await page.getByRole('button', { name: 'Approve' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Approve' }).click();
  await second.started();
  await page.getByText('2 of 2').waitFor();
  await page.getByRole('table').getByText('online').nth(1).waitFor();
  for (const path of ['/api/v1/nodes', '/api/v1/gpus', '/stream/nodes'])
    assert.ok(!requestedPaths.includes(path), path);
});

test('the task list updates live', async () => {
  await page.goto(`${controller.origin}/tasks`);
  await page.getByText('No tasks yet').waitFor();
  const id = (
    await controller.muster('run', '--detach', '--name', 'slow', '--', 'sleep', '600')
  ).trim();
  const row = page.getByRole('row', { name: /slow/ });
  await row.getByText('running').waitFor();
  await controller.muster('tasks', 'cancel', id);
  await row.getByText('cancelled', { exact: true }).waitFor();
  assert.ok(!requestedPaths.includes('/api/v1/tasks'));
});

test('a ninth tab loads while eight others follow logs', async () => {
  const command = ['--', 'sh', '-c', 'echo alive; sleep 600'];
  const id = (await controller.muster('run', '--detach', ...command)).trim();
  const windows: Page[] = [];
  for (let opened = 0; opened < 9; opened += 1) {
    const tab = await page.context().newPage();
    await tab.goto(`${controller.origin}/tasks/${id}`);
    await tab.getByRole('log').getByText('alive').waitFor();
    windows.push(tab);
  }
  for (const tab of windows) await tab.close();
  await controller.muster('tasks', 'cancel', id);
});

test('a rejected stream shows the error and is retried until it succeeds', async () => {
  const errorBody = {
    status: 'error',
    error_code: 'RESOURCE_EXHAUSTED',
    message: 'too many clients are streaming this list',
    details: null,
    suggestion: null,
  };
  await page.route('**/stream/node-list*', (route) =>
    route.fulfill({
      status: 429,
      contentType: 'application/json',
      body: JSON.stringify(errorBody),
    }),
  );
  await page.goto(`${controller.origin}/hardware`);
  await page.getByText('too many clients are streaming this list').waitFor();
  await page.unroute('**/stream/node-list*');
  await page.getByText('2 of 2').waitFor();
});

test('a worker redirects to the console, where an admin makes it a controller', async () => {
  await page.goto(`${second.origin}/settings/controllers`);
  assert.equal(new URL(page.url()).origin, controller.origin);
  await page.getByText('Add two controllers').waitFor();
  await page.getByRole('button', { name: 'Add controller…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('option').nth(1).waitFor({ state: 'attached' });
  await dialog.getByRole('button', { name: 'Add' }).click();
  await dialog.locator('label').getByRole('alert').waitFor();
  await dialog.getByLabel('Node').selectOption({ index: 1 });
  await dialog.getByRole('button', { name: 'Add' }).click();
  await dialog.waitFor({ state: 'detached' });
  await page.getByText(/is a standby/).waitFor();
});

test('logs and events streamed through a standby resume after a controller restart', async () => {
  await page.goto((await controller.signinLink()).replace(controller.origin, second.origin));
  const ticking = ['--', 'sh', '-c', 'while echo "tick $((n += 1))."; do sleep 1; done'];
  const id = (await controller.muster('run', '--detach', ...ticking)).trim();
  await page.goto(`${second.origin}/tasks/${id}`);
  await page.getByRole('status').getByText('live', { exact: true }).waitFor();
  const events = await page.context().newPage();
  await events.goto(`${second.origin}/events`);
  await events.locator('li', { hasText: 'task while echo' }).first().waitFor();
  await controller.muster('down');
  await page.getByText('connection lost, reconnecting').waitFor();
  await events.getByRole('alert').first().waitFor();
  const printed = (await page.getByRole('log').innerText()).match(/tick \d+/g)?.length ?? 0;
  assert.ok(printed > 0);
  await controller.muster('up', '--detach', '--bind', bind, '--beacon-port', '47161');
  await page.getByRole('status').getByText('live', { exact: true }).waitFor();
  await page
    .getByRole('log')
    .getByText(`tick ${printed + 3}.`)
    .waitFor();
  await controller.muster('run', '--detach', '--name', 'afterwards', '--', 'true');
  await events.getByText('task afterwards').first().waitFor();
  await events.close();
  await controller.muster('tasks', 'cancel', id);
});

test('without a leader, a standby shows its local view of the cluster and later recovers', async () => {
  const link = (await controller.signinLink()).replace(controller.origin, second.origin);
  await page.goto(link);
  await page.goto(`${second.origin}/nodes`);
  await page.getByText('2 of 2').waitFor();
  await controller.muster('down');
  await page.getByText(/Controller unreachable since .* as seen by/).waitFor();
  assert.equal(await page.getByRole('table').locator('a[data-row]').count(), 2);
  await controller.muster('up', '--detach', '--bind', bind, '--beacon-port', '47161');
  await page.getByText(/Controller unreachable/).waitFor({ state: 'detached' });
  await page.getByText('2 of 2').waitFor();
});

test('an admin transfers the leadership, and the session continues', async () => {
  await page.goto(`${second.origin}/settings/controllers`);
  const dialog = page.getByRole('dialog');
  const tasks = await page.context().newPage();
  await tasks.goto(`${second.origin}/tasks`);
  await tasks.getByRole('row', { name: /afterwards/ }).waitFor();
  await page.bringToFront();
  await page.getByRole('button', { name: 'Make leader…' }).click();
  await dialog.getByRole('button', { name: 'Transfer' }).click();
  await page.getByRole('row', { name: /leader .*127\.0\.11\.3/ }).waitFor();
  await controller.muster('run', '--detach', '--name', 'new-leader', '--', 'true');
  await tasks.getByRole('row', { name: /new-leader/ }).waitFor();
  await tasks.close();

  const former = page.getByRole('row', { name: /standby/ });
  await former.getByRole('button', { name: 'Remove…' }).click();
  await dialog.getByRole('textbox').fill(await dialog.locator('code').innerText());
  await dialog.getByRole('button', { name: 'Remove' }).click();
  await page.getByText('Add two controllers').waitFor();
});
