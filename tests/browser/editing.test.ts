/** Browser tests for correcting work, for complete lists, and for edits that must not be lost. */
import assert from 'node:assert/strict';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '../../src/client/connect.ts';
import { nodeSocketPath } from '../../src/lib/data-directory.ts';
import { until } from '../support/until.ts';
import { startMuster, userLink, viewerLink } from './muster-home.ts';
import { nextFrame, overflowFindings, showPath } from './page-checks.ts';
import { openConsole, openPage } from './test-browser.ts';

const { muster, browser, page, pageErrors } = await openConsole('127.0.6.62');
const dialog = page.getByRole('dialog');
const panel = page.getByRole('complementary');
const button = (name: string) => page.getByRole('button', { name, exact: true });
const confirm = (name: string) => dialog.getByRole('button', { name, exact: true }).click();
const list = async (...words: string[]) =>
  JSON.parse(await muster.muster(...words, '--format', 'json'));
const rowsOf = (resource: string): Promise<readonly Record<string, unknown>[]> =>
  list(resource, 'list');
const detach = async (...words: string[]) =>
  (await muster.muster('run', '--detach', ...words)).trim();

async function assertFitsPhone(): Promise<void> {
  await page.setViewportSize({ width: 390, height: 844 });
  await nextFrame(page);
  assert.deepEqual(await overflowFindings(page, 'html'), []);
  await page.setViewportSize({ width: 1440, height: 900 });
}

test('a schedule is edited, keeps the settings that have no field, and lists its runs', async () => {
  await muster.muster(
    'run',
    '--every',
    '0 3 * * *',
    '--zone',
    'Asia/Tokyo',
    '--name',
    'tokyo',
    '--env',
    'KEPT=yes',
    '--',
    'echo',
    'old',
  );
  await showPath(page, '/schedules');
  await page.getByText(/\w{3} \d+ \w+, 03:00 Asia\/Tokyo/).waitFor();
  await button('Edit…').click();
  assert.equal(await dialog.getByLabel('Command').inputValue(), 'echo old');
  await dialog.getByLabel('Command').fill('printenv KEPT');
  await dialog.getByLabel('Frequency').selectOption('Every Sunday at 03:00');
  await assertFitsPhone();
  await confirm('Save');
  await page.getByRole('row', { name: /tokyo printenv KEPT 0 3 \* \* 0/ }).waitFor();
  await button('Run now').click();
  await page.getByRole('row', { name: /completed/ }).waitFor();
  await assertFitsPhone();
  await page.getByRole('link', { name: 'All runs' }).click();
  await page.getByRole('link', { name: 'tokyo' }).click();
  await page.getByRole('log').getByText('yes').waitFor();
});

test('a correction replaces a waiting task, and closing the form keeps the filter', async () => {
  const id = await detach(
    '--name',
    'parked',
    '--on',
    'nowhere',
    '--queue-if-unsatisfiable',
    '--',
    'echo',
    'ran',
  );
  await showPath(page, `/tasks/${id}?q=park&attempt=2`);
  await button('Edit and run…').click();
  await panel.getByLabel('Node', { exact: true }).fill('');
  await assertFitsPhone();
  await button('Submit').click();
  await page.getByRole('log').getByText('ran').waitFor();
  await page.getByRole('row', { name: /parked cancelled/ }).waitFor();
  await page.getByRole('link', { name: 'Submit task' }).click();
  await panel.getByLabel('Command').fill('true');
  await panel.getByLabel('Node', { exact: true }).fill('nowhere');
  await button('Submit').click();
  await panel.getByRole('alert').getByText('“Wait until a suitable node joins”').waitFor();
  await panel.getByLabel('Node', { exact: true }).fill('');
  await button('Close').click();
  assert.equal(new URL(page.url()).search, '?q=park');
});

