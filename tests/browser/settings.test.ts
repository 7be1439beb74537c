/** Browser tests for the Settings, Members and trust pages, saved views and file downloads. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { startMuster, viewerLink } from './muster-home.ts';
import { launchBrowser, openConsole, openPage } from './test-browser.ts';

const execute = promisify(execFile);
const evilAgent = `<img src=x onerror="document.title='hacked'">\u00e9${'A'.repeat(5000)}`;

const { muster, browser, page, pageErrors } = await openConsole('127.0.6.4');

const row = (name: string) => page.getByRole('row').filter({ hasText: name });
const tab = (name: string) =>
  page.getByRole('navigation', { name: 'Settings' }).getByRole('link', { name });
const button = (name: string | RegExp) => page.getByRole('dialog').getByRole('button', { name });

test('creates, edits, disables, enables and removes a user', async () => {
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
  await page.keyboard.press('g');
  await page.keyboard.press('s');
  await tab('Users').click();
  await page.waitForURL(/\/settings\/users$/);
  await page.getByRole('button', { name: 'Add user' }).click();
  await page.getByLabel('Name').fill('carol');
  await page.getByLabel('Password').fill('a long password');
  await button('Add').click();
  await row('carol').getByText('enabled').waitFor();
  await page.getByLabel('Role of carol').selectOption('viewer');
  await button('Change role').click();
  await row('carol').getByRole('button', { name: '× 1' }).click();
  await page.getByRole('textbox', { name: /^Fair-share weight/ }).fill('2');
  await page.getByRole('textbox', { name: /^Max\. running tasks/ }).fill('20');
  await button('Save').click();
  await row('carol').getByText('× 2, max 20 running').waitFor();
  await row('carol').getByRole('button', { name: 'Disable' }).click();
  await button('Disable').click();
  await row('carol').getByText('disabled').waitFor();
  const users: Record<string, unknown>[] = JSON.parse(
    await muster.muster('users', 'list', '--format', 'json'),
  );
  const listed = users.find(({ name }) => name === 'carol');
  assert.partialDeepStrictEqual(listed, { role: 'viewer', disabled: true });
  await row('carol').getByRole('button', { name: 'Enable' }).click();
  await button('Enable').click();
  await row('carol').getByText('enabled').waitFor();
  await row('carol').getByRole('button', { name: 'Remove…' }).click();
  assert.equal(await button('Remove user').isDisabled(), true);
  await page.getByRole('textbox', { name: 'to confirm' }).fill('carol');
  await button('Remove user').click();
  await row('carol').waitFor({ state: 'detached' });
});

test('a validation error appears next to its field, focuses it and keeps the input', async () => {
  await page.getByRole('button', { name: 'Add user' }).click();
  await page.getByLabel('Name').fill('Carol!');
  await page.getByLabel('Password').fill('short');
  await page.keyboard.press('Enter');
  const fieldError = (of: string) =>
    page.getByRole('dialog').locator('label', { hasText: of }).getByRole('alert');
  await fieldError('Password').waitFor();
  await page.locator('input:focus').fill('a long password');
  await fieldError('Password').waitFor({ state: 'detached' });
  await button('Add').click();
  await fieldError('Name').waitFor();
  assert.equal(await page.locator('input:focus').inputValue(), 'Carol!');
  await button('Cancel').click();
  await page.locator('button:focus', { hasText: 'Add user' }).waitFor();
});

test('an API key is shown once, is limited to its scopes and can be revoked', async () => {
  await tab('API keys').click();
  await page.getByRole('button', { name: 'Create API key' }).click();
  await page.getByLabel('Name').fill('ci');
  await page.getByRole('checkbox', { name: /^tasks/ }).check();
  await button('Create').click();
  const key = (await page.getByRole('dialog').locator('code').textContent()) ?? '';
  assert.match(key, /^mk1_/);
  await button('Done').click();
  await row('ci').getByText('tasks').waitFor();
  assert.ok(!(await page.content()).includes(key));
  const status = (path: string) =>
    page.evaluate<number>(
      `fetch('${path}', { credentials: 'omit', headers: { authorization: 'Bearer ${key}' } }).then(({ status }) => status)`,
    );
  assert.equal(await status('/api/v1/tasks'), 200);
  assert.equal(await status('/api/v1/nodes'), 403);
  await row('ci').getByRole('button', { name: 'Rate limit…' }).click();
  await page.getByLabel('Max. requests per minute').fill('1');
  await button('Save').click();
  await row('ci').getByRole('cell', { name: '1', exact: true }).waitFor();
  assert.deepEqual([await status('/api/v1/tasks'), await status('/api/v1/tasks')], [200, 429]);
  await row('ci').getByRole('button', { name: 'Revoke…' }).click();
  await button('Revoke').click();
  await row('ci').waitFor({ state: 'detached' });
  assert.equal(await status('/api/v1/tasks'), 401);
});

test('signs out another session and renders its user agent as text', async () => {
  const other = await openPage(browser, await muster.signinLink(), pageErrors, {
    userAgent: evilAgent,
  });
  await other.getByRole('heading', { name: 'Overview' }).waitFor();
  await tab('Sessions').click();
  await row('this browser').waitFor();
  await row('<img src=x').getByRole('button', { name: 'Sign out…' }).click();
  assert.equal(await page.locator('img').count(), 0);
  assert.equal(await page.title(), 'Settings · Muster');
  await button('Sign out').click();
  await row('<img src=x').waitFor({ state: 'detached' });
  await other.getByText('You are not signed in').waitFor();
  await other.context().close();
});

test('creates a join code with a QR code, lists it without its secret and revokes it', async () => {
  await tab('Join codes').click();
  await page.getByRole('button', { name: 'Create join code' }).click();
  await page.getByLabel('Valid for').selectOption('1 hour');
  await button('Create').click();
  await page.getByRole('img', { name: /QR code/ }).waitFor();
  const commands = await page.getByRole('dialog').locator('code').allTextContents();
  const command = commands.at(-1) ?? '';
  assert.match(command, /^muster join muster1-/);
  assert.match(commands[0] ?? '', /^MUSTER_JOIN=\w+ sh -c .*--pinnedpubkey/);
  await button('Done').click();
  await page.getByRole('cell', { name: /in 59m/ }).waitFor();
  assert.ok(!(await page.content()).includes(command));
  // The code that `muster up` printed is also still active.
  const open = page.getByRole('button', { name: 'Revoke…' });
  for (let left = await open.count(); left > 0; left -= 1) {
    await open.first().click();
    await button('Revoke').click();
    await page.getByRole('row').nth(left).waitFor({ state: 'detached' });
  }
  await page.getByText('No invitations').waitFor();
});

test('a colleague accepts an invitation with only a browser, and signs in again later', async () => {
  await tab('Users').click();
  await page.getByRole('button', { name: 'Invite user' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('ben');
  await page.getByRole('dialog').getByLabel('Role').selectOption('viewer');
  await button('Invite').click();
  const link = await page.getByText('/invitation?token=').innerText();
  await button('Done').click();
  const ben = await openPage(browser, link, pageErrors);
  await ben.getByLabel('New password').fill('a long password');
  await ben.getByLabel('Confirm password').fill('a long password');
  await ben.getByRole('button', { name: 'Accept invitation' }).click();
  await ben.getByRole('button', { name: 'Sign out' }).click();
  await ben.getByText('You are not signed in').waitFor();
  await ben.goto(link);
  await ben.getByRole('link', { name: 'sign in' }).click();
  await ben.getByLabel('Name').fill('ben');
  await ben.getByLabel('Password').fill('a long password');
  await ben.getByRole('button', { name: 'Sign in' }).click();
  await ben.getByText('ben viewer').waitFor();
  await row('used from').getByRole('button', { name: 'Undo…' }).click();
  await button('Undo').click();
  await ben.getByText('You are not signed in').waitFor();
  await ben.context().close();
});

test('a user signs in with a password and must enter it to change it', async () => {
  await tab('Users').click();
  await page.getByRole('button', { name: 'Add user' }).click();
  await page.getByLabel('Name').fill('dave');
  await page.getByLabel('Password').fill('a long password');
  await button('Add').click();
  await row('dave').waitFor();
  const other = await openPage(browser, `${muster.origin}/signin?next=/settings`, pageErrors);
  const signIn = async (password: string) => {
    await other.getByLabel('Name').fill('dave');
    await other.getByLabel('Password').fill(password);
    await other.getByRole('button', { name: 'Sign in' }).click();
  };
  await signIn('a long password');
  await other.getByRole('button', { name: 'Change password…' }).click();
  await other.getByLabel('Current password').fill('not this one');
  await other.getByLabel('New password').fill('another long one');
  await other.getByRole('button', { name: 'Save' }).click();
  await other.getByText('the current password is incorrect').waitFor();
  await other.getByLabel('Current password').fill('a long password');
  await other.getByRole('button', { name: 'Save' }).click();
  await other.getByRole('dialog').waitFor({ state: 'detached' });
  await other.goto(`${muster.origin}/signin?next=/settings`);
  await signIn('another long one');
  await other.getByRole('button', { name: 'Change password…' }).waitFor();
  await other.context().close();
});

test('a viewer cannot manage users but sees their own session', async () => {
  const viewer = await openPage(browser, await viewerLink(muster), pageErrors);
  await viewer.goto(`${muster.origin}/settings/users`);
  await viewer.getByText('Permission denied').waitFor();
  await viewer.getByRole('link', { name: 'Sessions' }).click();
  assert.equal(await viewer.getByRole('link', { name: 'API keys' }).count(), 0);
  await viewer.getByText('this browser').waitFor();
  assert.equal(await viewer.getByRole('row').count(), 2);
  await viewer.context().close();
});

test('saves, opens and deletes a view', async () => {
  await page.goto(`${muster.origin}/nodes?q=state%3Aonline&sort=-cpus`);
  await page.getByText('Views').click();
  await page.getByLabel('View name').fill('<b>big</b>');
  await page.getByRole('button', { name: 'Save', exact: true }).click();
  await page.goto(`${muster.origin}/nodes?sort=name`);
  await page.getByText('Views').click();
  await page.getByRole('link', { name: '<b>big</b>' }).click();
  await page.waitForURL(/q=state%3Aonline&sort=-cpus&columns=name/);
  assert.equal(await page.getByLabel(/^Filter/).inputValue(), 'state:online');
  await page.getByText('Views').click();
  await page.getByRole('button', { name: /^Delete view/ }).click();
  await page.getByText('Save the current filter').waitFor();
  await page.getByRole('heading', { name: 'Nodes' }).click();
  assert.equal(await page.getByLabel('View name').isVisible(), false);
});

test('downloads task files with special characters in their names', async () => {
  const name = '<b>a b#1?.txt';
  const outputFlags = ['--output', '*.txt'];
  const make = `echo made > '${name}'`;
  const id = (
    await muster.muster('run', '--detach', ...outputFlags, '--', 'sh', '-c', make)
  ).trim();
  await page.goto(`${muster.origin}/tasks/${id}`);
  await page.getByRole('link', { name: 'Files' }).click();
  // While the task runs, the tab links to its working directory, which is deleted when it ends.
  await page.getByText('from the last attempt').waitFor();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('link', { name: `Download ${name}` }).click(),
  ]);
  assert.equal(await readFile(await download.path(), 'utf8'), 'made\n');
  await page.getByRole('link', { name: 'Details' }).click();
  await page.getByText('CPU time').waitFor();
});

test('the node list shows a 15-minute CPU sparkline', async () => {
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('img', { name: /^CPU, last 15 minutes: now \d+ %/ }).waitFor();
});

test('the Members page lists gossip members with their tags', async () => {
  await page.keyboard.press('g');
  await page.keyboard.press('m');
  await page.getByText('1 gossip member').waitFor();
  await row('alive').getByText('roles=controller').waitFor();
  await page.getByText(/Beacons: listening on/).waitFor();
  assert.equal(await page.title(), 'Members · Muster');
});

test('the trust page works without sign-in and detects an untrusted CA', async () => {
  const anonymous = await openPage(browser, `${muster.origin}/trust`, pageErrors);
  const { fingerprint } = JSON.parse(await muster.muster('ca', 'show', '--format', 'json'));
  const shown = anonymous.getByText(/^([0-9A-F]{2}:){31}[0-9A-F]{2}$/);
  assert.equal((await shown.textContent())?.replaceAll(':', '').toLowerCase(), fingerprint);
  await anonymous.getByText('does not trust the cluster CA yet').waitFor();
  await anonymous.getByRole('img', { name: /QR code/ }).waitFor();
  const [download] = await Promise.all([
    anonymous.waitForEvent('download'),
    anonymous.getByRole('link', { name: 'Download certificate' }).click(),
  ]);
  assert.equal(download.suggestedFilename(), 'muster-ca.crt');
  await anonymous.context().close();
});

test('a browser that trusts the CA shows no warning and can install the console as an app', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-trusting-'));
  t.after(() => rm(home, { recursive: true, force: true }));
  const directory = join(home, '.pki', 'nssdb');
  await mkdir(directory, { recursive: true });
  const { pem } = JSON.parse(await muster.muster('ca', 'show', '--format', 'json'));
  await writeFile(join(home, 'ca.pem'), pem);
  const database = ['-d', `sql:${directory}`];
  await execute('certutil', [...database, '-N', '--empty-password']);
  const add = ['-A', '-t', 'C,,', '-n', 'muster-ca', '-i', join(home, 'ca.pem')];
  await execute('certutil', [...database, ...add]);
  const trusting = await launchBrowser({ HOME: home }, 'whole');
  t.after(() => trusting.close());
  const opened = await openPage(trusting, `${muster.origin}/trust`, pageErrors, {
    ignoreHTTPSErrors: false,
  });
  await opened.getByText('This browser trusts the cluster').waitFor();
  await checkInstallable(opened);

  await muster.muster('ca', 'regen', '--yes');
  const later = await openPage(trusting, `${muster.origin}/trust`, pageErrors, {
    ignoreHTTPSErrors: false,
  });
  await later.getByText('This browser trusts the cluster').waitFor();
  await page.goto(`${muster.origin}/settings/certificate`);
  await page.getByText('The certificate authority (CA) was rotated').waitFor();
  await page.getByText('1 of 1 nodes use the current CA').waitFor();
});

async function checkInstallable(opened: Page): Promise<void> {
  const cdp = await opened.context().newCDPSession(opened);
  const { url, data, errors } = await cdp.send('Page.getAppManifest');
  assert.match(url, /\/console\/manifest-\w+\.webmanifest$/);
  assert.deepEqual(errors, []);
  for (const { src } of JSON.parse(data ?? '').icons) {
    const icon = await page.request.get(new URL(src, muster.origin).href);
    assert.match(icon.headers()['content-type'] ?? '', /^image\//);
  }
  const { installabilityErrors } = await cdp.send('Page.getInstallabilityErrors');
  // Test pages always run in an incognito context.
  const others = installabilityErrors.filter(({ errorId }) => errorId !== 'in-incognito');
  assert.deepEqual(others, []);
}

test('settings pages fit a phone screen, with no content security policy violations', async () => {
  await page.setViewportSize({ width: 360, height: 740 });
  for (const section of ['account', 'users', 'keys', 'sessions', 'join', 'certificate']) {
    await page.goto(`${muster.origin}/settings/${section}`);
    await page.locator('section').first().waitFor();
    const width = await page.evaluate<number>('document.documentElement.scrollWidth');
    assert.ok(width <= 360, `${section} is ${width} wide`);
  }
  assert.deepEqual(pageErrors, []);
});

test('Add node reports the machine that has joined, and offers a new code for the next', async (t) => {
  await page.goto(`${muster.origin}/overview`);
  await page.getByRole('button', { name: 'Add node' }).click();
  const command = page.getByRole('dialog').getByText(/^muster join /);
  const used = await command.innerText();
  const second = await startMuster('127.0.6.44', used.split(' ')[2]);
  t.after(() => second.stop());
  await second.started();
  await page
    .getByRole('dialog')
    .getByText(/has joined the cluster.*online/)
    .waitFor();
  assert.equal(await command.count(), 0);
  await button('Add another node').click();
  assert.notEqual(await command.innerText(), used);
});
