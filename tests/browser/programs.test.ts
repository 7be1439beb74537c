/** Browser test for the row of a program that calls functions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../src/client/connect.ts';
import { nodeSocketPath } from '../../src/lib/data-directory.ts';
import { openConsole } from './test-browser.ts';

const { muster, page } = await openConsole('127.32.6.1');

test('a program is one row with its calls, and cancelling the row stops it', async (t) => {
  const client = await connect({ socketPath: nodeSocketPath(muster.home) });
  t.after(() => client.close());
  const simulate = (n: number) => (n === 0 ? n : new Promise((end) => setTimeout(end, 3_600_000)));
  const options = { workers: 2, task: { name: 'climate.ts', resources: { cpus: 0.1 } } };
  const stopped = assert.rejects(
    Array.fromAsync(client.map(simulate, [0, 1, 2, 3], options)),
    /the remote calls of this program were stopped/,
  );
  await page.goto(`${muster.origin}/tasks`);
  const row = page.getByRole('row').filter({ hasText: 'climate.ts simulate' });
  await row.getByText('1 of 4 calls, 2 workers').waitFor();
  await row.getByRole('checkbox').check();
  await page.getByRole('group', { name: 'Bulk actions' }).getByText('Cancel').click();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel', exact: true }).click();
  await stopped;
});
