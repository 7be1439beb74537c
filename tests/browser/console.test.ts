import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, test } from 'node:test';
import { type MusterHome, startMuster } from './muster-home.ts';
import { openConsole, openPage } from './test-browser.ts';

const evil =
  '<img src=x onerror="document.title=\'hacked\'"><script>document.title=1</script>\u202egpj';

const { muster, browser, page, troubles } = await openConsole('127.0.6.2');
let second: MusterHome | undefined;
after(() => second?.stop());

const newPage = (address: string) => openPage(browser, address, troubles);

test('a sign-in link leads to the fleet, with every node in it', async () => {
  await page.getByRole('heading', { name: 'Fleet' }).waitFor();
  await page.getByText('1 of 1').waitFor();
  assert.equal(await page.getByRole('row').count(), 2);
  await page.getByRole('button', { name: 'Add a machine' }).click();
  await page
    .getByRole('dialog')
    .getByText(/install\.sh.* muster1-/)
    .waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
  assert.equal(await page.title(), 'Fleet · Muster');
});

test('a stranger sees how to sign in, and nothing else', async () => {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const stranger = await context.newPage();
  await stranger.goto(`${muster.origin}/tasks`);
  await stranger.getByText('muster signin-link').waitFor();
  assert.equal(await stranger.getByRole('table').count(), 0);
  await context.close();
});

test('a task is submitted by keyboard, its log is followed, searched, and it is cancelled', async () => {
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
  await page.getByLabel('Search in the log').fill('needle');
  await page.getByText('0 of 2 hits').waitFor();
  await page.getByRole('button', { name: 'next hit' }).click();
  await page.getByText('1 of 2 hits').waitFor();
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByRole('button', { name: 'Cancel it' }).click();
  await page.getByRole('button', { name: 'Run it again' }).waitFor();
  await page.getByRole('heading', { name: /sleep 600/ }).press('Escape');
  await page.waitForURL((url) => url.pathname === '/tasks');
});

test('the list is filtered, its rows opened and closed by keyboard', async () => {
  await page.keyboard.press('/');
  await page.keyboard.type('state:cancelled');
  await page.keyboard.press('Enter');
  await page.getByRole('main').getByText('1 task', { exact: true }).waitFor();
  await page.keyboard.press('j');
  await page.keyboard.press('Enter');
  await page.waitForURL(/\/tasks\/\w+\?q=state%3Acancelled/);
  await page.getByRole('log').waitFor();
  await page.getByText('Columns').click();
  await page.keyboard.press('Escape');
  await page.getByLabel('Owner', { exact: true }).waitFor({ state: 'hidden' });
  await page.getByRole('log').waitFor();
  await page.getByRole('heading', { name: /sleep 600/ }).press('Escape');
  await page.waitForURL(/\/tasks\?q=state%3Acancelled/);
  assert.equal(await page.evaluate(`document.activeElement.closest('tr') !== null`), true);
  await page.getByLabel(/^Filter/).fill('vram>1');
  await page.getByText('there is no field vram').waitFor();
});

test('names from outside are text: no script of them runs anywhere', async () => {
  const id = (await muster.muster('run', '--detach', '--name', evil, '--', 'echo', evil)).trim();
  await page.goto(`${muster.origin}/tasks/${id}`);
  await page.getByRole('log').getByText('<img src=x').waitFor();
  await page.getByRole('row').getByText('<img src=x').waitFor();
  for (const tab of ['Why', 'Details']) {
    await page.getByRole('link', { name: tab, exact: true }).click();
    await page.getByRole('heading', { name: /<img src=x/ }).waitFor();
    assert.doesNotMatch((await page.locator('.panel').textContent()) ?? '', /\u202e/);
  }
  assert.equal(await page.locator('img').count(), 0);
  assert.equal(await page.title(), 'Tasks · Muster');
  assert.doesNotMatch((await page.locator('table').textContent()) ?? '', /\u202e/);
});

test('a node shows what it is, and asks for its name before it is removed', async () => {
  await page.goto(`${muster.origin}/nodes`);
  const filter = page.getByLabel(/^Filter/);
  await filter.fill('os:plan9');
  await page.getByText('Nothing fits the filter').waitFor();
  await filter.fill('os:linux -rack:2');
  await page.getByRole('row').nth(1).getByRole('link').click();
  await page.getByRole('heading', { name: 'Last 15 minutes' }).waitFor();
  await page.locator('.chart canvas').first().waitFor();
  await page.getByRole('button', { name: 'Remove…' }).click();
  const remove = page.getByRole('button', { name: 'Remove it' });
  assert.equal(await remove.isDisabled(), true);
  await page.keyboard.press('Escape');
  await remove.waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'Drain' }).click();
  await page.getByRole('button', { name: 'Drain it' }).click();
  await page.getByRole('button', { name: 'Give it work again' }).click();
  await page.getByRole('button', { name: 'Give it work', exact: true }).click();
  await page.getByRole('button', { name: 'Drain', exact: true }).waitFor();
});

