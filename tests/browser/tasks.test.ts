/** Browser tests for submitting, listing and managing tasks. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { openConsole } from './test-browser.ts';

const { muster, page } = await openConsole('127.0.6.5');

const filter = () => page.getByLabel(/^Filter/);

async function tasksNamed(name: string): Promise<number> {
  const output = await muster.muster('tasks', 'list', '--name', name, '--format', 'json');
  return JSON.parse(output).length;
}

/** Lets the next matching request reach the server but drops its response. */
async function dropNextResponse(pattern: RegExp): Promise<void> {
  await page.route(
    pattern,
    async (route) => {
      await route.fetch();
      await route.abort();
    },
    { times: 1 },
  );
}

test('resubmitting after a lost response creates only one task', async () => {
  await page.goto(`${muster.origin}/tasks/new`);
  await page.getByLabel('Command').fill('true');
  await page.getByPlaceholder('optional').fill('once');
  await dropNextResponse(/\/api\/v1\/tasks$/);
  const submit = page.getByRole('button', { name: 'Submit', exact: true });
  await submit.click();
  await page.getByText('the request may have succeeded').waitFor();
  await submit.click();
  const again = page.getByRole('button', { name: 'Run again' });
  await again.waitFor();
  assert.equal(await tasksNamed('once'), 1);
  await dropNextResponse(/\/retry$/);
  await again.click();
  await page.getByText('the request may have succeeded').waitFor();
  const first = page.url();
  await again.click();
  await page.waitForURL((url) => url.href !== first);
  assert.equal(await tasksNamed('once'), 2);
});

test("the form's draft survives navigation until it is submitted", async () => {
  await page.goto(`${muster.origin}/tasks/new`);
  const command = page.getByLabel('Command');
  await command.fill('echo a long one');
  await page.getByRole('link', { name: 'Events' }).click();
  await page.getByRole('heading', { name: 'Events' }).waitFor();
  await page.goBack();
  assert.equal(await command.inputValue(), 'echo a long one');
  await command.press('Control+Enter');
  await page.getByRole('button', { name: 'Run again' }).waitFor();
  await page.getByRole('link', { name: 'Submit task' }).click();
  assert.equal(await command.inputValue(), '');
});

test('changing the filter returns to page 1, and an out-of-range page shows the last', async () => {
  const jobs = Array.from({ length: 101 }, (_, index) => ({
    command: ['true'],
    name: index === 0 ? 'single' : 'many',
  }));
  const submit = `fetch('/api/v1/tasks/batch', {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'x-session-proof': localStorage['muster.session-proof'] },
    body: '${JSON.stringify({ tasks: jobs })}',
  }).then((response) => response.status)`;
  assert.equal(await page.evaluate(submit), 201);
  await page.goto(`${muster.origin}/tasks?page=2`);
  await page.getByText('Page 2 of 3').waitFor();
  await filter().fill('name:single');
  await page.getByRole('row', { name: /single/ }).waitFor();
  await page.goto(`${muster.origin}/tasks?q=name:many&page=9`);
  await page.getByText('Page 2 of 2').waitFor();
});

test('on a phone, the pagination is below the list', async () => {
  await page.setViewportSize({ width: 390, height: 844 });
  await page.goto(`${muster.origin}/tasks`);
  await page.getByText('Page 1 of 3').waitFor();
  // Measure both in one expression, because rows grow as tasks end.
  const gap = `document.querySelector('.pages').getBoundingClientRect().top -
    document.querySelector('tbody tr:last-child').getBoundingClientRect().bottom`;
  assert.ok((await page.evaluate<number>(gap)) >= 0);
  await page.setViewportSize({ width: 1440, height: 900 });
});

test('the list stays while a filter term is incomplete', async () => {
  await page.goto(`${muster.origin}/tasks?q=name:single`);
  const rows = page.getByRole('row', { name: /single/ });
  await rows.waitFor();
  await filter().fill('name:single state:wai');
  await page.getByText('no state matches').waitFor();
  assert.equal(await rows.count(), 1);
  await filter().fill('name:single state:waiting');
  await page.getByText('No tasks match the filter').waitFor();
});

test('shows progress in the list and the log, followed by the final state', async () => {
  const steps = 'i=10; while printf "step $i\\r"; do i=$((i+1)); sleep 0.2; done';
  const script = `echo "40% epoch 3" >>"$MUSTER_PROGRESS"; ${steps}`;
  const id = (await muster.muster('run', '--detach', '--', 'sh', '-c', script)).trim();
  await page.goto(`${muster.origin}/tasks/${id}`);
  const log = page.getByRole('log');
  const step = log.getByText(/^step \d+$/);
  const seen = (await step.textContent()) ?? '';
  await log.getByText(seen, { exact: true }).waitFor({ state: 'detached' });
  assert.equal(await step.count(), 1);
  await page.getByRole('row', { name: 'running 40% epoch 3' }).waitFor();
  await muster.muster('tasks', 'cancel', id);
  await page.reload();
  await page.getByRole('status').getByText('ended', { exact: true }).waitFor();
  assert.match((await log.locator('.line').last().textContent()) ?? '', /^cancelled/);
});

