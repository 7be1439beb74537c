/** Browser tests for the Policies page. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rule } from '../../src/core/policy/testing.ts';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.0.6.43');

const dialog = page.getByRole('dialog');
const button = (name: string) => dialog.getByRole('button', { name });

test('tests, applies and removes a policy', async () => {
  await muster.muster('run', '--name', 'earlier', '--', 'true');
  await page.getByRole('link', { name: 'Policies' }).click();
  await page.getByRole('button', { name: 'New policy…' }).click();
  await dialog.getByLabel('Name').fill('lab');
  await dialog.getByLabel('Rules').fill(rule('admit', 'task.cpu < 1'));
  await button('Apply').click();
  await dialog.getByText('line 5: rule r: unknown field task.cpu').waitFor();
  await dialog.getByLabel('Rules').fill(rule('admit', 'task.cpus < 1'));
  await button('Test on recent tasks').click();
  await dialog.getByText('rejected earlier').waitFor();
  await button('Apply').click();
  await page.getByRole('table', { name: 'Rules of lab' }).getByText('task.cpus < 1').waitFor();
  await assert.rejects(muster.muster('run', '--', 'true'), /rejected by policy/);
  await page.reload();
  await page.getByRole('button', { name: 'Remove…' }).click();
  await page.getByRole('textbox', { name: 'to confirm' }).fill('lab');
  await button('Remove').click();
  await page.getByText('No policies').waitFor();
});

test('sets and removes the price of a node', async () => {
  for (const [typed, shown] of [
    ['0.35', '0.35'],
    ['', '–'],
  ] as const) {
    await page.getByRole('button', { name: 'Set price…' }).click();
    await dialog.getByRole('textbox').fill(typed);
    await button('Save').click();
    await page.getByRole('cell', { name: shown }).waitFor();
  }
  assert.deepEqual(pageErrors, []);
});
