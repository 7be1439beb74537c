/** Browser tests for receipts and reuse. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.0.6.47');

async function submit(): Promise<void> {
  await page.goto(`${muster.origin}/tasks/new`);
  await page.getByLabel('Command').fill('date +%N > out');
  await page.getByLabel('Output files').fill('out');
  await page.getByText('Advanced options').click();
  await page.getByLabel('Reuse the result').check();
  await page.getByRole('button', { name: 'Submit', exact: true }).click();
  await page.getByRole('link', { name: 'Receipt', exact: true }).click();
  await page.getByText('The signature is valid').waitFor();
}

test('shows and downloads a receipt, and reuses its result', async () => {
  await submit();
  const download = page.waitForEvent('download');
  await page.getByRole('link', { name: 'Download Receipt' }).click();
  assert.equal(await (await download).failure(), null);
  await submit();
  await page.locator('.panel').getByText('reused the result of').waitFor();
  await page.getByRole('button', { name: 'Run on another node and compare' }).click();
  await page.locator('.panel').getByRole('alert').waitFor();
  assert.deepEqual(pageErrors, []);
});
