/** Tests of where tasks with served shares are placed, and of which tunnels the controller authorises. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lendingWith, registration, TestCluster } from '../../core/scheduler/testing/cluster.ts';
import { remoteMountsFeature } from '../../domain/nodes/served-shares.ts';
import { missingShare, type Serving } from '../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { sharesModule } from './controller-module.ts';

const features = ['mounts', 'files'];
const mount = { source: 'lab/a', target: '/lab' };
const reader = { mounts: [mount] };
const writer = { mounts: [{ ...mount, writable: true }] };
const onRig = { requirements: { node: 'name-rig' } };

function server(serving: Serving = {}) {
  const rules = {
    directories: ['/srv', '/srv/lab'],
    writable_directories: ['/srv/lab'],
    named_directories: { lab: '/srv/lab' },
    served_directories: { '/srv/lab': serving },
  };
  const lending = lendingWith(rules);
  return { features, gatewayPort: 443, lending };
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

test('tasks fill the serving node first, and write elsewhere only with --no-locks', () => {
  assert.deepEqual(clusterWith().place(reader), ['nas', 'nas', 'rig']);
  assert.deepEqual(clusterWith().place(writer), ['nas', 'nas', null]);
  assert.deepEqual(clusterWith({ no_locks: true }).place(writer), ['nas', 'nas', 'rig']);
});

test('a mount that a node cannot have is refused with the next step', () => {
  const { cluster, refusal } = clusterWith({ no_locks: true });
  assert.match(refusal({ ...reader, requirements: { node: 'name-old' } }), /sshfs.*muster setup/);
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

test('only the node of the current attempt gets a ticket, for the mounts of its task', async () => {
  const { cluster } = clusterWith({ no_locks: true });
  const { view } = cluster.dispatcher;
  const sent: unknown[] = [];
  const links = {
    get: () => ({ send: ({ data }: OutgoingMessage) => sent.push(data) }),
    request: async () => ({ ticket: 'ticket' }),
  };
  // The module uses no other part of a link, and the reconciler ignores its last argument.
  const module = sharesModule({
    nodeDirectory: { list: () => [], addressOf: () => '10.0.0.1' },
    links: links as never,
    tasks: () => view,
  });
  const reconcile = () => module.reconciler.reconcile(cluster.at, view, {} as never);
  const id = cluster.add({ ...reader, ...onRig });
  const valid = { task_id: id, attempt: 1, source: 'lab/a', writable: false, create: false };
  const request = async (change = {}, node = 'rig') =>
    await module.linkHandlers?.share_mount_request?.({ ...valid, ...change }, node);
  assert.equal((await request())?.gateway, '10.0.0.1:443');
  await assert.rejects(request({}, 'old'), { code: 'CONFLICT' });
  for (const change of [{ source: 'lab' }, { writable: true }, { create: true }])
    await assert.rejects(request(change), { code: 'PERMISSION_DENIED' });
  assert.deepEqual(module.onRegister?.('nas', registration(server()))[0]?.data, {
    attempts: [`${id}/1`],
  });
  reconcile();
  cluster.end(id, 'lost');
  reconcile();
  assert.deepEqual(sent, [{ attempts: [] }]);
  await assert.rejects(request(), { code: 'CONFLICT' });
});
