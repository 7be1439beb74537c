/** An invited colleague runs a sweep over a share, and understands and repairs it, with only a browser. */
import assert from 'node:assert/strict';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { axeFindings, controlFindings } from './page-checks.ts';
import { openConsole, openPage } from './test-browser.ts';

const { muster, browser, page: admin, pageErrors } = await openConsole('127.0.6.49');
// Tasks have a private /tmp, so it cannot hold a share.
const share = await mkdtemp('/var/tmp/muster-sweep-');
after(() => rm(share, { recursive: true }));
await chmod(share, 0o755);
const addFile = (name: string) =>
  writeFile(join(share, name), `content of ${name}\n`, { mode: 0o644 });

test('a submitter runs a sweep over a share, reruns its failed items and downloads a result', async () => {
  await Promise.all(['a.txt', 'c d.txt'].map(addFile));
  await muster.muster('shares', 'create', share, '--as', 'data');
  await admin.goto(`${muster.origin}/settings/users`);
  await admin.getByRole('button', { name: 'Invite user' }).click();
  await admin.getByRole('dialog').getByLabel('Name').fill('ben');
  await admin.getByRole('dialog').getByLabel('Role').selectOption('submitter');
  await admin.getByRole('button', { name: 'Invite', exact: true }).click();
  const link = await admin.getByText('/invitation?token=').innerText();

  const page = await openPage(browser, link, pageErrors, {
    viewport: { width: 1366, height: 800 },
  });
  await page.getByLabel('New password').fill('a long password');
  await page.getByLabel('Confirm password').fill('a long password');
  await page.getByRole('button', { name: 'Accept invitation' }).click();
  await page.getByRole('link', { name: 'Submit task' }).click();
  await page.getByLabel(/^Command/).fill('tr a-z A-Z </data/{} >result.txt && echo converted {}');
  await page.getByLabel('Values for {}').fill('a.txt\nb.txt\nc d.txt\ne.txt');
  await page.getByLabel('Add a share').selectOption('data:/data');
  await page.getByLabel(/^Output files/).fill('result.txt');
  await page.getByText('Advanced options').click();
  await page.getByLabel(/^Command/).scrollIntoViewIfNeeded();
  const submit = page.getByRole('button', { name: 'Submit', exact: true });
  const box = await submit.boundingBox();
  assert.ok(box && box.y + box.height <= 800, 'Submit is below the window');
  await submit.click();

  const progress = page.getByRole('region', { name: 'Progress' });
  await progress.getByText(/^Took/).waitFor();
  const failures = page.getByRole('region', { name: 'Failures' });
  await failures
    .getByRole('listitem')
    .filter({ hasText: /^2 ×.*b\.txt.*#2#4$/ })
    .waitFor();
  await Promise.all(['b.txt', 'e.txt'].map(addFile));
  await failures.getByRole('button', { name: 'Run 2 failed again' }).click();
  await progress.getByText('4 of 4 done').waitFor();
  await failures.waitFor({ state: 'detached' });
  await page.getByRole('group', { name: /6 attempts, 2 repeated$/ }).waitFor();

  const rows = page.getByRole('table', { name: 'Items' }).locator('tbody tr');
  await rows.getByText('converted b.txt').waitFor();
  await rows.getByText('converted e.txt').waitFor();
  assert.deepEqual(await rows.locator('[data-title="Value"]').allInnerTexts(), [
    'a.txt',
    'b.txt',
    'c d.txt',
    'e.txt',
  ]);
  assert.deepEqual(await controlFindings(page, 'main'), []);
  const saving = page.waitForEvent('download');
  await rows.nth(1).getByRole('link', { name: 'Download result.txt' }).click();
  assert.equal(await readFile(await (await saving).path(), 'utf8'), 'CONTENT OF B.TXT\n');
  assert.deepEqual(pageErrors, []);
});

test('the figures of a sweep have a table and a plot, whose points open their runs', async () => {
  const script = 'n={}; echo "{\\"<b>square\\": $((n * n))}"';
  await muster.muster('map', '--name', 'squares', '--no-sync', script, ':::', '1', '3', '2');
  const { id } = JSON.parse(await muster.muster('show', 'squares', '--format', 'json'));
  await admin.goto(`${muster.origin}/arrays/${id}`);
  const results = admin.getByRole('region', { name: 'Results' });
  await results.getByRole('button', { name: '<b>square' }).click();
  await results.locator('tbody tr').first().getByText(`${id}.2`).waitFor();
  await results.getByRole('searchbox').fill('n>1');
  await results.getByText(/^2 items/).waitFor();
  const saving = admin.waitForEvent('download');
  await results.getByRole('button', { name: 'Export CSV' }).click();
  assert.match(
    await readFile(await (await saving).path(), 'utf8'),
    /^id,n,<b>square,.*\r\n.*\.2,3,9,.*\r\n.*\.3,2,4,.*\r\n$/,
  );
  assert.deepEqual(await axeFindings(admin, '.sweep-results'), []);
  await results.getByRole('link', { name: `${id}.2: n 3, <b>square 9` }).click();
  await admin.getByText('Item #2 of').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('the form submits a directory of a share and a pattern as a batch', async () => {
  await muster.muster('shares', 'create', share, '--as', 'data', '--write');
  await admin.goto(`${muster.origin}/tasks/new`);
  await admin.getByLabel(/^Command/).fill('gzip -k {}');
  await admin.getByText('One task for each file in a share').click();
  await admin.getByLabel('Directory', { exact: true }).fill('data');
  await admin.getByLabel('Pattern').fill('**/*.txt');
  await admin.getByLabel('Skip the files whose results are up to date').check();
  assert.deepEqual(await controlFindings(admin, 'form'), []);
  await admin.getByRole('button', { name: 'Submit', exact: true }).click();
  await admin.waitForURL(/\/tasks\/\w{20}/);
  const [id = ''] = /\w{20}/.exec(admin.url()) ?? [];
  const { spec } = JSON.parse(await muster.muster('tasks', 'show', id, '--format', 'json'));
  assert.deepEqual(
    [spec.share_batch, spec.reuse],
    [{ directory: 'data', lists: [{ words: ['**/*.txt'] }], shell: true }, true],
  );
  await muster.muster('tasks', 'cancel', id);
  assert.deepEqual(pageErrors, []);
});