test('a sweep is corrected, repaired through an element, and deleted', async () => {
  await showPath(page, '/tasks/new');
  await panel.getByLabel('Command').fill('echo HTTP Error {} >&2; exit 1');
  await panel.getByLabel('Values for {}').fill('404\n500');
  await button('Submit').click();
  await page.getByText('similar failures, for example').waitFor();
  await page.getByText(/^Took/).waitFor();
  await assertFitsPhone();
  const path = new URL(page.url()).pathname;
  await page.getByRole('region', { name: 'Failures' }).getByRole('link', { name: '#2' }).click();
  await panel.getByText('Item #2 of').waitFor();
  await button('Edit and run…').click();
  assert.equal(await panel.getByLabel('Values for {}').inputValue(), '500');
  await page.goBack();
  await button('Run again').click();
  await page.getByRole('group', { name: /4 attempts, 2 repeated$/ }).waitFor();
  await page.getByRole('link', { name: 'Edit and run…' }).click();
  assert.equal(await panel.getByLabel('Command').inputValue(), 'echo HTTP Error {} >&2; exit 1');
  await panel.getByLabel('Command').fill('echo {}');
  await button('Submit').click();
  await page.getByText('2 of 2 done').waitFor();
  await showPath(page, path);
  await button('Delete…').click();
  await confirm('Delete');
  await page.waitForURL(/\/tasks$/);
  assert.equal((await list('arrays', 'list')).length, 1);
});

test('the task list sorts, exports all pages, and shows the refusal of a bulk action', async () => {
  const source = await detach('--name', 'source', '--output', 'a', '--', 'touch', 'a');
  const parked = ['--on', 'nowhere', '--queue-if-unsatisfiable'];
  await detach(...parked, '--input', `${source}:a`, '--', 'true');
  const array = await detach(...parked, '--array', '1-60', '--', 'true');
  await showPath(page, `/tasks?q=array:${array}`);
  await page.getByText('Page 1 of 2').waitFor();
  const saving = page.waitForEvent('download');
  await button('CSV').click();
  assert.equal((await readFile(await (await saving).path(), 'utf8')).trim().split('\n').length, 61);
  await showPath(page, '/tasks?q=state:completed');
  const heading = page.getByRole('columnheader', { name: /Task/ }).getByRole('button');
  for (const first of ['echo {}', 'tokyo']) {
    await heading.click();
    await page.locator('tbody tr').first().filter({ hasText: first }).waitFor();
  }
  // The tooltip of the heading covers the first rows.
  await page.getByLabel('Select source').press('Space');
  await button('Delete…').click();
  await confirm('Delete');
  await dialog.getByText('still needs the outputs of this task').waitFor();
  await assertFitsPhone();
  await confirm('Back');
  await heading.click();
});

test('the Placement tab shortens neither its advice nor the reason of a node', async () => {
  const selector = `rack:${'long-'.repeat(42)}end`;
  const id = await detach('--on', selector, '--queue-if-unsatisfiable', '--', 'true');
  await showPath(page, `/tasks/${id}?tab=why`);
  await panel.getByText('ineligible').click();
  const { summary }: { summary: string } = await list('why', id);
  assert.ok(summary.length > 200, summary);
  assert.ok((await panel.innerText()).includes(summary.replaceAll('`', '')));
  for (const place of ['details summary', 'details ul'])
    assert.match(await panel.locator(place).innerText(), /long-end/, place);
  await assertFitsPhone();
});

test('the list deletes a job array', async () => {
  const id = await detach('--name', 'spent', '--array', '1-2', '--', 'true');
  await showPath(page, '/tasks?q=spent');
  await page.getByRole('row', { name: /spent array \w+ completed/ }).waitFor();
  await page.getByLabel('Select spent').press('Space');
  await button('Delete…').click();
  await confirm('Delete');
  await dialog.waitFor({ state: 'detached' });
  assert.ok(!(await rowsOf('arrays')).some((it) => it.id === id));
});

test('labels, regions and empty volumes have controls', async () => {
  const [{ name }] = await list('nodes', 'list');
  await showPath(page, `/nodes/${name}`);
  await page.getByRole('main').getByText('More', { exact: true }).click();
  await button('Labels…').click();
  await dialog.getByLabel('Labels').fill('rack 2');
  await confirm('Save');
  await dialog.getByText('must be NAME=VALUE').waitFor();
  await dialog.getByLabel('Labels').fill('rack=2');
  await assertFitsPhone();
  await confirm('Save');
  await page.getByText('· rack=2').waitFor();
  await showPath(page, '/hardware?q=tmep>50');
  await page.getByText('tmep is not a field').waitFor();

  await showPath(page, '/memory');
  await button('Allocate…').click();
  await dialog.getByLabel('Size').fill('8m');
  await confirm('Allocate');
  await button('Free…').waitFor();
  await assertFitsPhone();
  await button('Free…').click();
  await confirm('Free');
  await page.getByText('No regions allocated').waitFor();

  await showPath(page, '/volumes');
  await button('Create volume…').click();
  await dialog.getByLabel('Name').fill('photos');
  await until(
    'the only node is filled in',
    async () => (await dialog.getByLabel('Node').inputValue()) === name,
  );
  await confirm('Create');
  await dialog.waitFor({ state: 'detached' });
  await page.getByRole('row', { name: /^photos / }).waitFor();
  assert.equal((await list('volumes', 'list')).length, 1);
  await showPath(page, '/usage');
  await page.getByLabel('Group by').selectOption('node');
  await page.reload();
  await page.getByRole('row', { name: /^Total/ }).waitFor();
  assert.equal(await page.getByLabel('Group by').inputValue(), 'node');
  await assertFitsPhone();
});

