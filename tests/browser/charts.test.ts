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
  assert.equal(await page.getByLabel('Time range').inputValue(), '7d');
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

test('the overview links to a service, which has charts, and a tab compares nodes', async () => {
  await muster.muster(
    'deploy',
    'web',
    '--port',
    'http',
    '--volume',
    'pages:/data',
    '--',
    'python3',
    '-m',
    'http.server',
    '$PORT',
  );
  await page.goto(`${muster.origin}/overview`);
  await page.getByRole('meter', { name: 'Disk usage' }).waitFor();
  await page
    .getByRole('region', { name: 'Applications' })
    .getByRole('link', { name: 'web', exact: true })
    .click();
  await page.getByRole('link', { name: 'Charts' }).click();
  await page
    .getByRole('figure', { name: 'Memory' })
    .getByText(/ on .*iB$/)
    .waitFor();
  await page.goto(`${muster.origin}/compare`);
  await page
    .getByRole('figure', { name: 'Memory' })
    .getByText(/^\d+ %$/)
    .waitFor();
});

test('the console extends a timeout, and shows and frees disk space', async () => {
  const id = await submit(
    'later',
    ['--timeout', '1h', '--after', await submit('first', [], 'sleep 600')],
    'true',
  );
  await page.goto(`${muster.origin}/tasks/${id}`);
  await page.getByRole('button', { name: 'Extend timeout…' }).click();
  await page.getByLabel('New timeout').fill('12h');
  await page.getByRole('button', { name: 'Extend', exact: true }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  assert.match(await muster.muster('show', id), /timeout:? +12h/i);
  await page.goto(`${muster.origin}/nodes/${(await muster.muster('nodes', 'list', '-q')).trim()}`);
  await page.getByText('Disk space').click();
  await page.getByRole('button', { name: 'Prune…' }).click();
  await page.getByRole('button', { name: 'Prune', exact: true }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await page.getByRole('row', { name: /volume pages/ }).waitFor();
  assert.deepEqual(pageErrors, []);
});
