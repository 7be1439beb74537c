/**
 * Browser tests for the console's main pages, sign-in, keyboard use and content security policy.
 */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, test } from 'node:test';
import { testWebhook } from '../../src/observability/alerts/testing/webhook.ts';
import { until } from '../support/until.ts';
import { type MusterHome, startMuster, viewerLink } from './muster-home.ts';
import { openConsole, openPage } from './test-browser.ts';

const evil =
  '<img src=x onerror="document.title=\'hacked\'"><script>document.title=1</script>\u202egpj';

const { muster, browser, page, pageErrors } = await openConsole('127.0.6.2');
let second: MusterHome | undefined;
after(() => second?.stop());

const newPage = (href: string) => openPage(browser, href, pageErrors);

test('a sign-in link opens the Overview page, which lists every node', async () => {
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
  await page.getByText('1 of 1').waitFor();
  assert.equal(
    await page.getByRole('region', { name: 'Cluster map' }).getByRole('listitem').count(),
    1,
  );
  await page.getByRole('button', { name: 'Add node' }).click();
  await page
    .getByRole('dialog')
    .getByText(/^MUSTER_JOIN=.*--pinnedpubkey/)
    .waitFor();
  await page.getByRole('dialog').getByLabel('Mode').selectOption('lent');
  await page.getByRole('dialog').getByLabel('Node name').fill('pc');
  await page.getByRole('button', { name: 'Create invitation' }).click();
  await page.getByText('adds a lent machine').waitFor();
  // The dialog has revoked its first code. The other managed code was printed by `muster up`.
  const codes: { kind: string }[] = JSON.parse(
    await muster.muster('nodes', 'invites', '--format', 'json'),
  );
  assert.deepEqual(
    codes.map(({ kind }) => kind),
    ['lent', 'managed'],
  );
  await page.getByRole('button', { name: 'Close' }).click();
  assert.equal(await page.title(), 'Overview · Muster');
});

test('an unauthenticated user sees only sign-in instructions', async () => {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const anonymous = await context.newPage();
  await anonymous.goto(`${muster.origin}/tasks`);
  await anonymous.getByText('muster console').waitFor();
  assert.equal(await anonymous.getByRole('table').count(), 0);
  await context.close();
});

test('submits a task by keyboard, follows and searches its log, and cancels it', async () => {
  await page.keyboard.press('g');
  await page.keyboard.press('t');
  await page.getByText('No tasks yet').waitFor();
  await page.keyboard.press('c');
  const command = page.getByLabel('Command');
  await command.waitFor();
  await command.fill('printf "\\033[31mred\\033[0m\\n"; echo needle; echo needle; sleep 600');
  await page.keyboard.press('Control+Enter');
  const log = page.getByRole('log');
  await log.getByText('needle').first().waitFor();
  assert.equal(await log.locator('.fg1').textContent(), 'red');
  await page.getByLabel('Search logs').fill('needle');
  await page.getByText('0 of 2 matches').waitFor();
  await page.getByRole('button', { name: 'Next match' }).click();
  await page.getByText('1 of 2 matches').waitFor();
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByRole('button', { name: 'Cancel task' }).click();
  await page.getByRole('button', { name: 'Run again' }).waitFor();
  await page.getByRole('heading', { name: /sleep 600/ }).press('Escape');
  await page.waitForURL((url) => url.pathname === '/tasks');
});

test('filters the list and opens and closes rows by keyboard', async () => {
  await page.keyboard.press('/');
  await page.keyboard.type('state:cancelled');
  await page.keyboard.press('Enter');
  await page.locator('[aria-current="true"]', { hasText: 'All' }).waitFor({ state: 'detached' });
  await page.locator('table[aria-rowcount="2"]').getByText('cancelled', { exact: true }).waitFor();
  await page.keyboard.press('j');
  await page.keyboard.press('Enter');
  await page.waitForURL(/\/tasks\/\w+\?q=state%3Acancelled/);
  await page.getByRole('log').waitFor();
  await page.getByText('Columns', { exact: true }).click();
  await page.keyboard.press('Escape');
  await page.getByLabel('Owner', { exact: true }).waitFor({ state: 'hidden' });
  await page.getByRole('log').waitFor();
  await page.getByRole('heading', { name: /sleep 600/ }).press('Escape');
  await page.waitForURL(/\/tasks\?q=state%3Acancelled/);
  assert.equal(await page.evaluate(`document.activeElement.closest('tr') !== null`), true);
  await page.getByLabel(/^Filter/).fill('vram>1');
  await page.getByText('unknown field vram').waitFor();
});