test('a service’s draft survives another tab, and its other fields follow a change', async () => {
  const deploy = (...more: string[]) =>
    muster.muster('deploy', 'web', '--detach', ...more, '--', 'sleep', '1000');
  await deploy('--env', 'GREETING=one');
  await showPath(page, '/services/web?tab=change');
  await panel.getByLabel('Memory').fill('64m');
  assert.equal(await button('Roll back…').count(), 0);
  await panel.getByRole('link', { name: 'Logs' }).click();
  await panel.getByRole('link', { name: 'Edit', exact: true }).click();
  await deploy('--env', 'GREETING=two');
  await panel.getByText('The service has changed since').waitFor();
  assert.equal(await panel.getByLabel('Environment variables').inputValue(), 'GREETING=two');
  assert.equal(await panel.getByLabel('Memory').inputValue(), '64m');
  await assertFitsPhone();
  await button('Discard my edits').click();
  assert.equal(await panel.getByLabel('Memory').inputValue(), '');
});

test('each project has its own draft, and its .env keeps a secret', async () => {
  const compose = page.getByRole('textbox', { name: /^Compose file/ });
  const variables = page.getByLabel('Variables (.env)');
  await showPath(page, '/projects/_new');
  await page.getByLabel('Project name').fill('wiki');
  await compose.click();
  await page.keyboard.insertText(
    '{services: {app: {command: sleep 1000, environment: [TITLE], secrets: [pw]}}, secrets: {pw: {environment: PW}}}',
  );
  await variables.fill('TITLE=Old\nPW=hunter2');
  for (const name of ['Show plan', 'Deploy']) await button(name).click();
  await page.waitForURL(/projects\/wiki$/);
  await showPath(page, '/projects/_new');
  await variables.fill('OTHER=1');
  await showPath(page, '/projects/wiki?tab=edit');
  assert.equal(await variables.inputValue(), 'TITLE=Old\nPW=<hidden>');
  await variables.fill('TITLE=New\nPW=<hidden>');
  await showPath(page, '/projects/_new');
  assert.equal(await variables.inputValue(), 'OTHER=1');
  await showPath(page, '/services/wiki-app?tab=change');
  await page.getByRole('link', { name: 'edit its Compose file' }).click();
  await button('Show plan').click();
  await page.getByRole('region', { name: 'Plan' }).getByText('+ New').waitFor();
  await assertFitsPhone();
});

test('a missing secret file is named as in the Compose file, with the field that takes it', async () => {
  await showPath(page, '/projects/_new');
  await page.getByLabel('Project name').fill('db');
  await page.getByRole('textbox', { name: /^Compose file/ }).press('Control+a');
  await page.keyboard.insertText(
    '{services: {db: {command: db, secrets: [pw]}}, secrets: {pw: {file: pw.txt}}}',
  );
  await button('Show plan').click();
  const problem = page.getByRole('list', { name: 'Problems' });
  assert.match(
    await problem.innerText(),
    /the file \.\/pw\.txt does not exist\. Add it under “Other files”\.$/,
  );
});

test('replacing a secret needs a confirmation, and a key can act as its creator', async () => {
  await showPath(page, '/secrets');
  const row = page.getByRole('row', { name: /^wiki_pw / });
  const before = await row.innerText();
  await button('Set secret…').click();
  await dialog.getByLabel('Name').fill('wiki_pw');
  await dialog.getByLabel(/^Value/).fill('other');
  await dialog.getByText('is used by wiki-app').waitFor();
  assert.ok(await button('Save').isDisabled());
  await assertFitsPhone();
  await dialog.getByLabel('Replace the secret').check();
  await confirm('Save');
  await dialog.waitFor({ state: 'detached' });
  await until('the row shows the change', async () => (await row.innerText()) !== before);
  await showPath(page, '/settings/keys');
  await button('Create API key').click();
  await dialog.getByLabel('Name').fill('laptop');
  for (const scope of ['services', 'memory', 'gateway'])
    assert.equal(await dialog.getByRole('checkbox', { name: `${scope} (` }).count(), 1, scope);
  await assertFitsPhone();
  await dialog.getByLabel('Acts as').selectOption('caller');
  await confirm('Create');
  await confirm('Done');
  await page.getByRole('row', { name: /@laptop .* user:/ }).waitFor();
});

