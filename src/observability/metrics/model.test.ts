/** Tests the Prometheus text format and the naming of metrics. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { exportedMetrics, exposition, Histogram } from './model.ts';

test('each metric is written with its help, type and samples, in definition order', () => {
  const text = exposition([
    { name: 'muster_nodes', value: 1, labels: { state: 'offline' } },
    { name: 'muster_uptime_seconds', value: 1.5, labels: {} },
    { name: 'muster_nodes', value: 2, labels: { state: 'online' } },
  ]);
  assert.equal(
    text,
    [
      '# HELP muster_uptime_seconds Time since the controller started.',
      '# TYPE muster_uptime_seconds gauge',
      'muster_uptime_seconds 1.5',
      '# HELP muster_nodes Nodes in each state.',
      '# TYPE muster_nodes gauge',
      'muster_nodes{state="offline"} 1',
      'muster_nodes{state="online"} 2',
      '',
    ].join('\n'),
  );
});

test('a histogram has cumulative buckets, a sum and a count', () => {
  const histogram = new Histogram([0.1, 1]);
  for (const seconds of [0.05, 0.1, 0.5, 7]) histogram.observe(seconds);
  const name = 'muster_http_request_duration_seconds';
  const text = exposition([{ name, value: histogram.value, labels: { route: '/x' } }]);
  assert.deepEqual(text.split('\n').slice(2), [
    `${name}_bucket{route="/x",le="0.1"} 2`,
    `${name}_bucket{route="/x",le="1"} 3`,
    `${name}_bucket{route="/x",le="+Inf"} 4`,
    `${name}_sum{route="/x"} 7.65`,
    `${name}_count{route="/x"} 4`,
    '',
  ]);
});

test('NaN, infinities and large numbers use Prometheus notation', () => {
  const written = [NaN, Infinity, -Infinity, 1e21].map((value) =>
    exposition([{ name: 'muster_queue_depth', value, labels: {} }])
      .split(' ')
      .at(-1),
  );
  assert.deepEqual(written, ['NaN\n', '+Inf\n', '-Inf\n', '1e+21\n']);
});

test('a hostile label value is escaped', async () => {
  const model = 'a"} 1\nevil{x="\\\u202e\u001b[31m';
  const text = exposition([{ name: 'muster_gpu_ok', value: 1, labels: { model } }]);
  assert.equal(
    text.split('\n')[2],
    String.raw`muster_gpu_ok{model="a\"} 1\\nevil{x=\"\\\\u{202e}\\x1b[31m"} 1`,
  );
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (label) => {
      const line = exposition([{ name: 'muster_gpu_ok', value: 1, labels: { label } }]);
      assert.match(line, /^#.*\n#.*\nmuster_gpu_ok\{label="(?:[^"\\\n]|\\["\\])*"\} 1\n$/);
    }),
  );
});

test('metric names follow Prometheus conventions for units and the _total suffix', () => {
  for (const [name, { type, help }] of Object.entries(exportedMetrics)) {
    assert.match(name, /^muster_[a-z][a-z0-9_]*[a-z0-9]$/);
    assert.equal(name.endsWith('_total'), type === 'counter', name);
    assert.doesNotMatch(name, /_(percent|ms|mb|gb|mbps)(_|$)/, name);
    assert.match(help, /^[^\n\\]+\.$/, name);
  }
});
