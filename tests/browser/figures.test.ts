/** Browser tests for the truth of the console's figures: rates, counts and the timeline. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { duration } from '../../console/model/format.ts';
import { until } from '../support/until.ts';
import { showPath } from './page-checks.ts';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.22.0.10');
const header = page.getByRole('group', { name: 'Cluster summary' });

async function json(...args: readonly string[]) {
  return JSON.parse(await muster.muster(...args, '--format', 'json'));
}

test('a task with a steady load never shows an idle CPU while the console is open', async () => {
  const id = (
    await muster.muster(
      'run',
      '--detach',
      '--name',
      'steady',
      '--',
      'sh',
      '-c',
      'while :; do i=0; while [ $i -lt 9000 ]; do i=$((i+1)); done; sleep 0.1; done',
    )
  ).trim();
  const [{ name }] = await json('nodes', 'list');
  await showPath(page, `/nodes/${name}`);
  const line = page.getByRole('region', { name: 'Running now' }).getByText(/^\d+ % CPU/);
  await line.waitFor();
  // Without a cgroup, the processes of a task that is older than 10 s are sampled only every 5 s.
  const seen = new Set<string>();
  for (let sample = 0; sample < 36; sample += 1) {
    seen.add(await line.innerText());
    await sleep(500);
  }
  assert.deepEqual(
    [...seen].filter((text) => text.startsWith('0 ')),
    [],
  );
  await muster.muster('tasks', 'cancel', id);
});

test('the header, the cards and the lists count replicas apart from tasks', async () => {
  await muster.muster('deploy', 'web', '--detach', '--', 'sleep', '600');
  await showPath(page, '/overview');
  await page
    .getByRole('region', { name: 'Cluster map' })
    .getByRole('link', { name: 'Service web' })
    .waitFor();
  await page
    .getByRole('region', { name: 'Running and waiting' })
    .getByText('No running tasks')
    .waitFor();
  await header.getByText('0 tasks running').waitFor();

  await muster.muster(
    'map',
    '--detach',
    '--name',
    'naps',
    '--jobs',
    '2',
    '--cpus',
    '0.1',
    'sleep {}',
    ':::',
    '600',
    '601',
    '602',
  );
  await header.getByText('2 tasks running').waitFor();
  await header.getByText('1 waiting').waitFor();
  await page.getByRole('region', { name: 'Running and waiting' }).getByText('2 running').waitFor();
  await page.getByRole('link', { name: 'Task naps × 2' }).waitFor();
  await showPath(page, '/nodes');
  await page.locator('td[data-title="Tasks"]', { hasText: /^2$/ }).waitFor();
  await page.locator('td[data-title="Replicas"]', { hasText: /^1$/ }).waitFor();

  await showPath(page, '/tasks');
  await page.getByRole('link', { name: 'Running 2' }).click();
  await page.getByRole('row', { name: /naps .* 0 of 3 done, 2 running/ }).waitFor();
  assert.equal(await page.locator('tbody tr').count(), 1);
  await page.getByLabel('Select naps').check();
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel', exact: true }).click();
  await header.getByText('0 tasks running').waitFor();
});

test('a replica that its service has stopped is not shown as cancelled', async () => {
  await muster.muster('services', 'stop', 'web');
  await page.getByRole('link', { name: 'Replicas' }).click();
  await page.getByRole('row', { name: /web stopped the service was stopped/ }).waitFor();
  await showPath(page, '/events');
  await page.locator('li', { hasText: /stopped replica web/ }).waitFor();
});

test('the timeline of a cancelled array has the tasks that ran, and a bar leads to its task', async () => {
  const items = ['0', '0.0', '600', ...Array.from({ length: 900 }, (_, at) => String(601 + at))];
  const id = (
    await muster.muster(
      'map',
      '--detach',
      '--cpus',
      String((await json('nodes', 'list'))[0].cpus),
      'sleep {}',
      ':::',
      ...items,
    )
  ).trim();
  await showPath(page, `/arrays/${id}`);
  const timeline = page.getByRole('region', { name: 'Timeline' });
  await timeline.getByRole('link', { name: /^600: running/ }).waitFor();
  await page.getByRole('button', { name: 'Cancel…' }).click();
  await page.getByRole('button', { name: 'Cancel job array' }).click();
  await timeline.getByRole('link', { name: /^600: cancelled/ }).waitFor();
  await page.getByText(/^Took/).waitFor();
  assert.equal(await timeline.getByRole('link', { name: /: completed/ }).count(), 2);
  assert.equal(await timeline.getByText('only the latest').count(), 0);
  await timeline.getByRole('link', { name: /^600:/ }).click();
  await page.getByRole('complementary').getByRole('heading', { name: /sleep/ }).waitFor();
});

test('the wait before a rerun is shortened on the timeline, and does not count as time taken', async () => {
  const id = (
    await muster.muster('map', '--detach', '--name', 'twice', 'exit {}', ':::', '1')
  ).trim();
  const show = () => json('arrays', 'show', id);
  await until('the array has failed', async () => (await show()).state === 'failed');
  const waitMs = 4000;
  await sleep(waitMs);
  await showPath(page, `/arrays/${id}`);
  await page.getByRole('button', { name: 'Run 1 failed again' }).click();
  const lane = page.getByRole('group', { name: /2 attempts, 1 repeated$/ });
  const pause = await lane.getByTitle(/^No task ran for/).boundingBox();
  assert.ok(pause && pause.width < 0.05 * ((await lane.boundingBox())?.width ?? 0));
  await until('the rerun has failed', async () => (await show()).state === 'failed');
  const { created_at: createdAt, ended_at: endedAt, elapsed_ms: elapsedMs } = await show();
  assert.ok(elapsedMs <= Date.parse(endedAt) - Date.parse(createdAt) - waitMs + 1);
  await page.getByText(`Took ${duration(elapsedMs)}`).waitFor();
  assert.deepEqual(pageErrors, []);
});