test('untrusted names are rendered as text and run no scripts', async () => {
  const id = (await muster.muster('run', '--detach', '--name', evil, '--', 'echo', evil)).trim();
  await page.goto(`${muster.origin}/tasks/${id}`);
  await page.getByRole('log').getByText('<img src=x').waitFor();
  await page.getByRole('row').getByText('<img src=x').waitFor();
  for (const tab of ['Placement', 'Details']) {
    await page.getByRole('link', { name: tab, exact: true }).click();
    await page.getByRole('heading', { name: /<img src=x/ }).waitFor();
    assert.doesNotMatch((await page.locator('.panel').textContent()) ?? '', /\u202e/);
  }
  assert.equal(await page.locator('img').count(), 0);
  assert.equal(await page.title(), 'Tasks · Muster');
  assert.doesNotMatch((await page.locator('table').textContent()) ?? '', /\u202e/);
});

test('the node page shows charts, drains the node and requires its name for removal', async () => {
  await page.goto(`${muster.origin}/nodes`);
  const filter = page.getByLabel(/^Filter/);
  await filter.fill('os:plan9');
  await page.getByText('No nodes match the filter').waitFor();
  await filter.fill('os:linux -rack:2');
  await page.getByRole('row').nth(1).getByRole('link').click();
  await page.getByRole('heading', { name: 'Metrics' }).waitFor();
  await page.locator('.chart canvas').nth(1).waitFor();
  await page
    .locator('.chart .u-over')
    .first()
    .hover({ position: { x: 300, y: 50 } });
  // The other charts follow the cursor.
  await page.locator('.chart figcaption .muted').nth(1).waitFor();
  await page.locator('.title').getByText('More').click();
  await page.getByRole('button', { name: 'Remove…' }).click();
  const remove = page.getByRole('dialog').getByRole('button', { name: 'Remove', exact: true });
  assert.equal(await remove.isDisabled(), true);
  await page.keyboard.press('Escape');
  await remove.waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'Drain' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
  await page.getByRole('button', { name: 'Undrain' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Undrain' }).click();
  await page.getByRole('button', { name: 'Drain', exact: true }).waitFor();
});

test('shows and edits lending rules, and rejects invalid ones in the form', async () => {
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('row').nth(1).getByRole('link').click();
  const lending = page.getByRole('region', { name: 'Lending' });
  await lending.getByRole('paragraph').getByText('Lending', { exact: true }).waitFor();
  await lending.getByRole('button', { name: 'Edit rules…' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Hours').fill('montag');
  await form.getByRole('button', { name: 'Save' }).click();
  await form.getByText("'montag' is not one of").waitFor();
  await form.getByLabel('Hours').fill('');
  await form.getByLabel('CPUs').fill('0.5');
  await form.getByRole('button', { name: 'Save' }).click();
  await lending.getByText('Rules: 0.5 CPUs').waitFor();
  await lending.getByRole('button', { name: 'Stop lending…' }).click();
  await form.getByLabel('Duration').selectOption('1 hour');
  await form.getByRole('button', { name: 'Stop lending' }).click();
  await lending.getByRole('paragraph').getByText('Not lending', { exact: true }).waitFor();
  await page.locator('.title').getByText('not lending').waitFor();
  await lending.getByRole('button', { name: 'Resume lending' }).click();
  await form.getByRole('button', { name: 'Resume lending' }).click();
  await lending.getByRole('paragraph').getByText('Lending', { exact: true }).waitFor();
  await muster.muster('lend', 'set', '--cpus', 'all');
});

test('columns and sort order are stored in the URL and apply to the CSV export', async () => {
  await page.goto(`${muster.origin}/hardware`);
  await page.getByText('Columns', { exact: true }).click();
  await page.getByLabel('NIC', { exact: true }).uncheck();
  await page.getByRole('columnheader', { name: /^Node/ }).getByRole('button').click();
  await page.waitForURL(/sort=pc/);
  assert.match(page.url(), /columns=pc%2Cstate%2Cusers/);
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'CSV' }).click(),
  ]);
  const csv = await readFile(await download.path(), 'utf8');
  assert.match(csv, /^pc,state,users,/);
  assert.match(csv, /\r\n[^,]+,online,/);
});

