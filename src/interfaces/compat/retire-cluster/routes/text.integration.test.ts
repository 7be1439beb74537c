/** Tests of the `/text/*` routes and their plain text, CSV and TSV formats. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../../daemon/testing/setup.ts';
import { type Column, renderRows } from './text.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');

const read = (path: string, accept?: string) =>
  client.call('GET', path, { key, ...(accept !== undefined && { headers: { accept } }) });

test('devices are listed as pipe-separated lines without a header, or as CSV or TSV with one', async () => {
  const plain = await read('/text/devices');
  assert.equal(plain.headers['content-type'], 'text/plain; charset=utf-8');
  assert.match(plain.text, /^first\|\w+\|-\|-\|0\n$/);
  const csv = await read('/text/devices', 'text/csv');
  assert.equal(csv.headers['content-type'], 'text/csv; charset=utf-8');
  assert.match(csv.text, /^id,status,cpu,memory,tasks\nfirst,\w+,,,0\n$/);
  const tsv = await read('/text/devices', 'text/tab-separated-values, */*;q=0.1');
  assert.match(tsv.text, /^id\tstatus\tcpu\tmemory\ttasks\nfirst\t\w+\t\t\t0\n$/);
  assert.equal((await read('/text/devices?status=online')).text, '');
});

test('the status has six lines with the labels that scripts expect', async () => {
  const { text } = await read('/text/status');
  const names = text
    .trimEnd()
    .split('\n')
    .map((line) => line.split(':', 1)[0]);
  assert.deepEqual(names, ['STATUS', 'NODES', 'CPU', 'MEMORY', 'TASKS', 'UPTIME']);
  assert.match(text, /^NODES: 0\/1 online$/m);
  const csv = (await read('/text/status', 'text/csv')).text.split('\n');
  assert.equal(csv[0]?.split(',').length, csv[1]?.split(',').length);
});

test('special characters in names cannot break out of their line or cell', async () => {
  const name = '=cmd|"x",\t\u202e\u001b[31m';
  const json = { command: ['echo', '@SUM(A1)'], name, queue_if_unsatisfiable: true };
  assert.equal((await client.call('POST', '/api/v1/tasks', { key, json })).status, 201);
  const plain = (await read('/text/tasks')).text;
  assert.equal(plain.trimEnd().split('\n').length, 1);
  assert.equal(plain.split('|').length, 8);
  assert.ok(plain.includes('=cmd\\x7c"x",\\t\\u{202e}\\x1b[31m'));
  const csv = (await read('/text/tasks', 'text/csv')).text;
  assert.ok(csv.includes(`"'=cmd|""x"",\\t\\u{202e}\\x1b[31m"`), csv);
  const tsv = (await read('/text/tasks', 'text/tab-separated-values')).text.trimEnd().split('\n');
  assert.deepEqual(
    tsv.map((line) => line.split('\t').length),
    [8, 8],
  );
});

test('formulas are escaped with an apostrophe, and numbers are not', () => {
  const columns: readonly Column<string | number>[] = [{ key: 'x', value: (row) => row }];
  const rows = ['=1+1', '+1', '-1', '@x', -1, 'a,b', 'plain'];
  const csv = renderRows('csv', columns, rows).trimEnd().split('\n');
  assert.deepEqual(csv, ['x', "'=1+1", "'+1", "'-1", "'@x", '-1', '"a,b"', 'plain']);
});

test('GPUs and events are listed, and an empty list is valid', async () => {
  assert.equal((await read('/text/gpus')).text, '');
  assert.match((await read('/text/gpus', 'text/csv')).text, /^node,id,status,model,/);
  const logs = await read('/text/logs');
  assert.equal(logs.status, 200);
  for (const line of logs.text.split('\n').filter((each) => each !== '')) {
    assert.match(line, /^\[\d{4}-.+Z\] (INFO|WARNING): \w/);
  }
  assert.match(logs.text, /INFO: task\./);
});

test('errors are plain text, and the routes require authentication', async () => {
  for (const path of ['status', 'devices', 'tasks', 'gpus', 'logs']) {
    const response = await client.call('GET', `/text/${path}`);
    assert.equal(response.status, 401, path);
    assert.match(response.text, /^ERROR: .*\nCode: UNAUTHENTICATED\n/);
    assert.equal(response.headers['content-type'], 'text/plain; charset=utf-8');
  }
  const wrong = await read('/text/devices?status=great');
  assert.equal(wrong.status, 400);
  assert.match(wrong.text, /^ERROR: /);
});