test('a share shows its users, and its removal names the service that would not start', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-share-'));
  t.after(() => rm(directory, { recursive: true }));
  await chmod(directory, 0o755);
  await showPath(page, '/shares');
  await button('Share directory…').click();
  await until('the only node is filled in', async () =>
    Boolean(await dialog.getByRole('combobox', { name: /^Node/ }).inputValue()),
  );
  await dialog.getByLabel(/^Directory/).fill('media');
  await confirm('Share');
  assert.match(await dialog.getByRole('alert').innerText(), /^[^$]*absolute path[^$]*$/);
  await dialog.getByLabel(/^Directory/).fill(directory);
  await confirm('Share');
  await dialog.waitFor({ state: 'detached' });
  await muster.muster(
    'deploy',
    'gallery',
    '--mount',
    `${directory}:/photos`,
    '--',
    'sleep',
    '1000',
  );
  await showPath(page, '/shares');
  await page
    .getByRole('row', { name: /gallery/ })
    .getByRole('button', { name: 'Stop sharing' })
    .click();
  await dialog.getByText('service gallery, which mounts').waitFor();
  await assertFitsPhone();
  await confirm('Cancel');
  await muster.muster('services', 'stop', 'gallery');
  await showPath(page, '/services/gallery?tab=log');
  await panel.getByText('The service is stopped. This is the log of its last replica.').waitFor();
  await showPath(page, '/services/wiki-app');
  await button('Remove…').click();
  await dialog.getByText('belongs to the project wiki').waitFor();
  await confirm('Cancel');
});

test('a grant gives a colleague a task, a job array, a schedule or the controls of a service', async (t) => {
  const ben = await openPage(browser, await userLink(muster, 'ben', 'submitter'), pageErrors);
  t.after(() => ben.context().close());
  const denied: string[] = [];
  ben.on('response', (it) => void (it.status() === 403 && denied.push(it.url())));
  const task = await detach('--name', 'report', '--', 'echo', 'confidential');
  const array = await detach('--name', 'batch', '--array', '1-2', '--', 'true');
  for (const [path, name, access, gained] of [
    [`/tasks/${task}`, 'report', 'read', ben.getByRole('log').getByText('confidential')],
    [`/arrays/${array}`, 'batch', 'read', ben.getByRole('link', { name: 'Download all' })],
    ['/schedules', 'tokyo', 'read', ben.getByRole('button', { name: 'Run now' })],
    ['/services/web', 'web', 'write', ben.getByRole('button', { name: 'Restart' })],
  ] as const) {
    await ben.goto(muster.origin + path);
    await ben.locator('#content').getByText(name).filter({ visible: true }).first().waitFor();
    assert.equal(await gained.count(), 0, path);
    await showPath(page, path);
    await button('Grants…').waitFor();
    await assertFitsPhone();
    await button('Grants…').click();
    assert.equal(await dialog.getByRole('heading').innerText(), `Grants on ${name}`);
    await dialog.getByRole('textbox', { name: /^Grantee/ }).fill('ben');
    if (access === 'write') await dialog.getByLabel(/^Access/).selectOption(access);
    await confirm('Grant');
    await dialog.getByRole('row', { name: /^ben / }).waitFor();
    const heading = (await dialog.getByRole('heading').boundingBox()) ?? assert.fail();
    const table = (await dialog.getByRole('table').boundingBox()) ?? assert.fail();
    assert.ok(table.y - heading.y - heading.height > 4, `the heading touches the table at ${path}`);
    await assertFitsPhone();
    await gained.waitFor();
    assert.equal(await ben.getByRole('link', { name: 'Requests', exact: true }).count(), 0);
    assert.deepEqual(denied.splice(0), [], path);
    await confirm('Revoke');
    await gained.waitFor({ state: 'detached' });
    await confirm('Close');
    await ben.goto('about:blank');
    denied.length = 0;
  }
});