test('the memory map shows allocations by node and owner', async () => {
  await page.goto(`${muster.origin}/memory`);
  await page.getByText('No regions allocated').waitFor();
  await muster.muster('mem', 'alloc', '3m', '--lease', '1h', '--label', '<img src=x>\u202e');
  const held = page.getByRole('row', { name: /^<img src=x.* 3 MiB in \d+[mh]/ });
  await held.waitFor();
  assert.doesNotMatch((await held.textContent()) ?? '', /\u202e/);
  await page.getByRole('group', { name: 'Owners' }).getByRole('button').click();
  await page.getByRole('list', { name: 'Nodes' }).locator('.chosen').waitFor();
  await page.getByLabel(/^Filter/).fill('no-such-node');
  await page.getByText('No nodes match the filter').waitFor();
});

test('the Events page shows new events live', async () => {
  await page.goto(`${muster.origin}/events`);
  await page.getByRole('heading', { name: 'Events' }).waitFor();
  await muster.muster('run', '--detach', '--', 'sh', '-c', 'true # unnamed');
  await page.locator('li', { hasText: 'task true # unnamed' }).getByText('completed').waitFor();
});

test('the logs of a request are found by its id', async () => {
  const id = (await muster.muster('run', '--detach', '--', 'true')).trim();
  const task = JSON.parse(await muster.muster('tasks', 'show', id, '--format', 'json'));
  await page.goto(`${muster.origin}/requests/unknown`);
  await page.getByText('No records of this request').waitFor();
  await page.getByLabel('Request ID').fill(task.request_id);
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('cell', { name: 'handled an API request' }).waitFor();
});

test('a viewer gets an explanation instead of the task form', async () => {
  const viewer = await newPage(await viewerLink(muster));
  await viewer.goto(`${muster.origin}/tasks/new`);
  await viewer.getByText('A viewer cannot submit tasks').waitFor();
  await viewer.context().close();
});