test('the cancel dialog does not turn into a delete dialog when the task ends', async () => {
  const id = (await muster.muster('run', '--detach', '--', 'sleep', '600')).trim();
  await page.goto(`${muster.origin}/tasks/${id}`);
  await page.getByRole('button', { name: 'Cancel…' }).click();
  const cancel = page.getByRole('button', { name: 'Cancel task' });
  await cancel.waitFor();
  await muster.muster('tasks', 'cancel', id);
  // This button is behind the modal dialog.
  await page.getByText('Delete…').waitFor();
  await cancel.click();
  await page.getByText('the task is already cancelled').waitFor();
  await page.getByRole('button', { name: 'Keep task' }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await page.waitForURL(/\/tasks$/);
  await assert.rejects(muster.muster('tasks', 'show', id), /no such task/);
});

test('downloads retained files from the task panel', async () => {
  const make = 'mkdir out; echo precious >"out/100% #1.txt"; seq 9 >b';
  const run = muster.muster('run', '--output', 'result', '--', 'sh', '-c', make);
  const [, id = ''] = /muster fetch (\w+)/.exec(await run.catch(String)) ?? [];
  await page.goto(`${muster.origin}/tasks/${id}?tab=files`);
  await page.getByText('retains 2 files from this task that could not be stored').waitFor();
  const download = async (name: string) => {
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('link', { name }).click(),
    ]);
    return { name: file.suggestedFilename(), text: await readFile(await file.path(), 'utf8') };
  };
  const one = await download('Download out/100% #1.txt');
  assert.deepEqual(one, { name: '100% #1.txt', text: 'precious\n' });
  const all = await download('Download all');
  assert.equal(all.name, `${id}.tar`);
  assert.match(all.text, /^b\0[^]*out\/100% #1\.txt\0[^]*precious\n/);
});

test('cancels and reruns several selected tasks', async () => {
  const run = (...more: readonly string[]) =>
    muster.muster('run', '--detach', '--name', 'bulk', ...more);
  await run('--cpus', '0.1', '--', 'sleep', '600');
  await run('--cpus', '0.1', '--', 'sleep', '600');
  await page.goto(`${muster.origin}/tasks?q=name:bulk`);
  await page.getByRole('row', { name: /bulk/ }).nth(1).waitFor();
  await page.getByLabel('Select all').check();
  const bulk = page.getByRole('group', { name: 'Bulk actions' });
  await bulk.getByText('2 tasks selected').waitFor();
  await bulk.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel', exact: true }).click();
  await page
    .getByRole('row', { name: /cancelled/ })
    .nth(1)
    .waitFor();
  await bulk.waitFor({ state: 'detached' });
  // Select a row with the keyboard.
  await page.keyboard.press('j');
  await page.keyboard.press('x');
  await bulk.getByText('1 task selected').waitFor();
  await bulk.getByRole('button', { name: 'Run again' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Run again' }).click();
  await page.getByRole('row', { name: /bulk/ }).nth(2).waitFor();
  assert.equal(await tasksNamed('bulk'), 3);
});

test('submits a task with input files, variables and outputs, then edits and reruns it', async () => {
  await page.goto(`${muster.origin}/tasks/new`);
  await page.getByLabel('Command').fill('sort <names.txt >sorted.txt; echo "$GREETING"');
  const names = { name: 'names.txt', mimeType: 'text/plain', buffer: Buffer.from('b\na\n') };
  await page.getByLabel('Input files').setInputFiles(names);
  await page.getByLabel('Output files').fill('sorted.txt');
  await page.getByRole('textbox', { name: 'Environment variables' }).fill('GREETING=hello there');
  await page.keyboard.press('Tab');
  await page.getByRole('button', { name: 'Submit', exact: true }).click();
  await page.getByRole('log').getByText('hello there').waitFor();
  await page.getByRole('link', { name: 'Files', exact: true }).click();
  const [file] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('link', { name: 'Download sorted.txt' }).click(),
  ]);
  assert.equal(await readFile(await file.path(), 'utf8'), 'a\nb\n');
  await page.getByRole('button', { name: 'Edit and run…' }).click();
  await page.getByText('names.txt 4 B').waitFor();
  assert.equal(await page.getByLabel('Output files').inputValue(), 'sorted.txt');
  await page.getByRole('textbox', { name: 'Environment variables' }).fill('GREETING=good bye');
  await page.getByLabel('Number of tasks').fill('3');
  await page.getByRole('button', { name: 'Submit', exact: true }).click();
  await page.waitForURL(/arrays\/g\d+$/);
  const array = page.getByRole('main');
  await array.getByText('3 of 3').waitFor();
  await array.getByText('good bye').nth(2).waitFor();
  assert.equal(await array.getByRole('link', { name: 'Download sorted.txt' }).count(), 3);
  const saving = page.waitForEvent('download');
  await array.getByRole('link', { name: 'Download all' }).click();
  assert.match((await saving).suggestedFilename(), /^g\d+\.zip$/);
});

test('a multi-node job is submitted from the form', async () => {
  await page.goto(`${muster.origin}/tasks/new`);
  await page.getByLabel('Command').fill('echo rank $MUSTER_RANK of $MUSTER_WORLD_SIZE');
  await page.getByText('Multi-node job', { exact: true }).click();
  await page.getByLabel('Number of nodes').fill('1');
  await page.getByRole('button', { name: 'Submit', exact: true }).click();
  await page.getByText(/^Multi-node job g\d+ with 1 rank/).waitFor();
  await page.getByRole('table').getByText('rank 0 of 1').waitFor();
});
