/** Browser tests for services, secrets, volumes, shares, backups and certificates. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { testCertificates } from '../../src/apps/gateway/testing/gateways.ts';
import { until } from '../support/until.ts';
import { viewerLink } from './muster-home.ts';
import { openConsole, openPage } from './test-browser.ts';

const { muster, browser, page, pageErrors } = await openConsole('127.0.6.9');

test('deploys, scales and removes a service', async () => {
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('link', { name: 'Deploy your first service' }).click();
  await page.getByRole('textbox', { name: /^Name/ }).fill('web');
  await page.getByRole('textbox', { name: /^Command/ }).fill('python3 -m http.server $PORT');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.getByText('1 of 1 ready').waitFor();
  await page.getByRole('button', { name: 'Scale up' }).click();
  await page.getByText('2 of 2 ready').waitFor();
  await page.getByRole('row', { name: /web .*running 2\/2/ }).waitFor();
  await page.getByRole('button', { name: 'Remove…' }).click();
  await page.getByLabel(/Type web/).fill('web');
  await page.getByRole('dialog').getByRole('button', { name: 'Remove', exact: true }).click();
  await page.getByText('No services yet').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('the overview leads to the problem of a service, and to its remedy', async () => {
  const script = 'echo no configuration >&2; exit 3';
  await muster.muster('deploy', 'broken', '--detach', '--restart', 'no', '--', 'sh', '-c', script);
  await page.goto(muster.origin);
  await page.getByRole('link', { name: /Service broken: .* status 3: no configuration/ }).click();
  await page.getByText(/Remedy: see:? muster logs broken/).waitFor();
  await page.goto(`${muster.origin}/alerts`);
  const problems = page.getByRole('region', { name: 'Needs attention' });
  await problems.getByRole('link', { name: 'Logs', exact: true }).click();
  await page.getByText('no configuration', { exact: true }).waitFor();
  await muster.muster('services', 'remove', 'broken', '--yes');
  assert.deepEqual(pageErrors, []);
});

test('the overview hides its list of problems when the last one has ended', async () => {
  await muster.muster('deploy', 'failing', '--detach', '--restart', 'no', '--', 'false');
  await page.goto(muster.origin);
  const problems = page.getByRole('region', { name: 'Needs attention' });
  await problems.getByText('Service failing').waitFor();
  await muster.muster('services', 'remove', 'failing', '--yes');
  await problems.waitFor({ state: 'detached' });
  assert.deepEqual(pageErrors, []);
});

test('deploys a service with a secret and a volume', async () => {
  await page.goto(`${muster.origin}/secrets`);
  await page.getByRole('button', { name: 'Set secret…' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('TOKEN');
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.evaluate(String.raw`navigator.clipboard.writeText('a\nb\n')`);
  await page.getByLabel('Value').press('Control+V');
  await page.getByText('The pasted value has several lines').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await page.getByRole('row', { name: /TOKEN/ }).waitFor();
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('textbox', { name: /^Name/ }).fill('keeper');
  const command = 'test ${#TOKEN} = 4 && touch /data/x && exec python3 -m http.server $PORT';
  await page.getByRole('textbox', { name: /^Command/ }).fill(command);
  await page.getByRole('textbox', { name: /^Secrets/ }).fill('TOKEN');
  await page.getByRole('textbox', { name: /^Volume/ }).fill('/data');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.getByText('1 of 1 ready').waitFor();
  await page.goto(`${muster.origin}/volumes`);
  await page
    .getByRole('table', { name: 'Volumes and caches' })
    .getByText('keeper')
    .first()
    .waitFor();
  assert.deepEqual(pageErrors, []);
});

test('another user is offered no action on the data of an admin', async () => {
  const other = await openPage(browser, await viewerLink(muster), pageErrors);
  const actionsOn = async (path: string, content: string) => {
    await other.goto(`${muster.origin}/${path}`);
    await other.getByText('vera viewer').waitFor();
    await other.getByText(content).first().waitFor();
    return new Set(await other.locator('main :is(button, .button)').allInnerTexts());
  };
  assert.deepEqual(await actionsOn('volumes', 'Used by'), new Set());
  assert.deepEqual(await actionsOn('backups', 'Status:'), new Set());
  await other.context().close();
});

test('exports a volume, imports it under another name and checks the password of its first backup', async () => {
  await page.goto(`${muster.origin}/volumes`);
  const table = page.getByRole('table', { name: 'Volumes and caches' });
  const downloaded = page.waitForEvent('download');
  await table.getByRole('link', { name: 'Export' }).click();
  const archive = await (await downloaded).path();
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Import volume…' }).click();
  await dialog.getByLabel('Name').fill('copy');
  await dialog.getByLabel('Archive').setInputFiles(archive);
  await dialog.getByRole('button', { name: 'Import' }).click();
  const row = table.getByRole('row', { name: /^copy .*KiB.*import succeeded/ });
  const clipped = await row
    .getByRole('cell')
    .last()
    .evaluate((it) => it.scrollWidth - it.clientWidth);
  assert.equal(clipped, 0, 'all actions are visible');
  await row.getByRole('button', { name: 'Back up…' }).click();
  await dialog.getByLabel(/^Password/).fill('one');
  await dialog.getByLabel(/^Repeat the password/).fill('another');
  await dialog.getByRole('button', { name: 'Back up' }).click();
  await dialog.getByText('the passwords differ').waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  assert.deepEqual(pageErrors, []);
});

test('shows that a service would not survive its machine, and why it cannot be replicated', async () => {
  await page.goto(`${muster.origin}/overview`);
  await page
    .getByRole('row', { name: /keeper no the cluster has no other worker muster nodes invite/ })
    .waitFor();
  await page.goto(`${muster.origin}/volumes`);
  await page.getByRole('button', { name: 'Replicate…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Volume, project or service').fill('keeper');
  await dialog
    .getByLabel('Node for the copy')
    .fill((await muster.muster('nodes', 'list', '-q')).trim());
  await dialog.getByRole('button', { name: 'Replicate' }).click();
  await dialog.getByText(/name another node/).waitFor();
  assert.deepEqual(
    pageErrors.splice(0).filter((error) => !error.includes('400')),
    [],
  );
});

test('the promotion of a copy states what is lost', async () => {
  const replication = {
    name: 'shop',
    from: 'main',
    to: 'nas',
    is_source_online: false,
    failover: 'manual',
    state: 'ok',
    losses: [],
    volumes: ['shop_data'],
    paths: [],
    every_ms: 300_000,
    age_ms: 120_000,
    error: null,
  };
  await page.route('**/replications', (route) =>
    route.fulfill({ json: { status: 'success', data: [replication] } }),
  );
  await page.goto(`${muster.origin}/volumes`);
  await page.getByRole('button', { name: 'Promote…' }).click();
  await page.getByText(/The copy on nas is 2m old. All later writes are lost/).waitFor();
  await page.unrouteAll();
});