test('approves a join request, and the new node serves the console', async () => {
  await page.goto(`${muster.origin}/overview`);
  second = await startMuster('127.0.6.3', '127.0.6.2');
  await page.getByRole('link', { name: 'is waiting for approval to join' }).click();
  await page.getByText('is requesting to join').waitFor();
  await page.getByRole('button', { name: 'Approve' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Approve' }).click();
  await second.started();
  await page.getByText('2 of 2').waitFor();
  const otherTab = await page.context().newPage();
  await otherTab.goto((await muster.signinLink()).replace(muster.origin, second.origin));
  await otherTab.getByText('2 of 2').waitFor();
  await otherTab.close();
});

test('a tab recovers from a request between the two steps of another sign-in', async () => {
  const otherTab = await page.context().newPage();
  await otherTab.route('**/session-proof.js', async (route) => {
    await page.reload();
    await page.getByText('muster console').waitFor();
    await route.continue();
  });
  await otherTab.goto(await muster.signinLink());
  await page.getByText('2 of 2').waitFor();
  await otherTab.close();
});

test('the upgrade dialog reports the result for each node', async () => {
  await page.getByRole('button', { name: 'Upgrade…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Upgrade', exact: true }).click();
  const results = page.getByRole('table', { name: 'Upgrade results' });
  await results.getByText('the other nodes get its version').waitFor();
  assert.equal(await results.getByText(/^(up to date|skipped)$/).count(), 2);
  await page.getByRole('button', { name: 'Done' }).click();
});

test('makes a node untrusted and explains the effects', async () => {
  await page.getByRole('row').nth(2).getByRole('link').click();
  await page.locator('.title').getByText('More').click();
  await page.getByRole('button', { name: 'Untrust…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Untrust', exact: true }).click();
  await page.getByText('cannot take back').waitFor();
  await page.getByRole('button', { name: 'Done' }).click();
  await page.getByRole('button', { name: 'Trust…', exact: true }).waitFor();
});

test('removes a node after its name is typed', async () => {
  await page.getByRole('heading', { name: 'Metrics' }).waitFor();
  const otherTab = await page.context().newPage();
  await otherTab.goto(page.url());
  await otherTab.getByRole('heading', { name: 'Metrics' }).waitFor();
  await page.getByRole('button', { name: 'Remove…' }).click();
  const name = (await page.getByRole('dialog').locator('label code').textContent()) ?? '';
  await page.getByRole('textbox', { name: 'to confirm' }).fill(name);
  await page.getByRole('dialog').getByRole('button', { name: 'Remove', exact: true }).click();
  await page.getByText('1 of 1').waitFor();
  await page.waitForURL(/\/nodes$/);
  // Another tab that still shows the node gets an error and loses its action buttons.
  await otherTab.getByRole('main').getByRole('alert').waitFor();
  await otherTab.getByRole('button', { name: 'Drain' }).waitFor({ state: 'detached' });
  await otherTab.close();
});

test('a firing alert reaches a new channel and the top bar, and can be acknowledged and silenced', async (t) => {
  const hook = await testWebhook(t);
  const dialog = page.getByRole('dialog');
  await page.goto(`${muster.origin}/alerts`);
  await page.getByRole('button', { name: 'Add channel…' }).click();
  await dialog.getByLabel('Kind').selectOption('webhook');
  await dialog.getByLabel('Webhook URL').fill(hook.url);
  hook.respondWith(404);
  await dialog.getByRole('button', { name: 'Add' }).click();
  await dialog.getByText('HTTP 404').waitFor();
  hook.respondWith(204);
  await dialog.getByRole('button', { name: 'Add' }).click();
  await page.getByRole('button', { name: 'Send test' }).click();
  await page.getByText('The test notification to webhook was sent').waitFor();
  assert.ok(!(await page.content()).includes('token=t0p'));
  await page.getByText('Alert rules', { exact: true }).click();
  const rule = page.getByRole('row', { name: 'tasks_failed' });
  await rule.getByRole('button', { name: 'Edit…' }).click();
  await page.getByLabel('Threshold').fill('0');
  await page.getByRole('button', { name: 'Save' }).click();
  await rule.getByText('above 0 tasks').waitFor();
  await page.goto(`${muster.origin}/tasks/new`);
  await page.getByRole('textbox', { name: 'Command' }).fill('false');
  await page.getByRole('button', { name: 'Submit', exact: true }).click();
  await until('the alert arrives', () =>
    hook.posts.some(({ body }) => body.includes('1 task failed')),
  );
  await page.getByRole('link', { name: 'Alerts', exact: true }).click();
  await page.getByRole('heading', { name: 'Alerts' }).waitFor();
  const firing = page.getByRole('region', { name: 'Firing' });
  await firing.getByText('1 task failed').waitFor();
  await firing.getByText('not counted as a problem').waitFor();
  await firing.getByRole('button', { name: 'Acknowledge…' }).click();
  await page.getByLabel('Note (optional)').fill(evil);
  await page.getByRole('dialog').getByRole('button', { name: 'Acknowledge' }).click();
  await firing.getByText(/acknowledged by .*: <img src=x/).waitFor();
  await firing.getByRole('button', { name: 'Silence…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Silence' }).click();
  await page.getByRole('button', { name: 'Remove silence' }).click();
  await page.getByRole('button', { name: 'Remove silence' }).waitFor({ state: 'detached' });
  await page.getByRole('row', { name: 'webhook' }).getByRole('button', { name: 'Remove…' }).click();
  await dialog.getByRole('button', { name: 'Remove' }).click();
  await page.getByText('No channels.').waitFor();
  await page.getByText('Alert rules', { exact: true }).click();
  await rule.getByRole('button', { name: 'Reset…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Reset' }).click();
  await rule.getByText('above 10 tasks').waitFor();
});

test('the theme toggle switches between light and dark and persists', async () => {
  const readTheme = `[getComputedStyle(document.body).backgroundColor, localStorage['muster.theme']]`;
  await page.emulateMedia({ colorScheme: 'dark' });
  await page.goto(`${muster.origin}/hardware`);
  await page.getByRole('button', { name: 'Switch to light theme' }).click();
  await page.reload();
  const dark = page.getByRole('button', { name: 'Switch to dark theme' });
  await dark.waitFor();
  assert.deepEqual(await page.evaluate(readTheme), ['rgb(255, 255, 255)', 'light']);
  await dark.click();
  await page.getByRole('button', { name: 'Switch to light theme' }).waitFor();
  assert.deepEqual(await page.evaluate(readTheme), ['rgb(13, 17, 23)', undefined]);
});

test('signing out hides all cluster data', async () => {
  const leaving = await newPage(await muster.signinLink());
  await leaving.route('**/api/v1/session', (route) =>
    route.request().method() === 'DELETE' ? route.abort() : route.continue(),
  );
  await leaving.getByRole('button', { name: 'Sign out' }).click();
  const failure = leaving.getByRole('dialog', { name: 'You are still signed in' });
  await failure.getByRole('button', { name: 'Close' }).click();
  await leaving.unrouteAll();
  const signOut = () =>
    Promise.all([
      leaving.waitForEvent('load'),
      leaving.getByRole('button', { name: 'Sign out' }).click(),
    ]);
  await signOut();
  await leaving.getByText('You are not signed in').waitFor();
  await leaving.goto(`${muster.origin}/nodes`);
  await leaving.getByText('You are not signed in').waitFor();
  const otherTab = await leaving.context().newPage();
  await otherTab.goto(await muster.signinLink());
  // Simulate the user returning to the tab.
  await leaving.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
  await signOut();
  await leaving.getByRole('link', { name: 'Sign in with a password' }).click();
  await leaving.getByLabel('Password').waitFor();
  await leaving.context().close();
});

test('pages fit a phone screen, and a task can be cancelled there', async () => {
  await page.setViewportSize({ width: 360, height: 740 });
  const id = (await muster.muster('run', '--detach', '--', 'sleep', '600')).trim();
  for (const path of [
    '/',
    '/nodes',
    '/tasks',
    '/memory',
    '/events',
    '/alerts',
    '/tasks/new',
    `/tasks/${id}`,
  ]) {
    await page.goto(muster.origin + path);
    await page.getByRole('navigation', { name: 'Main' }).waitFor();
    const width = await page.evaluate<number>('document.documentElement.scrollWidth');
    assert.ok(width <= 360, `${path} is ${width} wide`);
  }
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByRole('button', { name: 'Cancel task' }).click();
  await page.getByRole('button', { name: 'Run again' }).waitFor();
  await page.setViewportSize({ width: 1440, height: 900 });
});

test('a lost connection shows a banner, keeps the last data and recovers automatically', async () => {
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('row').nth(1).waitFor();
  await page.context().setOffline(true);
  await page.getByText(/Connection lost at/).waitFor();
  assert.equal(await page.getByRole('row').count(), 2);
  await page.context().setOffline(false);
  await page.getByText(/Connection lost at/).waitFor({ state: 'detached' });
});

test('the first load is at most 150 kB, with no content security policy violations', async () => {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const fresh = await context.newPage();
  const responses: Promise<Record<string, string>>[] = [];
  fresh.on('response', (response) => {
    if (!response.url().includes('/api/')) responses.push(response.allHeaders());
  });
  await fresh.goto(`${muster.origin}/hardware`, { waitUntil: 'networkidle' });
  const sizes = (await Promise.all(responses)).map((headers) =>
    Number(headers['content-length'] ?? 0),
  );
  const bytes = sizes.reduce((sum, size) => sum + size, 0);
  console.log(`first load: ${bytes} bytes compressed`);
  assert.ok(bytes > 0 && bytes <= 150_000, `${bytes}`);
  assert.deepEqual(pageErrors, []);
  await context.close();
});
