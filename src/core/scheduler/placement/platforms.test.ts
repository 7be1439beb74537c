/** Tests which tasks the scheduler places on Windows and macOS nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { TestCluster } from '../testing/cluster.ts';
import { features } from './demand.ts';
import { defaultPolicy } from './node-policy.ts';

const policy = { ...defaultPolicy, allow_unisolated: true };

/** The node that gets the task, in a cluster with one node of each given platform. */
function nodeFor(spec: Partial<TaskSpec>, platforms = ['windows', 'darwin']): string | undefined {
  const cluster = new TestCluster();
  for (const platform of platforms) {
    const supported = platform === 'linux' ? features : [];
    cluster.join(platform, { platform, features: supported, isolationLevels: ['none'], policy });
  }
  cluster.submit(spec);
  return cluster
    .sent()
    .find((line) => line.includes(': assign '))
    ?.split(':')[0];
}

test('a task runs on Windows or macOS only if it names the platform or the node', () => {
  assert.equal(nodeFor({}), undefined);
  assert.equal(nodeFor({}, ['windows', 'linux']), 'linux');
  assert.equal(nodeFor({ requirements: { node: 'cpus>1' } }), undefined);
  assert.equal(nodeFor({ requirements: { node: '-os:windows' } }), undefined);
  assert.equal(nodeFor({ requirements: { platform: 'darwin' } }), 'darwin');
  assert.equal(
    nodeFor({ requirements: { node: 'name-windows' } }, ['linux', 'windows']),
    'windows',
  );
  assert.equal(nodeFor({ requirements: { node: 'os:windows' } }, ['linux', 'windows']), 'windows');
});

test('work that needs Linux is not placed on Windows, even on request', () => {
  const requirements = { platform: 'windows' };
  const specs: Partial<TaskSpec>[] = [
    { lifetime: 'service' },
    { terminal: true },
    { image: 'alpine' },
    { ports: { http: {} } },
    { limits: { pids: 10 } },
    { limits: { cpus: 1 } },
    { limits: { memory_bytes: 1 << 30 } },
    { limits: { file_size_bytes: 0 } },
  ];
  for (const spec of specs)
    assert.equal(nodeFor({ ...spec, requirements }), undefined, JSON.stringify(spec));
  assert.equal(nodeFor({ limits: { output_bytes: 1000 }, requirements }), 'windows');
});