test('the service panel shows logs and the access log', async () => {
  await muster.muster(
    'deploy',
    'app',
    '--port',
    'http',
    '--',
    'python3',
    '-m',
    'http.server',
    '$PORT',
  );
  const [{ url }] = JSON.parse(await muster.muster('services', 'list', '--format', 'json'));
  const target = {
    host: '127.0.6.9',
    port: Number(new URL(url).port || 443),
    rejectUnauthorized: false,
  };
  const headers = { host: 'app.local' };
  const clientRequest = request({
    ...target,
    headers,
    servername: 'app.local',
    path: '/not-there?a=b',
  });
  // Wait for the response; its body is irrelevant.
  await once(clientRequest.end(), 'response');
  clientRequest.destroy();
  await page.goto(`${muster.origin}/services/app`);
  await page.getByRole('link', { name: 'Logs', exact: true }).click();
  await page.getByText('/not-there?a=b').waitFor();
  await page.getByRole('link', { name: 'Requests' }).click();
  const requests = page.getByRole('table', { name: 'Requests' });
  await requests.getByRole('row', { name: /GET \/not-there 404/ }).waitFor();
  assert.deepEqual(pageErrors, []);
});

test('editing a service shows the diff, and keeps the other fields', async () => {
  await page.goto(`${muster.origin}/services/app?tab=change`);
  await page.getByRole('textbox', { name: /^Memory/ }).fill('300m');
  await page.getByRole('textbox', { name: /^Environment variables/ }).fill('LEVEL=debug');
  await page.getByRole('button', { name: 'Add port' }).click();
  await page.getByRole('group', { name: 'Port 2' }).getByLabel('Number').fill('9000');
  await page.getByRole('button', { name: 'Review changes' }).click();
  await page.getByRole('region', { name: 'Plan' }).getByText('ports.port2.private').waitFor();
  await page.getByRole('button', { name: 'Apply changes' }).click();
  await page.getByRole('list', { name: 'History' }).getByText('+ debug').waitFor();
  await page.getByRole('definition').getByText('2', { exact: true }).waitFor();
  const { spec } = JSON.parse(await muster.muster('services', 'show', 'app', '--format', 'json'));
  assert.equal(spec.resources.memory_bytes, 300 * 2 ** 20);
  assert.deepEqual(spec.command, ['python3', '-m', 'http.server', '$PORT']);
  assert.deepEqual(pageErrors, []);
});

