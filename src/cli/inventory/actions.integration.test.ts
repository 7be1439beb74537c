/** Tests the output of `muster gpus` and `muster nodes metrics`. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { sendData, startTestNode } from '../../client/testing.ts';
import type { GpuView, NodeMetricsView } from '../../core/nodes/api/nodes.ts';
import { runCliToCompletion } from '../testing.ts';

const busy: GpuView = {
  id: 0,
  model: 'GeForce RTX 2080 SUPER',
  uuid: 'GPU-0',
  state: 'ok',
  memory_total_bytes: 8 * 2 ** 30,
  memory_used_bytes: 2 ** 30,
  utilization: 8,
  temperature: 88,
  power_watts: 98.14,
  pcie: { max: '3.0 x 16', current: '1.0 x 16', bottleneck: '3.0 x 4', limited_by: '0000:00:01.0' },
  processes: [
    { pid: 7, name: 'python3', task_id: 't1', attempt: 1 },
    { pid: 8, name: 'Xorg', memory_bytes: 2 ** 20 },
  ],
  node: 'rig',
  node_id: 'n1',
  node_state: 'online',
  reserved_by: [{ task_id: 't1', memory_bytes: null }],
  nic_mbps: 2500,
  nic_max_mbps: 10_000,
  clock_drift_s: -0.02,
  network_bytes_per_s: null,
};
const lost: GpuView = {
  id: 1,
  model: '=cmd|\u001b[31m<script>\u202e',
  state: 'lost',
  problem: 'GPU is lost\u001b[2J',
  node: 'rig',
  node_id: 'n1',
  node_state: 'online',
  reserved_by: [],
  nic_mbps: null,
  nic_max_mbps: null,
  clock_drift_s: null,
  network_bytes_per_s: null,
};
const measured: NodeMetricsView = {
  now_ms: 0,
  node: 'rig',
  node_id: 'n1',
  metrics: { cpu_usage: 12.5 },
  gpus: [],
  loads: [{ task_id: 't1', attempt: 1, cpu_percent: 150, memory_bytes: 2 ** 20 }],
  recent: {
    at_ms: [1, 2, 3],
    series: { cpu_usage: [10, null, 20], network_in_bytes_per_s: [1024, 2048, 3072] },
  },
};

async function serving(t: TestContext, data: unknown): Promise<string> {
  const node = await startTestNode((_, response) => {
    const pagination = { page: 1, page_size: 100, total_items: 2, total_pages: 1, has_next: false };
    sendData(response, data, Array.isArray(data) ? pagination : undefined);
  });
  t.after(() => node.close());
  return node.home;
}

test('the GPU table shows each GPU’s state and users', async (t) => {
  const home = await serving(t, [busy]);
  const { stdout } = await runCliToCompletion(['gpus'], { home });
  assert.equal(
    stdout,
    [
      'NODE  GPU  MODEL                   STATE       MEMORY  UTIL   TEMP  POWER  PCIE     NIC   CLOCK  USED BY              UUID',
      'rig     0  GeForce RTX 2080 SUPER  ok     1 GiB/8 GiB   8 %  88 °C   98 W  3.0 x 4  2.5G  ✓      t1, Xorg (8, 1 MiB)  GPU-0',
      '',
    ].join('\n'),
  );
});

test('text from a GPU or its driver cannot inject escape sequences or formulas', async (t) => {
  const home = await serving(t, [lost]);
  for (const format of ['table', 'json', 'csv', 'tsv']) {
    const { stdout } = await runCliToCompletion(['gpus', '--format', format], { home });
    assert.doesNotMatch(stdout, /\p{Cc}(?<![\n\t])|\u202e/u, format);
    if (format === 'csv') assert.doesNotMatch(stdout, /(^|,)=cmd/m);
  }
  const { stdout } = await runCliToCompletion(['gpus'], { home });
  assert.match(stdout, /lost: GPU is lost\\x1b\[2J/);
});

test('metrics are summarised, followed by per-task usage', async (t) => {
  const home = await serving(t, measured);
  const { stdout } = await runCliToCompletion(['metrics', 'rig'], { home });
  assert.equal(
    stdout,
    [
      'METRIC          NOW      MIN     MEAN      MAX',
      'cpu usage      20 %     10 %     15 %     20 %',
      'network in  3 KiB/s  1 KiB/s  2 KiB/s  3 KiB/s',
      '',
      'TASK  ATTEMPT      CPU  MEMORY',
      't1          1  150.0 %   1 MiB',
      '',
    ].join('\n'),
  );
});