test('a role changes only after a confirmation that states the effect', async () => {
  const roleOfBen = async () => (await rowsOf('users')).find((it) => it.name === 'ben')?.role;
  await showPath(page, '/settings/users');
  await page.getByLabel('Role of ben').press('ArrowDown');
  await dialog.getByText('is root on managed machines').waitFor();
  assert.equal(await roleOfBen(), 'submitter');
  await confirm('Change role');
  await until('the list has the role', async () => {
    return (await page.getByLabel('Role of ben').inputValue()) === 'admin';
  });
  await page.getByLabel('Role of ben').selectOption('viewer');
  await dialog.getByText('Demoting an admin cancels their active tasks.').waitFor();
  await confirm('Cancel');
  assert.equal(await roleOfBen(), 'admin');
});

test('a restore lists distinct dates and every reverted variable, and keeps no typed password', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-backups-'));
  t.after(() => rm(directory, { recursive: true }));
  await chmod(directory, 0o755);
  const names = Array.from({ length: 12 }, (_, at) => `DATABASE_OPTION_${at + 10}`);
  const deploy = (value: string) => {
    const variables = names.flatMap((name) => ['--env', `${name}=${value}`]);
    const options = ['--volume', 'photos:/photos', ...variables];
    return muster.muster('deploy', 'album', ...options, '--', 'sleep', '1000');
  };
  await deploy('old');
  await writeFile(join(directory, 'password'), 'a long password');
  await muster.muster('secrets', 'create', 'RESTIC_PASSWORD', join(directory, 'password'));
  const [{ name: node }] = await list('nodes', 'list');
  const to = `${node}:${directory}/repository`;
  await muster.muster('backup', 'album', '--to', to, '--password-secret', 'RESTIC_PASSWORD');
  await muster.muster('backup', 'album');
  await deploy('new');

  await showPath(page, '/backups');
  const note = page.getByRole('table', { name: 'Backups' }).getByText('on the same disk');
  assert.match(await note.innerText(), /^Only on request; /);
  await button('Restore from a repository…').click();
  await dialog.getByLabel(/^Location/).selectOption(to);
  await dialog.getByRole('combobox', { name: /^Password/ }).selectOption('Enter another…');
  await dialog.getByLabel('Password to save').fill('a long password');
  await confirm('Find backups');
  await dialog.getByLabel(/^Date/).waitFor();
  const dates = await dialog.getByLabel(/^Date/).locator('option').allInnerTexts();
  assert.equal(new Set(dates.map((it) => /^.*\d\d:\d\d:\d\d/.exec(it)?.[0])).size, 2);
  await assertFitsPhone();
  await confirm('Show the plan');
  const plan = await dialog.getByRole('region', { name: 'Plan' }).innerText();
  await assertFitsPhone();
  assert.match(plan, /as of .*\d\d:\d\d:\d\d/);
  assert.ok(plan.includes(`reverts the variables ${names.join(', ')}.`), plan);
  await confirm('Restore');
  await dialog.getByText('The restore of album succeeded').waitFor();
  await assertFitsPhone();
  const hasTyped = async () =>
    (await rowsOf('secrets')).some((it) => it.name === 'RESTIC_PASSWORD_2');
  assert.ok(await hasTyped());
  await confirm('Done');
  await until('the typed password is removed', async () => !(await hasTyped()));
});

test('the list of operations is not called empty while it loads', async () => {
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  await page.route('**/data-operations', (route) => released.then(() => route.continue()));
  await page.goto(`${muster.origin}/volumes`);
  await page.getByRole('heading', { name: 'Operations' }).waitFor();
  const claims = await page.getByText('has run recently').count();
  release();
  await page.getByRole('table', { name: 'Operations' }).waitFor();
  await page.unrouteAll({ behavior: 'wait' });
  assert.equal(claims, 0);
});

test('the controller frees a region only for a caller who may free it', async (t) => {
  const socketPath = nodeSocketPath(muster.home);
  const callerNamed = async (name: string) => {
    const { key: apiKey } = await list('keys', 'create', '--name', name, '--role', 'submitter');
    const client = await connect({ socketPath, apiKey });
    t.after(() => client.close());
    return client;
  };
  const ann = await callerNamed('ann');
  const bob = await callerNamed('bob');
  const { handle } = await ann.request('POST /memory/regions', { size_bytes: 4096 });
  await assert.rejects(bob.request('POST /memory/regions/free', { handle }));
  assert.equal((await ann.memory.stat(handle)).size, 4096);
  await ann.request('POST /memory/regions/free', { handle });
  await assert.rejects(ann.memory.stat(handle), { code: 'NOT_FOUND' });
});

