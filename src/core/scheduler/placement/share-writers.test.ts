/** Tests that the scheduler gives each path of a single-writer share to one task at a time. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lendingWith, TestCluster } from '../testing/cluster.ts';

function sharing(path: string, hasSingleWriter: boolean) {
  const rules = {
    directories: ['/mnt', path],
    writable_directories: ['/mnt', path],
    single_writer_directories: hasSingleWriter ? [path] : [],
    named_directories: { nfs: path },
  };
  return { features: ['mounts', 'files', 'nodes', 'step_key'], lending: lendingWith(rules) };
}

const mounting = (source: string, writable = true) => ({
  mounts: [{ source, target: '/data', writable }],
});
const on = (node: string) => ({ requirements: { node: `name-${node}` } });

/** Only node `a` restricts the share. */
function twoNodes() {
  const cluster = new TestCluster();
  cluster.join('a', sharing('/mnt/a', true));
  cluster.join('b', sharing('/mnt/b', false));
  return cluster;
}

test('a writer excludes the writers of overlapping paths, under any name and on any node', () => {
  for (const [spec, state] of [
    [mounting('nfs'), 'queued'],
    [mounting('nfs/db/file'), 'queued'],
    [mounting('/mnt'), 'queued'],
    [{ ...mounting('/mnt/b/db'), ...on('b') }, 'queued'],
    [mounting('nfs/db2'), 'assigned'],
    [mounting('nfs/db', false), 'assigned'],
  ] as const) {
    const cluster = twoNodes();
    cluster.add({ ...mounting('nfs/db'), ...on('a') });
    assert.equal(cluster.state(cluster.add(spec)), state, JSON.stringify(spec));
  }
});

test('waiting writers run in turn, and together once the restriction is lifted', () => {
  const cluster = twoNodes();
  const first = cluster.add({ ...mounting('nfs'), ...on('a') });
  const others = [1, 2].map(() => cluster.add({ ...mounting('nfs'), ...on('b') }));
  const states = () => others.map((id) => cluster.state(id));
  cluster.start(first);
  cluster.end(first);
  assert.deepEqual(states(), ['assigned', 'queued']);
  cluster.register('a', sharing('/mnt/a', false));
  assert.deepEqual(states(), ['assigned', 'assigned']);
});

test('a writer on a silent node keeps its path, also after a restart of the controller', () => {
  const cluster = new TestCluster();
  cluster.join('a', sharing('/mnt/a', true));
  const first = cluster.add(mounting('nfs'));
  const second = cluster.add(mounting('nfs'));
  cluster.start(first);
  cluster.join('b', sharing('/mnt/b', true));
  cluster.restart();
  cluster.register('b', sharing('/mnt/b', true));
  cluster.advanceWith(['b'], 30 * 60_000);
  assert.deepEqual([cluster.task(first).nodeId, cluster.state(second)], ['a', 'queued']);
});

test('a multi-node job that writes to such a share is refused with the next step', () => {
  for (const source of ['nfs', '/mnt']) {
    const spec = { command: ['true'], nodes: 2, ...mounting(source) };
    const refusal = twoNodes().dispatcher.view.explainUnsatisfiable(spec, 'local');
    assert.match(refusal?.summary ?? '', /every rank would write to \S+, .*--no-locks/, source);
  }
});

test('a writer that is cancelled on a silent node keeps its path until the node reports or is removed', () => {
  const cluster = twoNodes();
  const first = cluster.add({ ...mounting('nfs'), ...on('a') });
  const second = cluster.add({ ...mounting('nfs'), ...on('b') });
  cluster.start(first);
  cluster.cancel(first);
  cluster.advanceWith(['b'], 30 * 60_000);
  assert.deepEqual([cluster.state(first), cluster.state(second)], ['running', 'queued']);
  cluster.handle({ type: 'remove', nodeId: 'a' });
  cluster.commit();
  assert.deepEqual([cluster.state(first), cluster.state(second)], ['cancelled', 'assigned']);
});

test('a writer keeps its path when its share is renamed or removed', () => {
  const named = (path: string, names: readonly string[]) => {
    const { features, lending } = sharing(path, true);
    const named_directories = Object.fromEntries(names.map((name) => [name, path]));
    return { features, lending: { ...lending, rules: { ...lending.rules, named_directories } } };
  };
  for (const [source, nameOnA, nameOnB] of [
    ['nfs/db', ['new'], 'new'],
    ['/mnt/a/db', [], 'nfs'],
  ] as const) {
    const cluster = twoNodes();
    const first = cluster.add({ ...mounting(source), ...on('a') });
    cluster.start(first);
    const attempts = [{ task_id: first, attempt: 1, state: 'running' as const }];
    cluster.register('a', { ...named('/mnt/a', nameOnA), attempts });
    cluster.register('b', named('/mnt/b', [nameOnB]));
    const second = cluster.add({ ...mounting(nameOnB), ...on('b') });
    assert.deepEqual([cluster.state(first), cluster.state(second)], ['running', 'queued'], source);
    assert.ok(cluster.dispatcher.view.isHeldByWriter(second));
    cluster.end(first);
    assert.equal(cluster.state(second), 'assigned');
  }
});
