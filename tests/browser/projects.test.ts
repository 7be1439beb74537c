/** Browser tests that deploy, edit, back up, break and restore a Compose project, without the CLI. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lossText } from '../../src/apps/backups/model/history.ts';
import { viewerLink } from './muster-home.ts';
import { nextFrame, overflowFindings } from './page-checks.ts';
import { openConsole, openPage } from './test-browser.ts';

const { muster, browser, page, pageErrors } = await openConsole('127.63.0.1');

const shop = `services:
  web:
    command: sh -c 'echo "$$GREETING $$LEVEL $$(cat /motd)"; exec python3 -m http.server 8000'
    environment: [GREETING]
    env_file: web.env
    ports: ["23080:8000"]
    volumes: ["./motd:/motd:ro"]
    depends_on: [db]
  db:
    command: sh -c 'echo the database is up | tee /data/file; echo orders $$(cat /data/orders); exec sleep 1000'
    volumes: ["data:/data"]
volumes:
  data:
`;

const button = (name: string) => page.getByRole('button', { name, exact: true });

async function selectFromMenu(name: string): Promise<void> {
  await page.getByRole('main').getByText('More', { exact: true }).click();
  await button(name).click();
}

const dialog = page.getByRole('dialog');
const log = page.getByRole('log');
const tab = (name: string) =>
  page
    .getByRole('navigation', { name: 'Project details' })
    .getByRole('link', { name, exact: true });
const compose = page.getByRole('textbox', { name: /^Compose file/ });
const composeText = async () => (await compose.locator('.cm-line').allTextContents()).join('\n');
const plan = page.getByRole('region', { name: 'Plan' });
const members = page.getByRole('table', { name: 'Services of the project' });
const textFile = (name: string, text: string) => ({
  name,
  mimeType: 'text/plain',
  buffer: Buffer.from(text),
});

async function setCompose(text: string): Promise<void> {
  await compose.press('Control+a');
  await page.keyboard.insertText(text);
}

const linkOf = (service: string, name: string) =>
  members
    .getByRole('row', { name: new RegExp(`^${service} running 1/1`) })
    .getByRole('link', { name });

/** Replaces the orders of the database in its shell. */
async function writeOrders(text: string): Promise<void> {
  await linkOf('db', 'Shell').click();
  const shell = page.getByRole('region', { name: 'Shell' });
  await shell.locator('.xterm-rows').getByText(/[$#]/).first().waitFor();
  await page.keyboard.type(`echo ${text} >/data/orders; sed s/^/wrote-/ /data/orders\n`);
  await shell.locator('.xterm-rows').getByText(`wrote-${text}`).waitFor();
}

/** Confirms the plan in the dialog, and waits until the services run again. */
async function restore(): Promise<void> {
  await dialog.getByRole('button', { name: 'Restore', exact: true }).click();
  await dialog.getByText(/The (undo of the )?restore of shop succeeded/).waitFor();
  await dialog
    .getByRole('listitem')
    .filter({ hasText: /shop-web\s+running/ })
    .waitFor();
}

/** Fails if the page or its dialog scrolls sideways on a phone. */
async function assertFitsPhone(): Promise<void> {
  await page.setViewportSize({ width: 390, height: 844 });
  await nextFrame(page);
  assert.deepEqual(await overflowFindings(page, 'html'), []);
  await page.setViewportSize({ width: 1440, height: 900 });
}

test('a problem in a pasted file leads to its line', async () => {
  await page.goto(`${muster.origin}/projects`);
  await page.getByRole('link', { name: 'Deploy your first project' }).click();
  await page.getByRole('textbox', { name: /^Project name/ }).fill('shop');
  await setCompose('services:\n  web:\n    image: web\n    restrat: always\n');
  await button('Show plan').click();
  await plan.getByText('unknown key; did you mean restart?').waitFor();
  await button('compose.yaml, line 4').click();
  await page.keyboard.type('    uts: host');
  assert.equal(await composeText(), 'services:\n  web:\n    image: web\n    uts: host\n');
  await plan.getByText('out of date').waitFor();
  await button('Update plan').click();
  await plan.getByText('not supported: set hostname instead').waitFor();
  assert.equal(await button('Deploy').count(), 0);
});

test('the plan lists each access that needs approval', async () => {
  await setCompose('services: {web: {image: web, volumes: ["/srv/shop:/shop"], privileged: true}}');
  await button('Update plan').click();
  const missing = plan.getByRole('list', { name: 'Missing permissions' });
  await missing.getByText('Allow each item above').waitFor();
  await assertFitsPhone();
  await page.getByLabel('Allow privileged').check();
  await button('Update plan').click();
  await missing.getByText('privileged').waitFor({ state: 'detached' });
  await missing.getByText('write:/srv/shop').waitFor();
  assert.equal(await button('Deploy').count(), 0);
  await page.getByLabel('Allow privileged').uncheck();
});

test('deploys a pasted file with variables, other files and sign-in', async () => {
  await setCompose(shop);
  await page.getByRole('textbox', { name: /^Variables/ }).fill('GREETING=hello');
  await page
    .getByLabel('Other files')
    .setInputFiles([textFile('web.env', 'LEVEL=debug'), textFile('motd', 'welcome')]);
  await button('Remove motd').waitFor();
  await button('Update plan').click();
  await plan.getByRole('row', { name: /web create .*23080:8000/ }).waitFor();
  await button('Deploy').waitFor();
  // A change after the plan needs a new plan.
  await page.getByText('Sign-in and domains').click();
  await page.getByLabel(/^Access/).selectOption('Any user');
  await button('Update plan').click();
  await plan.getByText('host port 23080 is not published').waitFor();
  await plan.getByText(/shop-web.local.*sign-in admits any signed-in user/).waitFor();
  await assertFitsPhone();
  await button('Deploy').click();
  await members.getByRole('row', { name: /web running 1\/1 – shop-web.* \(sign-in\)/ }).waitFor();
  assert.deepEqual(pageErrors, []);
});

test('the page shows the usage and the merged log of the services, and the log of one', async () => {
  await log.getByText('db | the database is up').waitFor();
  await log.getByText('web | hello debug welcome').waitFor();
  await members.getByRole('row', { name: /^web .*\d % [\d.]+ .iB/ }).waitFor();
  await assertFitsPhone();
  await linkOf('web', 'Logs').click();
  await log.getByText('the database is up').waitFor({ state: 'detached' });
  await log.getByText('hello debug welcome').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('edits a deployed project, and shows the diff and then the history', async () => {
  await tab('Compose file').click();
  await compose.waitFor();
  assert.equal(await composeText(), shop);
  const variables = page.getByRole('textbox', { name: 'web.env' });
  assert.equal(await variables.inputValue(), 'LEVEL=debug');
  await variables.fill('LEVEL=info');
  await page.getByText('Sign-in and domains').click();
  await page.getByLabel(/^Access/).selectOption('No sign-in');
  await button('Show plan').click();
  await plan.getByRole('row', { name: /db keep/ }).waitFor();
  await plan.getByText('+ info').waitFor();
  assert.equal(await plan.getByText('/motd').filter({ hasText: 'files.' }).count(), 0);
  assert.ok(await button('Deploy').isDisabled());
  await assertFitsPhone();
  await page.getByLabel('Drop the sign-in of shop-web').check();
  await button('Deploy').click();
  await log.getByText('web | hello info welcome').waitFor();
  await tab('History').click();
  await page.getByRole('list', { name: 'History' }).getByText('− debug').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('a draft survives a deployment in another tab, and does not revert it unnoticed', async () => {
  await tab('Compose file').click();
  const variables = page.getByRole('textbox', { name: 'web.env' });
  await variables.fill('LEVEL=draft');
  const other = await page.context().newPage();
  await other.goto(page.url());
  await other.getByRole('textbox', { name: 'web.env' }).fill('LEVEL=info\n# A comment');
  for (const name of ['Show plan', 'Deploy']) await other.getByRole('button', { name }).click();
  await other.getByRole('log').waitFor();
  await other.close();
  await tab('History').click();
  await tab('Compose file').click();
  assert.equal(await variables.inputValue(), 'LEVEL=draft');
  await button('Show plan').click();
  await page.getByLabel('Drop the changes that were deployed during this edit').waitFor();
  assert.ok(await button('Deploy').isDisabled());
  await button('Discard changes').click();
});

test('a viewer sees why the log is missing, and gets neither actions nor an editor', async () => {
  const viewer = await openPage(browser, await viewerLink(muster), pageErrors);
  await viewer.goto(`${muster.origin}/projects/shop`);
  await viewer.getByText('The log cannot be read').waitFor();
  await viewer.getByRole('link', { name: 'Not backed up' }).click();
  await viewer.getByRole('row', { name: 'shop_data' }).waitFor();
  assert.deepEqual(await viewer.locator('main').getByRole('button').allTextContents(), []);
  await viewer.goto(`${muster.origin}/projects/shop?tab=edit`);
  await viewer.getByText('The log cannot be read').waitFor();
  assert.equal(await viewer.locator('main form').count(), 0);
  await viewer.context().close();
});

test('creates, runs and removes a schedule that uses the volumes of a service', async () => {
  const previous = page.url();
  const create = async (runWith: string) => {
    await button('Create schedule…').click();
    await dialog.getByLabel('Name').fill('check');
    await dialog.getByLabel('Run with').selectOption({ label: runWith });
    await dialog.getByLabel('Command').fill('grep database /data/file');
    await button('Create').click();
  };
  await page.goto(`${muster.origin}/schedules`);
  await create('Service db of the project shop');
  await button('Run now').click();
  await page
    .getByRole('row', { name: /check with shop-db/ })
    .getByText('completed')
    .waitFor();
  await create('No service: an ordinary task');
  await dialog.getByText('a schedule with this name exists').waitFor();
  await button('Cancel').click();
  await button('Remove…').click();
  await button('Remove').click();
  await page.getByText('No schedules yet').waitFor();
  await page.goto(previous);
});

test('runs a one-off command with the volumes of a service', async () => {
  await selectFromMenu('Run a command…');
  await page
    .getByRole('dialog')
    .getByLabel(/^Service/)
    .selectOption('db');
  await page.getByRole('textbox', { name: /^Command/ }).fill("sed 's/is up/was read/' /data/file");
  await button('Run').click();
  await page.getByText('the database was read').waitFor();
});

test('a failed first backup leaves nothing, and a further destination reuses the settings', async () => {
  await page.getByRole('link', { name: 'Projects' }).click();
  await page
    .getByRole('row', { name: /shop running .*db, web/ })
    .getByRole('link')
    .first()
    .click();
  await writeOrders('intact');
  await page.getByRole('link', { name: 'Not backed up' }).click();
  await page.getByRole('row', { name: /shop_data .*\d (Ki)?B none/ }).waitFor();
  await button('Set up a backup…').click();
  await dialog.getByLabel(/^Frequency/).selectOption('Every Sunday at 03:00');
  await dialog.getByLabel(/^Password/).fill('password');
  await dialog.getByLabel(/^Repeat the password/).fill('password');
  await assertFitsPhone();
  await dialog.getByText('Advanced options').click();
  await dialog.getByLabel(/^Exclude/).fill('*.tmp');
  const destination = dialog.getByLabel(/^Destination/);
  const node = await destination.inputValue();
  await destination.selectOption('A disk or directory…');
  await dialog.getByLabel(/^Directory/).fill('/etc/passwd/backups');
  await button('Back up').click();
  await dialog.getByText('the backup settings were not saved').waitFor();
  await button('Back').click();
  await destination.selectOption(node);
  await button('Back up').click();
  await dialog.getByText('The backup of shop succeeded').waitFor();
  await button('Done').click();
  await page.getByRole('link', { name: /^Backed up/ }).waitFor();
  await button('Add a destination…').click();
  await dialog.getByLabel(/^Destination/).selectOption('An S3 bucket…');
  await dialog.getByLabel('Secret access key').waitFor();
  assert.equal(await dialog.getByLabel(/^Password/).inputValue(), 'RESTIC_PASSWORD');
  assert.equal(await dialog.getByLabel(/^Exclude/).inputValue(), '*.tmp');
  await assertFitsPhone();
  await button('Cancel').click();
});

test('restores broken data from an earlier date, and undoes the restore', async () => {
  await writeOrders('broken');
  await tab('Backups').click();
  await button('Back up now').click();
  await button('Done').click();
  await button('Restore…').click();
  await dialog.getByLabel(/^Date/).selectOption({ index: 1 });
  await assertFitsPhone();
  await button('Show the plan').click();
  await plan.getByText('shop_data replace').waitFor();
  await assertFitsPhone();
  await restore();
  await dialog.getByRole('button', { name: 'Undo…' }).waitFor();
  await assertFitsPhone();
  await button('Done').click();
  await tab('Logs').click();
  await log.getByText('orders intact').waitFor();

  await tab('Backups').click();
  await button('Undo…').waitFor();
  await assertFitsPhone();
  await button('Undo…').click();
  await button('Show the plan').click();
  await restore();
  await button('Done').click();
  const aside = page.getByRole('row', { name: /^shop_data-aside/ });
  await tab('Logs').click();
  await log.getByText('orders broken').waitFor();
  await tab('Backups').click();
  const name = await aside.getByRole('cell').first().innerText();
  await aside.getByRole('button', { name: 'Remove…' }).click();
  await dialog.getByLabel('to confirm').fill(name);
  await button('Remove').click();
  await aside.waitFor({ state: 'detached' });
  assert.deepEqual(pageErrors, []);
});

test('changes a backup, shows an error at its field, confirms a loss, and cancels', async () => {
  await button('Change…').click();
  await dialog.getByText('Advanced options').click();
  for (const rule of ['Daily', 'Weekly', 'Monthly']) await dialog.getByLabel(rule).fill('0');
  await dialog.getByLabel('Newest').fill('1');
  await dialog.getByLabel('Pre-backup command').fill('sleep 600');
  await dialog.getByLabel('Service for the command').fill('absent');
  await button('Save and back up').click();
  await dialog
    .getByLabel(/^Service for the command.*needs one service that uses the data/)
    .waitFor();
  await assertFitsPhone();
  await dialog.getByLabel('Service for the command').fill('db');
  await button('Save and back up').click();
  await dialog.getByText('would delete 2 of the 2 snapshots').waitFor();
  await dialog.getByLabel('Accept the loss').check();
  await button('Save and back up').click();
  await dialog.getByRole('progressbar').waitFor();
  await assertFitsPhone();
  await dialog.getByRole('button', { name: 'Cancel the backup' }).click();
  await dialog.getByText('The backup of shop was cancelled').waitFor();
  await button('Close').click();
  await page.getByRole('row', { name: /Every Sunday at 03:00.* ok/ }).waitFor();
  assert.deepEqual(pageErrors, []);
});

test('a listed repository selects its own secrets, and large data gets a choice', async () => {
  const [saved] = JSON.parse(await muster.muster('backup', '--format', 'json'));
  const options = { password_secret: 'FAR', login_secret: 'FAR_LOGIN' };
  const far = { ...saved, name: 'wiki', to: 'rest:https://far/all', options };
  const failed = {
    id: 'x',
    kind: 'backup',
    name: 'shop',
    state: 'failed',
    error: 'too large',
    oversized: { to: saved.to, data: ['shop_data'] },
    warnings: [],
  };
  const respond = (url: string, data: object, times = 100) =>
    page.route(url, (route) => route.fulfill({ json: { status: 'success', data } }), { times });
  await respond('**/application-backups', [far, saved]);
  await button('Add a destination…').click();
  await dialog.getByLabel(/^Destination/).selectOption(far.to);
  assert.equal(await dialog.getByLabel(/^Password/).inputValue(), 'FAR');
  assert.equal(await dialog.getByLabel(/^Login/).inputValue(), 'FAR_LOGIN');
  await button('Cancel').click();

  await respond('**/applications/shop/backup', failed, 1);
  await respond('**/data-operations/x', failed);
  await button('Back up now').click();
  const repeated = page.waitForRequest((it) => it.postData()?.includes('live') ?? false);
  await button('Copy live').click();
  assert.deepEqual((await repeated).postDataJSON(), { to: saved.to, live: ['shop_data'] });
  await dialog.getByRole('button', { name: 'Cancel the backup' }).click();
  await dialog.getByText('The backup of shop was cancelled').waitFor();
  await button('Close').click();
  await page.unrouteAll();
});

test('a loss can be accepted, and the question of a restore has no default', async () => {
  const [saved] = JSON.parse(await muster.muster('backup', '--format', 'json'));
  const sizes = [{ source: 'shop_data', bytes: 1 << 30, excluded: [], shrunkBytes: 0 }];
  const error = lossText({ sizes }, 'shop', saved.to, []);
  const data = [{ ...saved, state: 'degraded', error, has_loss: true }];
  await page.route('**/application-backups', (route) =>
    route.fulfill({ json: { status: 'success', data } }),
  );
  await page.reload();
  await page
    .getByRole('row', { name: /on the same disk as its data.*degraded.*has shrunk/ })
    .waitFor();
  await button('Accept the loss…').waitFor();
  await assertFitsPhone();

  const choices = [false, true].map((isOn) => ({
    description: `skip: ${isOn}`,
    fields: { skip_live: isOn },
  }));
  const json = { status: 'error', error_code: 'CONFLICT', message: 'choose one', choices };
  await page.route('**/restore/plan', (route) => route.fulfill({ status: 409, json }), {
    times: 1,
  });
  await button('Restore…').click();
  await dialog.getByLabel(/^Date/).waitFor();
  await button('Show the plan').click();
  await dialog.getByText('Choose one.').waitFor();
  assert.ok(await button('Show the plan').isDisabled());
  await dialog.getByLabel(/^Choice/).selectOption('Skip: true');
  const repeated = page.waitForRequest('**/restore/plan');
  await button('Show the plan').click();
  assert.partialDeepStrictEqual((await repeated).postDataJSON(), { skip_live: true });
  await plan.getByText('shop_data replace').waitFor();
  await page.unrouteAll();
  await page.reload();
  assert.deepEqual(pageErrors, []);
});

test('stops, starts, restarts and removes a project with its volumes', async () => {
  await members.getByRole('link', { name: 'db', exact: true }).click();
  await page.getByRole('definition').getByRole('link', { name: 'shop' }).click();
  await members.waitFor();
  await selectFromMenu('Stop');
  await members.getByRole('row', { name: /db stopped 0/ }).waitFor();
  await button('Start').click();
  await members.getByRole('row', { name: /db running 1/ }).waitFor();
  const restarted = page.waitForResponse(/projects\/shop\/restart$/);
  await button('Restart').click();
  assert.equal((await restarted).status(), 200);
  await selectFromMenu('Remove…');
  await page.getByLabel('Also delete its volumes and their data: shop_data').check();
  await page.getByLabel(/Type shop/).fill('shop');
  await button('Remove').click();
  await page.waitForURL('**/projects');
  await page.getByText('No projects yet').waitFor();
  await page.getByRole('link', { name: 'Volumes' }).click();
  await page.getByText('No volumes yet').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('restores the removed project from its repository, after an approval', async () => {
  await page.getByRole('link', { name: 'Backups' }).click();
  await button('Restore from a repository…').click();
  await button('Find backups').click();
  await dialog.getByLabel(/^Date/).selectOption({ index: 1 });
  const approvals = [{ name: 'write:/srv/shop', description: 'a path of the node' }];
  const json = { status: 'error', error_code: 'PERMISSION_DENIED', message: 'refused', approvals };
  await page.route('**/restore/plan', (route) => route.fulfill({ json }), { times: 1 });
  await button('Show the plan').click();
  await dialog.getByLabel('Allow write:/srv/shop').check();
  const planned = page.waitForRequest('**/restore/plan');
  await button('Show the plan').click();
  assert.deepEqual((await planned).postDataJSON().allow, ['write:/srv/shop']);
  await restore();
  await button('Done').click();
  await page.getByRole('link', { name: 'Projects' }).click();
  await page.getByRole('link', { name: 'shop', exact: true }).click();
  await log.getByText('orders intact').waitFor();
  assert.deepEqual(pageErrors, []);
});