test('rolls a service back with the button and from the version list', async () => {
  const memory = async () => {
    const output = await muster.muster('services', 'show', 'app', '--format', 'json');
    return JSON.parse(output).spec.resources?.memory_bytes;
  };
  const expectRollback = async (
    press: () => Promise<void>,
    isExpected: (bytes: unknown) => boolean,
  ) => {
    await press();
    for (const name of ['Review changes', 'Apply changes'])
      await page.getByRole('dialog').getByRole('button', { name }).click();
    await until('the service is rolled back', async () => isExpected(await memory()));
    assert.deepEqual(pageErrors, []);
  };
  // Only a version that has been ready can be a rollback target.
  await until('the previous update is running', async () => {
    const output = await muster.muster('services', 'show', 'app', '--format', 'json');
    return JSON.parse(output).state === 'running';
  });
  await muster.muster('services', 'update', 'app', '--memory', '200m');
  await page.goto(`${muster.origin}/services/app`);
  const back = page.getByRole('button', { name: 'Roll back…', exact: true });
  await expectRollback(
    () => back.click(),
    (bytes) => bytes === 300 * 2 ** 20,
  );
  await page.goto(`${muster.origin}/services/app?tab=history`);
  const first = page.getByRole('button', { name: 'Roll back to 1…', exact: true });
  await expectRollback(
    () => first.click(),
    (bytes) => bytes !== 300 * 2 ** 20,
  );
});

test('uploads and removes a custom certificate', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-certificate-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const { certificateFor } = await testCertificates();
  const { certificatePem, keyPem } = await certificateFor('home');
  const certificate = join(directory, 'fullchain.pem');
  const key = join(directory, 'privkey.pem');
  await writeFile(certificate, certificatePem);
  await writeFile(key, keyPem);
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('button', { name: 'Upload certificate…' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Name').fill('home');
  await form.getByLabel(/^Certificate/).setInputFiles(key);
  await page.getByLabel('Private key').setInputFiles(key);
  await form.getByRole('button', { name: 'Upload' }).click();
  await page.getByRole('alert').waitFor();
  await form.getByLabel(/^Certificate/).setInputFiles(certificate);
  await form.getByRole('button', { name: 'Upload' }).click();
  const row = page
    .getByRole('table', { name: 'Certificates' })
    .getByRole('row', { name: /home.local/ });
  await row.getByRole('button', { name: 'Remove…' }).click();
  await page.getByLabel(/Type home/).fill('home');
  await page.getByRole('dialog').getByRole('button', { name: 'Remove', exact: true }).click();
  await row.waitFor({ state: 'detached' });
  assert.deepEqual(pageErrors, []);
});

test('a template prefills the form, which deploys variables, mounts and sign-in', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-site-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  await chmod(directory, 0o755);
  await muster.muster('share', directory);
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('button', { name: 'JupyterLab' }).click();
  assert.equal(await page.getByLabel(/^Access/).inputValue(), 'admin');
  await page.getByRole('button', { name: 'PostgreSQL' }).click();
  const image = page.getByRole('textbox', { name: /^Container image/ });
  assert.equal(await image.inputValue(), 'postgres:17');
  await page.getByRole('button', { name: 'Static site' }).click();
  assert.equal(await image.inputValue(), '');
  const mounts = page.getByRole('textbox', { name: /^Mounts/ });
  const deploy = page.getByRole('button', { name: 'Deploy', exact: true });
  await mounts.fill(`${directory}:/site:z`);
  await deploy.click();
  await page
    .locator('label', { hasText: 'Mounts' })
    .getByText('unknown mount option "z"')
    .waitFor();
  await mounts.fill(`${directory}:/site`);
  await page.getByRole('textbox', { name: /^Environment variables/ }).fill('LEVEL=debug');
  await page.getByLabel(/^Access/).selectOption('Admins');
  await deploy.click();
  await page.getByText('1 of 1 ready').waitFor();
  const output = await muster.muster('services', 'show', 'site', '--format', 'json');
  const { spec, auth } = JSON.parse(output);
  assert.deepEqual(
    [spec.env, spec.mounts, auth],
    [{ LEVEL: 'debug' }, [{ source: directory, target: '/site' }], { role: 'admin' }],
  );
  assert.deepEqual(pageErrors, []);
});

