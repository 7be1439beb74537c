/** Browser tests for the charts of nodes, and the timeline and dependency graph of tasks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.0.6.40');

async function submit(name: string, flags: readonly string[], script: string): Promise<string> {
  return (
    await muster.muster('run', '-d', '-q', '--name', name, ...flags, '--', 'sh', '-c', script)
  ).trim();
}

test('a node’s charts have legends, and the time range is part of the URL', async () => {
  const [node] = JSON.parse(await muster.muster('nodes', 'list', '--format', 'json'));
  await page.goto(`${muster.origin}/nodes/${node.id}`);
  const chart = page.getByRole('figure', { name: 'CPU and memory' });
  await chart.getByText(/^Memory \d+ %$/).waitFor();
  await page.getByLabel('Time range').selectOption('7d');
  await page.waitForURL(/range=7d/);
  await page.reload();
  await page.getByRole('heading', { name: 'Last 7 days' }).waitFor();
  await chart.locator('canvas').waitFor();
  await chart.getByText(/^Memory \d+ %$/).waitFor();
  assert.match(
    await muster.muster('nodes', 'metrics', node.id, '--range', '7d'),
    /memory usage .* %/,
  );
});

test('a task shows its attempts, its resource usage and its dependencies', async () => {
  const train = await submit('train', [], 'sleep 600');
  await submit('report', ['--after', 'train'], 'true');
  await submit('alert', ['--after', 'train:failed'], 'true');
  await page.goto(`${muster.origin}/tasks/${train}?tab=timeline`);
  await page
    .getByRole('listitem')
    .getByText(/waited .* ran for/)
    .waitFor();
  await page
    .getByRole('figure', { name: 'Memory' })
    .getByText(/^Attempt 1 \d.*iB$/)
    .waitFor();
  assert.match(await muster.muster('tasks', 'metrics', 'train'), /MEMORY[^]*iB/);

  await page.getByRole('link', { name: 'Dependencies' }).click();
  const graph = page.getByRole('group', { name: 'Dependency graph' });
  await graph.getByTitle('alert starts when train fails').waitFor();
  await graph.getByRole('link', { name: /^report/ }).click();
  await page.getByRole('heading', { name: 'report' }).waitFor();
  assert.match(await muster.muster('tasks', 'graph', 'report'), /alert +pending +train:failed/);
  await muster.muster('cancel', train);
  assert.deepEqual(pageErrors, []);
});