test('how a machine is lent is shown and changed, and what makes no sense is refused in the form', async () => {
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('row').nth(1).getByRole('link').click();
  const lending = page.getByRole('region', { name: 'Lending' });
  await lending.getByText('It takes tasks').waitFor();
  await lending.getByRole('button', { name: 'Rules…' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Hours').fill('montag');
  await form.getByRole('button', { name: 'Save' }).click();
  await form.getByText("'montag' is not one of").waitFor();
  await form.getByLabel('Hours').fill('');
  await form.getByLabel('CPUs').fill('0.5');
  await form.getByRole('button', { name: 'Save' }).click();
  await lending.getByText('Rules: 0.5 CPUs').waitFor();
  await lending.getByRole('button', { name: 'Not now…' }).click();
  await form.getByLabel('How long').selectOption('for an hour');
  await form.getByRole('button', { name: 'Not now' }).click();
  await lending.getByText('It takes no new tasks').waitFor();
  await page.getByRole('row').getByText('not lent').waitFor();
  await lending.getByRole('button', { name: 'Lend it again' }).click();
  await form.getByRole('button', { name: 'Lend it' }).click();
  await lending.getByText('It takes tasks').waitFor();
  await muster.muster('lend', 'set', '--cpus', 'all');
});

test('columns and order are chosen, stand in the address, and are exported as CSV', async () => {
  await page.goto(`${muster.origin}/fleet`);
  await page.getByText('Columns').click();
  await page.getByLabel('Room').uncheck();
  await page.getByRole('columnheader', { name: 'Machine' }).getByRole('button').click();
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

test('a map says who holds which memory of which machine', async () => {
  await page.goto(`${muster.origin}/memory`);
  await page.getByText('Nobody has any of it yet').waitFor();
  await muster.muster('mem', 'alloc', '3m', '--lease', '1h', '--label', '<img src=x>\u202e');
  const machine = page.getByRole('list', { name: 'Machines' });
  const held = machine.getByText(/: <img src=x.*, 3 MiB, for \d+m/);
  await held.waitFor();
  assert.doesNotMatch((await held.textContent()) ?? '', /\u202e/);
  const who = page.getByRole('group', { name: 'Who has memory' }).getByRole('button');
  await who.click();
  assert.match((await held.getAttribute('class')) ?? '', /chosen/);
  await page
    .getByRole('list', { name: /^Memory of / })
    .getByText(/3 MiB, for/)
    .waitFor();
});

test('what happens appears under Events as it happens', async () => {
  await page.goto(`${muster.origin}/events`);
  await page.getByRole('heading', { name: 'Events' }).waitFor();
  await muster.muster('run', '--detach', '--', 'sh', '-c', 'true # unnamed');
  await page.locator('li', { hasText: 'task true # unnamed' }).getByText('completed').waitFor();
});

test('a viewer sees everything and is told what is not allowed', async () => {
  const ask = `fetch('/api/v1/signin-links', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"role":"viewer"}',
  }).then((answer) => answer.json())`;
  const viewer = await newPage((await page.evaluate<{ data: { url: string } }>(ask)).data.url);
  await viewer.goto(`${muster.origin}/tasks/new`);
  await viewer.getByLabel('Command').fill('true');
  await viewer.getByRole('button', { name: 'Submit', exact: true }).click();
  await viewer.getByText('You may not do this').waitFor();
  await viewer.context().close();
});

test('a machine that asks to join is let in by one click, and every node serves the console', async () => {
  await page.goto(`${muster.origin}/nodes`);
  second = await startMuster('127.0.6.3', '127.0.6.2');
  await page.getByText('asks to join').waitFor();
  await page.getByRole('button', { name: 'Approve' }).click();
  await page.getByRole('button', { name: 'Let it in' }).click();
  await second.started();
  await page.getByText('2 of 2').waitFor();
  const elsewhere = await page.context().newPage();
  await elsewhere.goto((await muster.signinLink()).replace(muster.origin, second.origin));
  await elsewhere.getByText('2 of 2').waitFor();
  await elsewhere.close();
});

test('a node is removed when its name is typed', async () => {
  await page.getByRole('row').nth(2).getByRole('link').click();
  await page.getByRole('heading', { name: 'Last 15 minutes' }).waitFor();
  const elsewhere = await page.context().newPage();
  await elsewhere.goto(page.url());
  await elsewhere.getByRole('heading', { name: 'Last 15 minutes' }).waitFor();
  await page.getByRole('button', { name: 'Remove…' }).click();
  const name = (await page.locator('#panel-title').textContent()) ?? '';
  await page.getByRole('textbox', { name: 'to confirm' }).fill(name);
  await page.getByRole('button', { name: 'Remove it' }).click();
  await page.getByText('1 of 1').waitFor();
  await page.waitForURL(/\/nodes$/);
  // Who still looks at it is told, and can do nothing with it.
  await elsewhere.locator('.panel').getByRole('alert').waitFor();
  await elsewhere.getByRole('button', { name: 'Drain' }).waitFor({ state: 'detached' });
  await elsewhere.close();
});

test('an alert stands in the fleet line, leads to the alerts, and somebody looks after it', async () => {
  await page.goto(`${muster.origin}/alerts`);
  await page.getByText('Rules: what is an alert').click();
  const rule = page.getByRole('row', { name: 'tasks_failed' });
  await rule.getByRole('button', { name: 'Change…' }).click();
  await page.getByLabel('Bad is above').fill('0');
  await page.getByRole('button', { name: 'Change it' }).click();
  await rule.getByText('above 0 tasks').waitFor();
  await muster.muster('run', '--detach', '--name', evil, '--', 'false');
  await page.goto(`${muster.origin}/fleet`);
  await page.getByRole('link', { name: '1 alert' }).click();
  await page.getByRole('heading', { name: 'Alerts' }).waitFor();
  const now = page.getByRole('region', { name: 'Now' });
  await now.getByText('1 task failed').waitFor();
  await now.getByRole('button', { name: 'I look after it…' }).click();
  await page.getByLabel('A word to the others').fill(evil);
  await page.getByRole('dialog').getByRole('button', { name: 'I look after it' }).click();
  await now.getByText('looks after it: <img src=x').waitFor();
  await page.getByRole('link', { name: '1 alert' }).waitFor({ state: 'detached' });
  await now.getByRole('button', { name: 'Silence…' }).click();
  await page.getByRole('button', { name: 'Silence them' }).click();
  await page.getByRole('button', { name: 'Tell again' }).click();
  await page.getByRole('button', { name: 'Tell again' }).waitFor({ state: 'detached' });
  await page.getByText('Who is told').click();
  await page.getByText('Nobody yet').waitFor();
  await page.getByText('Rules: what is an alert').click();
  await rule.getByRole('button', { name: 'Reset…' }).click();
  await page.getByRole('button', { name: 'Reset it' }).click();
  await rule.getByText('above 10 tasks').waitFor();
});

test('the page is light or dark as somebody chooses', async () => {
  const look = `[getComputedStyle(document.body).backgroundColor, localStorage['muster.theme']]`;
  await page.emulateMedia({ colorScheme: 'dark' });
  await page.goto(`${muster.origin}/fleet`);
  await page.getByRole('button', { name: 'Make it light' }).click();
  await page.reload();
  const dark = page.getByRole('button', { name: 'Make it dark' });
  await dark.waitFor();
  assert.deepEqual(await page.evaluate(look), ['rgb(255, 255, 255)', 'light']);
  await dark.click();
  await page.getByRole('button', { name: 'Make it light' }).waitFor();
  assert.deepEqual(await page.evaluate(look), ['rgb(13, 17, 23)', undefined]);
});

test('who signs out sees nothing any more', async () => {
  const leaving = await newPage(await muster.signinLink());
  await leaving.getByRole('button', { name: 'Sign out' }).click();
  await leaving.getByText('You are not signed in').waitFor();
  await leaving.goto(`${muster.origin}/nodes`);
  await leaving.getByText('You are not signed in').waitFor();
  const elsewhere = await leaving.context().newPage();
  await elsewhere.goto(await muster.signinLink());
  // As the browser says when somebody comes back to the tab.
  await leaving.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
  await leaving.getByRole('button', { name: 'Sign out' }).click();
  await leaving.getByRole('link', { name: 'Sign in with a password' }).click();
  await leaving.getByLabel('Password').waitFor();
  await leaving.context().close();
});

test('a phone has cards, nothing wider than its screen, and a task can be cancelled by thumb', async () => {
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
  await page.getByRole('button', { name: 'Cancel it' }).click();
  await page.getByRole('button', { name: 'Run it again' }).waitFor();
  await page.setViewportSize({ width: 1440, height: 900 });
});

test('a lost connection is said, the last values stay, and it comes back by itself', async () => {
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('row').nth(1).waitFor();
  await page.context().setOffline(true);
  await page.getByText(/Connection lost at/).waitFor();
  assert.equal(await page.getByRole('row').count(), 2);
  await page.context().setOffline(false);
  await page.getByText(/Connection lost at/).waitFor({ state: 'detached' });
});

test('the first load is at most 150 kB, and nothing broke the content security policy', async () => {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const fresh = await context.newPage();
  const answers: Promise<Record<string, string>>[] = [];
  fresh.on('response', (response) => {
    if (!response.url().includes('/api/')) answers.push(response.allHeaders());
  });
  await fresh.goto(`${muster.origin}/fleet`, { waitUntil: 'networkidle' });
  const sizes = (await Promise.all(answers)).map((headers) =>
    Number(headers['content-length'] ?? 0),
  );
  const bytes = sizes.reduce((sum, size) => sum + size, 0);
  console.log(`first load: ${bytes} bytes compressed`);
  assert.ok(bytes > 0 && bytes <= 150_000, `${bytes}`);
  assert.deepEqual(troubles, []);
  await context.close();
});
