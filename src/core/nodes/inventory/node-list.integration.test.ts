/** Tests `/stream/node-list` and `GET /members/search` in a cluster of 10,000 nodes. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { TableMirror } from '../../../client/table-mirror.ts';
import { type TestCluster, testCluster } from '../../../daemon/testing/cluster.ts';
import type {
  LiveListEvent,
  TableSnapshot,
  TableUpdate,
} from '../../../platform/http/model/live-table.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import type { ListedNodeView, NodeListTotals } from './api.ts';
import { spareNode } from './testing/spare-node.ts';

const spares = 10_000;
let cluster: TestCluster;
let client: TestClient;
let key: string;

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  key = await cluster.key('viewer');
  for (let index = 0; index < spares; index += 1)
    cluster.nodeDirectory.update({ ...spareNode(index), labels: { rack: String(index % 100) } });
});
after(async () => {
  await client.close();
  await cluster.stop();
});

/** Reads one event of the stream. */
async function read<Table extends TableSnapshot | TableUpdate>(query: string) {
  const { status, text } = await client.call('GET', `/stream/node-list?limit=1&${query}`, { key });
  assert.equal(status, 200, text);
  const { tables }: LiveListEvent<Table> = JSON.parse(text.slice(text.indexOf('{')));
  return { tables, bytes: text.length, id: /^id: (.*)$/m.exec(text)?.[1] };
}

async function page(query: string) {
  const { tables, ...event } = await read<TableSnapshot>(query);
  assert.ok(tables['nodes'] && tables['totals']);
  const [totals] = new TableMirror<NodeListTotals>(tables['totals']).rows;
  return { ...event, nodes: new TableMirror<ListedNodeView>(tables['nodes']), totals };
}

const namesOf = ({ rows }: TableMirror<ListedNodeView>) =>
  rows.toSorted((a, b) => a.position - b.position).map(({ name }) => name);

test('the size of a page does not depend on the size of the cluster', async () => {
  for (const list of ['allocation', 'hardware']) {
    const { nodes, totals, bytes } = await page(`list=${list}&page_size=50`);
    assert.equal(nodes.rows.length, 50);
    assert.deepEqual([totals?.nodes, totals?.total_items], [spares + 1, spares + 1]);
    assert.ok(bytes < 30_000, `${bytes} bytes`);
  }
});

test('the filter and the sort order apply to the whole cluster', async () => {
  const { nodes, totals } = await page('filter=rack:7&sort=-name&page_size=2&page=2');
  assert.deepEqual(namesOf(nodes), ['spare-9707', 'spare-9607']);
  assert.deepEqual([totals?.nodes, totals?.total_items], [spares + 1, 100]);
  assert.deepEqual(namesOf((await page('filter=spare-9999&sort=trend')).nodes), ['spare-9999']);
  assert.deepEqual(namesOf((await page('page=101&filter=rack:7')).nodes), []);
});

test('a node that starts to match enters the page through an update', async () => {
  const query = 'filter=rack:8&page_size=2';
  const { nodes, id } = await page(query);
  assert.deepEqual(namesOf(nodes), ['spare-8', 'spare-108']);
  cluster.nodeDirectory.update({ ...spareNode(50), labels: { rack: '8' } });
  let since = id;
  while (!namesOf(nodes).includes('spare-50')) {
    const update = await read<TableUpdate>(`${query}&since=${since}`);
    assert.ok(update.bytes < 2000, `${update.bytes} bytes`);
    nodes.apply(update.tables['nodes'] ?? {});
    since = update.id;
  }
  assert.deepEqual(namesOf(nodes), ['spare-8', 'spare-50']);
});

test('an invalid filter, sort order or page size is rejected', async () => {
  const queries = [
    'filter=cpu>much',
    `filter=${'a+'.repeat(13)}`,
    'sort=constructor',
    'page_size=101',
  ];
  for (const path of ['/stream/node-list', '/api/v1/members/search']) {
    for (const query of queries)
      assert.equal((await client.call('GET', `${path}?${query}`, { key })).status, 400, query);
  }
});
