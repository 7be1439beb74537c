/** Browser tests for the Usage page and for what the node panel predicts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.0.6.48');

test('charts usage by account and by day', async () => {
  await muster.muster('run', '--', 'true');
  await page.getByRole('link', { name: 'Usage' }).click();
  const table = page.getByRole('table', { name: 'Usage' });
  await table.locator('meter').first().waitFor();
  const scaleOf = (at: number) => table.locator('meter').nth(at).getAttribute('max');
  assert.equal(await scaleOf(0), await scaleOf(1), 'reserved and used CPU-hours share a scale');
  await page.getByLabel('Group by').selectOption('day');
  await table
    .getByText(/^\d{4}-\d\d-\d\d$/)
    .first()
    .waitFor();
});

test('the node panel shows observations and the effects of a failure', async () => {
  await muster.muster('run', '--detach', '--name', 'long', '--', 'sleep', '600');
  await page.goto(`${muster.origin}/nodes`);
  await page.getByRole('row').nth(1).getByRole('link').click();
  await page.getByText('If this node fails').click();
  await page.getByText('no other node can run it').waitFor();
  await page.getByText(/^verified /).waitFor();
  assert.deepEqual(pageErrors, []);
});
