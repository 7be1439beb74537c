import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { testCertificates } from '../../src/gateway/testing/gateways.ts';
import { until } from '../support/until.ts';
import { openConsole } from './test-browser.ts';

const { muster, page, troubles } = await openConsole('127.0.6.9');

test('a service is deployed, scaled and removed in the console', async () => {
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('link', { name: 'Deploy one here' }).click();
  await page.getByRole('textbox', { name: /^Name/ }).fill('web');
  await page.getByRole('textbox', { name: /^Command/ }).fill('python3 -m http.server $PORT');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.getByText('1 of 1 ready').waitFor();
  await page.getByRole('button', { name: 'One more' }).click();
  await page.getByText('2 of 2 ready').waitFor();
  await page.getByRole('row', { name: /web .*running 2\/2/ }).waitFor();
  await page.getByRole('button', { name: 'Remove…' }).click();
  await page.getByLabel(/Type web/).fill('web');
  await page.getByRole('button', { name: 'Remove it' }).click();
  await page.getByText('No services yet').waitFor();
  assert.deepEqual(troubles, []);
});

test('a service gets a secret and a folder that stays', async () => {
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('button', { name: 'Set a secret…' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('TOKEN');
  await page.getByLabel('Value').fill('abc');
  await page.getByRole('button', { name: 'Set it' }).click();
  await page.getByRole('row', { name: /TOKEN/ }).waitFor();
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('textbox', { name: /^Name/ }).fill('keeper');
  const command = 'test $TOKEN = abc && touch /data/x && exec python3 -m http.server $PORT';
  await page.getByRole('textbox', { name: /^Command/ }).fill(command);
  await page.getByRole('textbox', { name: /^Secrets/ }).fill('TOKEN');
  await page.getByRole('textbox', { name: /^Folder that stays/ }).fill('/data');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.getByText('1 of 1 ready').waitFor();
  await page
    .getByRole('table', { name: 'Volumes and caches' })
    .getByText('keeper')
    .first()
    .waitFor();
  assert.deepEqual(troubles, []);
});

test('who has asked a service for what is seen beside it', async () => {
  await muster.muster(
    'deploy',
    'asked',
    '--port',
    'http',
    '--',
    'python3',
    '-m',
    'http.server',
    '$PORT',
  );
  const [{ url }] = JSON.parse(await muster.muster('services', 'list', '--format', 'json'));
  const place = {
    host: '127.0.6.9',
    port: Number(new URL(url).port || 443),
    rejectUnauthorized: false,
  };
  const headers = { host: 'asked.local' };
  const asked = request({ ...place, headers, servername: 'asked.local', path: '/not-there?a=b' });
  // Read or not, it was answered.
  await once(asked.end(), 'response');
  asked.destroy();
  await page.goto(`${muster.origin}/services/asked`);
  await page.getByRole('link', { name: 'Log', exact: true }).click();
  await page.getByText('/not-there?a=b').waitFor();
  await page.getByRole('link', { name: 'Requests' }).click();
  const requests = page.getByRole('table', { name: 'Requests' });
  await requests.getByRole('row', { name: /GET \/not-there 404/ }).waitFor();
  assert.deepEqual(troubles, []);
});

test('a service is changed beside its list, and what is not named stays', async () => {
  await page.goto(`${muster.origin}/services/asked?tab=change`);
  await page.getByRole('textbox', { name: /^Memory/ }).fill('300m');
  await page.getByRole('button', { name: 'Change it' }).click();
  await page.getByRole('definition').getByText('2', { exact: true }).waitFor();
  const { spec } = JSON.parse(await muster.muster('services', 'show', 'asked', '--format', 'json'));
  assert.equal(spec.resources.memory_bytes, 300 * 2 ** 20);
  assert.deepEqual(spec.command, ['python3', '-m', 'http.server', '$PORT']);
  assert.deepEqual(troubles, []);
});

test('a service goes back to what worked before, by its button and by the list', async () => {
  const memory = async () => {
    const shown = await muster.muster('services', 'show', 'asked', '--format', 'json');
    return JSON.parse(shown).spec.resources?.memory_bytes;
  };
  const goesBack = async (press: () => Promise<void>, wanted: (bytes: unknown) => boolean) => {
    await press();
    await until('the service is as it was', async () => wanted(await memory()));
    assert.deepEqual(troubles, []);
  };
  // Only to what has worked.
  await until('the change before works', async () => {
    const shown = await muster.muster('services', 'show', 'asked', '--format', 'json');
    return JSON.parse(shown).state === 'running';
  });
  await muster.muster('services', 'update', 'asked', '--memory', '200m');
  await page.goto(`${muster.origin}/services/asked`);
  const back = page.getByRole('button', { name: 'Roll back', exact: true });
  await goesBack(
    () => back.click(),
    (bytes) => bytes === 300 * 2 ** 20,
  );
  await page.goto(`${muster.origin}/services/asked?tab=change`);
  const first = page.getByRole('button', { name: 'Go back to 1', exact: true });
  await goesBack(
    () => first.click(),
    (bytes) => bytes !== 300 * 2 ** 20,
  );
});

test('a certificate for a domain of one’s own is brought, and removed', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-certificate-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const { certificateFor } = await testCertificates();
  const { certificatePem, keyPem } = await certificateFor('home');
  const certificate = join(directory, 'fullchain.pem');
  const key = join(directory, 'privkey.pem');
  await writeFile(certificate, certificatePem);
  await writeFile(key, keyPem);
  await page.goto(`${muster.origin}/services`);
  await page.getByRole('button', { name: 'Bring one…' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Name').fill('home');
  await form.getByLabel('Certificate').setInputFiles(key);
  await page.getByLabel('Its private key').setInputFiles(key);
  await page.getByRole('button', { name: 'Use it' }).click();
  await page.getByRole('alert').waitFor();
  await form.getByLabel('Certificate').setInputFiles(certificate);
  await page.getByRole('button', { name: 'Use it' }).click();
  const row = page
    .getByRole('table', { name: 'Certificates' })
    .getByRole('row', { name: /home.local/ });
  await row.getByRole('button', { name: 'Remove…' }).click();
  await page.getByLabel(/Type home/).fill('home');
  await page.getByRole('button', { name: 'Remove it' }).click();
  await row.waitFor({ state: 'detached' });
  assert.deepEqual(troubles, []);
});

test('a recipe fills in the form, and what it says works', async () => {
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('button', { name: 'PostgreSQL' }).click();
  const image = page.getByRole('textbox', { name: /^Container image/ });
  assert.equal(await image.inputValue(), 'postgres:17');
  await page.getByRole('button', { name: 'A static site' }).click();
  assert.equal(await image.inputValue(), '');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.getByText('1 of 1 ready').waitFor();
  assert.deepEqual(troubles, []);
});

test('what cannot be deployed says why, and what was typed stays', async () => {
  await page.goto(`${muster.origin}/services/_new`);
  await page.getByRole('textbox', { name: /^Name/ }).fill('Not A Name');
  await page.getByRole('textbox', { name: /^Command/ }).fill('true');
  await page.getByRole('button', { name: 'Deploy', exact: true }).click();
  await page.locator('label', { hasText: 'Name' }).getByRole('alert').waitFor();
  assert.equal(await page.locator('input:focus').inputValue(), 'Not A Name');
  assert.equal(await page.getByRole('textbox', { name: /^Command/ }).inputValue(), 'true');
});