test('a rejected deployment shows the error and keeps the input', async () => {
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('textbox', { name: /^Name/ }).fill('Not A Name');
  await page.getByRole('textbox', { name: /^Command/ }).fill('true');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.locator('label', { hasText: 'Name' }).getByRole('alert').waitFor();
  assert.equal(await page.locator('input:focus').inputValue(), 'Not A Name');
  assert.equal(await page.getByRole('textbox', { name: /^Command/ }).inputValue(), 'true');
});

test('grants a secret to an API key and revokes the grant', async () => {
  await page.goto(`${muster.origin}/secrets`);
  await page.evaluate(async () => {
    const post = (path: string, body: object) =>
      fetch(`/api/v1/${path}`, {
        method: 'POST',
        headers: {
          'content-type': 'application/json',
          'x-session-proof': localStorage['muster.session-proof'],
        },
        body: JSON.stringify(body),
      });
    await post('keys', { name: 'ci', role: 'submitter' });
    await post('secrets', { name: 'SHARED', value: 'x' });
  });
  await page.reload();
  await page
    .getByRole('row', { name: /SHARED/ })
    .getByRole('button', { name: 'Grants…' })
    .click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('textbox', { name: /^Grantee/ }).fill('key:ci');
  await dialog.getByRole('button', { name: 'Grant', exact: true }).click();
  await dialog.getByRole('row', { name: /key:ci.*read.*active/ }).waitFor();
  await dialog.getByRole('button', { name: 'Revoke' }).click();
  await dialog.getByText('No grants.').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('shares a directory, changes the share and stops sharing it', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-share-'));
  try {
    await chmod(directory, 0o755);
    const [node] = JSON.parse(await muster.muster('nodes', 'list', '--format', 'json'));
    await page.goto(`${muster.origin}/shares`);
    await page.getByRole('button', { name: 'Share directory…' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('combobox', { name: /^Node/ }).fill(node.name);
    await dialog.getByRole('textbox', { name: /^Directory/ }).fill(directory);
    await dialog.getByRole('textbox', { name: /^Serve/ }).fill('media');
    await dialog.getByRole('button', { name: 'Share', exact: true }).click();
    const row = page.getByRole('row').filter({ hasText: directory });
    await row.getByText('media', { exact: true }).waitFor();

    await page.getByRole('button', { name: 'Share directory…' }).click();
    await dialog.getByRole('combobox', { name: /^Node/ }).fill(node.name);
    await dialog.getByRole('textbox', { name: /^Directory/ }).fill(`${directory}/`);
    await dialog.getByRole('button', { name: 'Share', exact: true }).click();
    await dialog.getByText('is already shared').waitFor();
    await dialog.getByRole('button', { name: 'Cancel' }).click();

    await row.getByRole('button', { name: 'Change…' }).click();
    await dialog.getByRole('textbox', { name: /^Serve/ }).fill('films');
    await dialog.getByText('Work that mounts it as media can no longer start.').waitFor();
    await dialog.getByRole('button', { name: 'Save' }).click();
    await row.getByText('films', { exact: true }).waitFor();
    await row.getByRole('button', { name: 'Stop sharing' }).click();
    await dialog.getByRole('button', { name: 'Stop sharing' }).click();
    await row.waitFor({ state: 'detached' });
    assert.deepEqual(pageErrors, []);
  } finally {
    await rm(directory, { recursive: true });
  }
});

test('one page has the backups of applications and of the cluster state', async () => {
  await page
    .getByRole('navigation', { name: 'Main' })
    .getByRole('link', { name: 'Backups' })
    .click();
  await page.getByRole('button', { name: 'New backup…' }).waitFor();
  await page.getByRole('button', { name: 'Show recovery key' }).waitFor();
  assert.deepEqual(pageErrors, []);
});

test('checks an image for updates, and sets a schedule', async () => {
  const image = '127.0.6.9:1/absent:1';
  await muster.muster('deploy', 'pinned', '-r', '0', '--queue-if-unsatisfiable', '--image', image);
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('button', { name: 'Check for updates' }).click();
  await page.getByRole('row', { name: /pinned .*the registry is unreachable/ }).waitFor();
  await page.getByRole('button', { name: 'Schedule…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await page.getByRole('button', { name: 'Schedule: @daily' }).waitFor();
});
