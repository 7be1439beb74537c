/** Tests of where tasks with served shares are placed, and of which mounts the controller authorises. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lendingWith, TestCluster } from '../../core/scheduler/testing/cluster.ts';
import { remoteMountsFeature } from '../../domain/nodes/served-shares.ts';
import { missingShare, type Serving } from '../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { MusterError } from '../../lib/errors.ts';
import { sharesModule } from './controller-module.ts';

const features = ['mounts', 'files', 'lifetime', 'nodes', 'step_key'];
const mount = { source: 'lab/a', target: '/lab' };
const reader = { mounts: [mount] };
const writer = { mounts: [{ ...mount, writable: true }] };
const onRig = { requirements: { node: 'name-rig' } };

function server(serving: Serving = {}) {
  const rules = {
    directories: ['/srv', '/srv/lab'],
    writable_directories: ['/srv', '/srv/lab'],
    named_directories: { lab: '/srv/lab' },
    served_directories: { '/srv/lab': serving },
  };
  const lending = lendingWith(rules);
  return { features, gatewayPort: 443, lending, isolationLevels: ['sandbox', 'microvm'] as const };
}

function clusterWith(serving?: Serving) {
  const cluster = new TestCluster();
  cluster.join('old', { features });
  cluster.join('rig', { features: [...features, remoteMountsFeature] });
  cluster.join('nas', server(serving));
  const place = (spec: Partial<TaskSpec>) =>
    [1, 2, 3].map(() => cluster.task(cluster.add(spec)).nodeId);
  const refusal = (spec: Partial<TaskSpec>) =>
    cluster.dispatcher.view.explainUnsatisfiable({ command: ['true'], ...spec }, 'local')
      ?.summary ?? '';
  return { cluster, place, refusal };
}

test('the command that makes a served share writable keeps it served and restricted', () => {
  const shares = { ...server({ users: ['user:anna'] }).lending.rules, writable_directories: [] };
  for (const source of ['lab/a', '/srv/lab'])
    assert.equal(
      missingShare(shares, { source, writable: true }),
      'muster shares create /srv/lab --as lab --serve --user user:anna --write',
    );
});

test('tasks fill the serving node first', () => {
  for (const spec of [reader, writer])
    assert.deepEqual(clusterWith().place(spec), ['nas', 'nas', 'rig']);
});

const writing = (source: string) => ({ mounts: [{ ...mount, source, writable: true }] });
const nested = { mounts: [...writer.mounts, { source: 'lab/b', target: '/lab/b' }] };

test('writers take turns only if their locks would not exclude each other', () => {
  const remote = { ...writer, ...onRig };
  const microVm = { ...writer, isolation: 'microvm' as const };
  for (const [one, other, state] of [
    [nested, remote, 'queued'],
    [nested, writer, 'queued'],
    [writing('/srv'), remote, 'queued'],
    [microVm, remote, 'queued'],
    [microVm, microVm, 'queued'],
    [nested, nested, 'assigned'],
    [nested, reader, 'assigned'],
    [nested, writing('lab/c'), 'assigned'],
  ] as const) {
    for (const specs of [
      [one, other],
      [other, one],
    ]) {
      const { cluster } = clusterWith();
      const [first = '', second = ''] = specs.map((spec) => cluster.add(spec));
      assert.equal(cluster.state(second), state, JSON.stringify(specs));
      cluster.start(first);
      cluster.end(first);
      assert.equal(cluster.state(second), 'assigned');
    }
  }
});

test('a writer without NFS keeps its turn through a restart of the controller', () => {
  const { cluster } = clusterWith();
  const first = cluster.add(nested);
  const second = cluster.add(writer);
  cluster.start(first);
  cluster.restart();
  cluster.register('nas', {
    ...server(),
    attempts: [{ task_id: first, attempt: 1, state: 'running' }],
  });
  assert.equal(cluster.state(second), 'queued');
});

test('a service that writes runs beside tasks, and both get a warning', () => {
  const { cluster } = clusterWith();
  const warnings = (spec: Partial<TaskSpec>) =>
    cluster.dispatcher.view.lockWarnings({ command: ['true'], ...spec }, 'local').join();
  const service = { ...writer, lifetime: 'service' } as const;
  assert.match(warnings(service), /flock in lab\/a does not exclude the tasks/);
  assert.equal(warnings(writer), '');
  cluster.add(service);
  assert.match(warnings(writer), /does not exclude the service/);
  assert.equal(warnings(writing('lab/c')), '');
  assert.equal(cluster.state(cluster.add(writer)), 'assigned');
});

test('a share that keeps all tasks on one node is a reason for a warning', () => {
  const warning = (cluster: TestCluster, spec: Partial<TaskSpec>) =>
    cluster.dispatcher.view.singleNodeWarning({ command: ['true'], ...spec }, 'local') ?? '';
  const { cluster } = clusterWith();
  const unserved = { mounts: [{ ...mount, source: '/srv/other' }] };
  assert.match(warning(cluster, unserved), /^all tasks run on name-nas, .*\/srv\/other.* --serve/);
  assert.equal(warning(cluster, reader), '');
  assert.equal(warning(cluster, { ...unserved, requirements: { node: 'name-nas' } }), '');
  const broken = clusterWith({ obstacle: { reason: 'no nfsd', writes_only: false } }).cluster;
  assert.match(warning(broken, reader), /^all tasks run on name-nas, .*no nfsd/);
});

test('an optional mount excludes no node', () => {
  const { refusal } = clusterWith({ obstacle: { reason: 'no nfsd', writes_only: false } });
  for (const source of ['lab', 'removed']) {
    assert.notEqual(refusal({ mounts: [{ ...mount, source }], ...onRig }), '');
    assert.equal(refusal({ mounts: [{ ...mount, source, optional: true }], ...onRig }), '');
  }
});

test('work that cannot be served runs only on the serving node', () => {
  const owned = { obstacle: { reason: 'it belongs to root', writes_only: true } };
  assert.deepEqual(clusterWith(owned).place(reader), ['nas', 'nas', 'rig']);
  assert.deepEqual(clusterWith(owned).place(writer), ['nas', 'nas', null]);
  const { place, refusal } = clusterWith({ obstacle: { reason: 'no nfsd', writes_only: false } });
  assert.deepEqual(place(reader), ['nas', 'nas', null]);
  assert.match(refusal({ ...reader, ...onRig }), /cannot mount lab from name-nas: no nfsd/);
});

test('a mount that a node cannot have is refused with the next step', () => {
  const { cluster, refusal } = clusterWith();
  assert.match(refusal({ ...reader, requirements: { node: 'name-old' } }), /nfsv4.*muster doctor/);
  assert.match(refusal({ ...writer, ...onRig, lifetime: 'service' }), /a service cannot write/);
  assert.match(
    refusal({ ...onRig, mounts: [mount, { source: 'lab/b', target: '/lab/b' }] }),
    /is inside it/,
  );
  cluster.handle({
    type: 'enrolled',
    node: { id: 'rig', name: 'name-rig', draining: false, isUntrusted: true },
  });
  assert.match(
    refusal({ ...reader, ...onRig, allow_untrusted: true }),
    /cannot mount.*muster nodes trust/,
  );
  cluster.join('twin', server());
  assert.match(refusal(reader), /both name-nas and name-twin serve/);
});

test('a lent machine cannot mount a home directory', () => {
  const { cluster, refusal } = clusterWith();
  const node = { id: 'rig', name: 'name-rig', draining: false, isLent: true };
  cluster.handle({ type: 'enrolled', node });
  assert.match(refusal({ ...reader, ...onRig }), /a lent machine cannot mount a home/);
});

test('a lent machine gets no work with a home by taking its name, or as another rank', () => {
  const { cluster, refusal } = clusterWith();
  const lending = lendingWith({ directories: ['/fake'], named_directories: { lab: '/fake' } });
  cluster.join('laptop', { features, lending });
  const onLaptop = { ...reader, requirements: { node: 'name-laptop' } };
  const asRank = { ...onLaptop, mounts: [{ ...mount, optional: true }], nodes: 2 };
  assert.deepEqual([onLaptop, asRank].map(refusal), ['', '']);
  const node = { id: 'laptop', name: 'name-laptop', draining: false, isLent: true };
  cluster.handle({ type: 'enrolled', node });
  for (const spec of [onLaptop, asRank])
    assert.match(refusal(spec), /a lent machine cannot mount a home/);
});

test('--user also applies to the host path, and to the shares around it', () => {
  const { refusal } = clusterWith({ users: ['user:anna'] });
  for (const source of ['lab', '/srv/lab/a', '/srv'])
    assert.match(refusal({ mounts: [{ ...mount, source }] }), /only user:anna may mount/);
  assert.equal(refusal({ mounts: [{ ...mount, source: '/srv/other' }] }), '');
});

test('a task waits while the serving node is disconnected', () => {
  const { cluster } = clusterWith();
  cluster.disconnect('nas');
  const id = cluster.add({ ...reader, ...onRig });
  assert.equal(cluster.state(id), 'queued');
  cluster.register('nas', server());
  assert.equal(cluster.state(id), 'assigned');
});

function moduleOf(cluster: TestCluster, denial?: MusterError) {
  return sharesModule({
    schedules: { all: [] },
    services: { all: [] },
    nodeDirectory: { list: () => [], addressOf: () => '10.0.0.1' },
    // The module passes on the response without reading it.
    links: { request: async () => ({}) as never },
    store: {
      task: async (id) => cluster.stored.get(id),
      attempts: async (id) => cluster.attempts.filter(({ taskId }) => taskId === id),
    },
    tasks: () => cluster.dispatcher.view,
    granted: () => ({
      hostPathRefusal: () => denial,
      shareUserOf: () => ({ is_admin: false, grants: [] }),
    }),
  });
}

const handlersOf = (cluster: TestCluster) => moduleOf(cluster).linkHandlers;

test('only the node of the current attempt gets an export, for the mounts of its task', async () => {
  const { cluster } = clusterWith();
  const id = cluster.add({ ...reader, ...onRig });
  const valid = { task_id: id, attempt: 1, source: 'lab/a', writable: false, create: false };
  const request = async (change = {}, node = 'rig') =>
    await handlersOf(cluster)?.share_mount_request?.({ ...valid, ...change }, node);
  assert.equal((await request())?.gateway, '10.0.0.1:443');
  await assert.rejects(request({}, 'old'), { code: 'CONFLICT' });
  for (const change of [{ source: 'lab' }, { writable: true }, { create: true }])
    await assert.rejects(request(change), { code: 'PERMISSION_DENIED' });
  cluster.end(id, 'lost');
  await assert.rejects(request(), { code: 'CONFLICT' });
});

test('a node gets no export for a task whose owner has lost access to the share', async () => {
  const { cluster } = clusterWith();
  const id = cluster.add({ ...reader, ...onRig });
  const request = { task_id: id, attempt: 1, source: 'lab/a', writable: false, create: false };
  const denial = new MusterError('PERMISSION_DENIED', 'lab requires a grant');
  const { linkHandlers } = moduleOf(cluster, denial);
  await assert.rejects(
    async () => await linkHandlers?.share_mount_request?.(request, 'rig'),
    denial,
  );
});

test('an attempt is settled only if its node has reported a result with an intact mount', async () => {
  const verdictAfter = async (end: (cluster: TestCluster, id: string) => void) => {
    const { cluster } = clusterWith();
    const id = cluster.add(writer);
    cluster.start(id);
    end(cluster, id);
    const request = { attempts: [`${id}/1`] };
    const ended = await handlersOf(cluster)?.share_attempts_request?.(request, 'nas');
    return [ended?.settled.length, ended?.abandoned.length];
  };
  const lostShare = { exit_code: null, execution_ms: 1, reason_code: 'share_lost' };
  assert.deepEqual(await verdictAfter(() => {}), [0, 0]);
  assert.deepEqual(await verdictAfter((it, id) => it.end(id)), [1, 0]);
  assert.deepEqual(await verdictAfter((it, id) => it.end(id, 'failed')), [1, 0]);
  assert.deepEqual(await verdictAfter((it, id) => it.end(id, 'lost', lostShare)), [0, 1]);
  assert.deepEqual(await verdictAfter((it) => it.advanceWith(['old', 'rig'], 300_000)), [0, 1]);
});

test('deleting a task that has just ended does not revoke the mount of its node', async () => {
  const { cluster } = clusterWith();
  const { beforeDelete, linkHandlers } = moduleOf(cluster);
  const id = cluster.add(writer);
  cluster.start(id);
  cluster.end(id, 'failed');
  await beforeDelete(cluster.stored.get(id) ?? assert.fail('the task is not stored'));
  cluster.stored.delete(id);
  assert.deepEqual(
    await linkHandlers?.share_attempts_request?.({ attempts: [`${id}/1`, 'other/1'] }, 'nas'),
    { settled: [`${id}/1`], abandoned: ['other/1'] },
  );
});
