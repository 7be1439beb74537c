/** Tests of the site's sidebar, link check and charts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { benchmarkCharts } from './benchmark-charts.ts';
import { brokenLinks } from './broken-links.ts';
import { sidebarOf } from './sidebar.ts';

test('the sidebar follows the index, which must list every page', () => {
  const index = '# Index\n\n## Guides\n\n- [Tasks](guides/tasks.md)\n';
  assert.deepEqual(sidebarOf(index, ['README.md', 'guides/tasks.md']), [
    { text: 'Guides', collapsed: false, items: [{ text: 'Tasks', link: '/guides/tasks.md' }] },
  ]);
  assert.throws(() => sidebarOf(index, ['guides/new.md']), /contents\.md: guides\/new\.md/);
});

test('missing pages, missing anchors and resources on other hosts are reported', () => {
  const valid = ['../', '/docs/index.html#top', '/signin', 'https://example.org/'];
  const broken = ['gone.html', '../index.html#gone', '#gone'];
  const links = [...valid, ...broken].map((href) => `<a class="x" href="${href}">`).join('');
  const files = new Map([
    ['index.html', Buffer.from('<h1 id="top">')],
    ['guides/a.html', Buffer.from(`${links}<img src="https://example.org/a.png">`)],
  ]);
  assert.deepEqual(
    brokenLinks(files),
    [...broken, 'https://example.org/a.png'].map((link) => `guides/a.html: ${link}`),
  );
});

test('a chart scales its bars to the largest value or goal, and marks missed goals', () => {
  const figures = [
    { name: 'slow', value: 10, unit: 'ms', goal: { max: 5 } },
    { name: 'fast', value: 2, unit: 'ms', goal: { max: 20 } },
  ] as const;
  const chart = benchmarkCharts({ start: { date: '2026-01-01', cores: 2, figures } });
  assert.match(chart, /slow.*goal ≤ 5 ms, missed.*width="50\.0%".*x1="25\.0%"/);
  assert.match(chart, /fast.*goal ≤ 20 ms, met.*width="10\.0%".*x1="100\.0%"/);
});