test('undoing a used join code names its node, and needs consent for the data on it', async (t) => {
  const { code } = await list('nodes', 'invite');
  const pi = await startMuster('127.0.6.64', code, { MUSTER_NAME: 'pi' });
  t.after(() => pi.stop());
  await pi.started();
  await until('the node has a volume', () =>
    muster.muster('volumes', 'create', 'scans', '--on', 'pi'),
  );
  await muster.muster('mem', 'alloc', '1m', '--persist', '--on', 'pi');
  await until('the node has reported its region', async () => {
    const client = await connect({ socketPath: nodeSocketPath(muster.home) });
    const { loses } = await client
      .request('GET /nodes/:id/removal', { id: 'pi' })
      .finally(() => client.close());
    return loses.length === 2;
  });
  await showPath(page, '/settings/join');
  await page.getByRole('row', { name: / pi / }).getByRole('button', { name: 'Undo…' }).click();
  for (const loss of ['the volume scans', '1 persistent memory region'])
    await dialog.getByText(loss).waitFor();
  await dialog.getByLabel('Type pi to confirm').fill('pi');
  assert.ok(await button('Undo').isDisabled());
  await dialog.getByLabel('Accept the loss').check();
  await assertFitsPhone();
  await confirm('Undo');
  await dialog.waitFor({ state: 'detached' });
  await showPath(page, '/settings/audit');
  await page.getByRole('row', { name: /node\.remove pi .*the volume scans/ }).waitFor();
});

test('a further device gets a link that signs its browser in', async () => {
  await showPath(page, '/settings');
  await button('Add a device').click();
  await confirm('Invite');
  const link = await dialog.getByText('/signin?token=').innerText();
  await confirm('Done');
  const device = await openPage(browser, link, pageErrors);
  await device.getByRole('button', { name: 'Sign out' }).waitFor();
  await device.context().close();
});

test('the quick filters and the example of packages fit on a laptop', async () => {
  await page.setViewportSize({ width: 1280, height: 800 });
  await showPath(page, '/tasks/new');
  await page.locator('.segmented').getByText('Replicas').waitFor();
  assert.deepEqual(
    await page
      .locator('.segmented')
      .evaluateAll((all) => all.filter((it) => it.scrollWidth > it.clientWidth).length),
    0,
  );
  // Only a value, and not a placeholder, counts towards the width of an input's content.
  const packages = panel.getByLabel('Packages');
  await packages.fill((await packages.getAttribute('placeholder')) ?? assert.fail());
  assert.equal(await packages.evaluate((it) => it.scrollWidth - it.clientWidth), 0);
  await page.setViewportSize({ width: 1440, height: 900 });
});

test('a viewer is offered no tab, and sends no request, that needs an admin', async () => {
  const viewer = await openPage(browser, await viewerLink(muster), pageErrors);
  const denied: string[] = [];
  viewer.on('response', (it) => void (it.status() === 403 && denied.push(it.url())));
  for (const path of ['/nodes', '/settings']) {
    await viewer.goto(muster.origin + path);
    await viewer.getByText('vera viewer').waitFor();
  }
  await viewer.getByRole('link', { name: 'Sessions' }).waitFor();
  assert.equal(
    await viewer.getByRole('link', { name: /^(Users|API keys|Join codes|Audit log)$/ }).count(),
    0,
  );
  assert.deepEqual(denied, []);
  await viewer.context().close();
});

test('signing out clears the terminal’s history and all drafts, also in another tab', async () => {
  const other = await page.context().newPage();
  await other.goto(`${muster.origin}/tasks/new`);
  await other.getByLabel('Command').fill('TOKEN=abc123');
  await showPath(page, '/terminal');
  await page.locator('.xterm-rows').getByText('muster>').waitFor();
  await page.keyboard.type('status abc123\n');
  const stored = () => page.evaluate<string>('JSON.stringify(localStorage)');
  await until('the line is saved', async () => (await stored()).includes('abc123'));
  const reloads = [page, other].map((it) => it.waitForEvent('load'));
  await button('Sign out').click();
  await Promise.all(reloads);
  assert.doesNotMatch(await stored(), /abc123/);
  await page.goto(await muster.signinLink());
  assert.equal(await other.getByLabel('Command').inputValue(), '');
  assert.deepEqual(pageErrors, []);
});
