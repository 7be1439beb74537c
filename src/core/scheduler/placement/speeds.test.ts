/** Tests how the speeds that nodes report become differences that placement acts on. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeSpeeds, noSpeeds, type Reporter, slownessOf } from './speeds.ts';

type Node = Partial<Reporter>;
const set = (value: number): Node => ({ speed: { value, is_measured: false } });
const measured = (value: number, cpuModel: string): Node => ({
  speed: { value, is_measured: true },
  cpuModel,
});
const untrusted = (node: Node): Node => ({ ...node, isUntrusted: true });
const older: Node = {};

const cases: readonly (readonly [string, readonly Node[], readonly number[]])[] = [
  ['large differences count', [set(1), set(0.4), set(0.125)], [1, 2.5, 8]],
  ['small differences count as none', [set(1), set(0.7), set(0.9)], [1, 1, 1]],
  ['small differences do not add up', [set(1), set(0.7), set(0.5), set(0.4)], [1, 1, 2, 2]],
  ['an older node is typical', [set(1), older, set(0.5), set(0.25)], [1, 2, 2, 4]],
  ['nodes without reports are equal', [older, older], [1, 1]],
  ['noise on one CPU model is ignored', [measured(1, 'N100'), measured(0.5, 'N100')], [1, 1]],
  ['different CPU models are compared', [measured(1, 'Ryzen'), measured(0.5, 'N100')], [1, 2]],
  [
    'a generic model hides no large difference',
    [measured(1, 'KVM'), measured(0.25, 'KVM')],
    [1, 4],
  ],
  ['an untrusted node is at most typical', [set(1), untrusted(set(100))], [1, 1]],
  ['an untrusted node may be slow', [set(1), untrusted(set(0.25))], [1, 4]],
  [
    'untrusted nodes do not move the median',
    [set(1), ...[50, 60].map(set).map(untrusted)],
    [1, 1, 1],
  ],
  ['an absurd report is limited', [set(100), set(1), set(1)], [1, 16, 16]],
];

for (const [name, reports, expected] of cases) {
  test(name, () => {
    const nodes = reports.map((report, at) => ({
      id: String(at),
      isUntrusted: false,
      speed: null,
      cpuModel: undefined,
      ...report,
    }));
    const table = new NodeSpeeds(() => nodes).tableFor(noSpeeds, true);
    assert.deepEqual(
      nodes.map((node) => slownessOf(node, table)),
      expected,
    );
  });
}

test('a CPU quota counts even between nodes with the same CPU model', () => {
  const node = { isUntrusted: false, cpuModel: 'same' };
  const speeds = new NodeSpeeds(() => [
    { ...node, id: 'host', speed: { value: 2, is_measured: true } },
    { ...node, id: 'container', speed: { value: 0.9, is_measured: true, quota_share: 0.5 } },
  ]);
  assert.deepEqual([...speeds.reported.values()], [2, 1]);
});
