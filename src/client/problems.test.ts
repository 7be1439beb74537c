/** Tests which problems the console and `muster status` show, and their order. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failuresWindowMs } from '../observability/alerts/model/rules.ts';
import type { AlertView, JobArrayView, NodeView, ServiceView } from './client.ts';
import { type ClusterFacts, problemsOf } from './problems.ts';

const nowMs = Date.parse('2027-01-04T12:00:00Z');
const minutesAgo = (minutes: number) => new Date(nowMs - minutes * 60_000).toISOString();
const nothing = { alerts: [], silences: [], services: [], nodes: [], gpus: [], arrays: [] };

const problems = (facts: Partial<ClusterFacts>) =>
  problemsOf({ ...nothing, store: undefined, backups: [], joinRequests: [], ...facts }, nowMs);
const links = (facts: Partial<ClusterFacts>) => problems(facts).map(({ href }) => href);

/** Builds a view that has only the fields that the test needs. */
const view = <View>(fields: Partial<View>) => fields as View; // `problemsOf` reads no other field

const alert = (fields: Partial<AlertView>) =>
  view<AlertView>({
    state: 'firing',
    text: 'the alert',
    node_id: null,
    acknowledged_by: null,
    is_silenced: false,
    ...fields,
  });

const array = (fields: Partial<JobArrayView> = {}) =>
  view<JobArrayView>({
    id: 'g1',
    name: 'resize',
    owner: 'user:ann',
    state: 'failed',
    count: 12,
    failed: 6,
    created_at: minutesAgo(60),
    ended_at: minutesAgo(2),
    ...fields,
  });

test('each full disk is one problem, with a remedy that fits it', () => {
  const file_systems = [
    { mount_point: '/data', usage: 97 },
    { mount_point: '/media', usage: 50 },
  ];
  const nodes = [view<NodeView>({ id: 'n', name: 'nas', disk_usage: 92, file_systems })];
  assert.deepEqual(
    problems({ nodes }).map(({ text, remedy }) => [text, remedy?.includes('muster prune')]),
    [
      ['the task disk on nas is 92 % full', true],
      ['the file system /data on nas is 97 % full', false],
    ],
  );
  const alerts = [alert({ rule: 'disk_full', node_id: 'n', mount_point: '/data' })];
  assert.deepEqual(
    problems({ nodes, alerts }).map(({ text }) => text),
    ['the alert', 'the task disk on nas is 92 % full'],
  );
});

test('a failed job array is a problem until it is old, retried or submitted again', () => {
  assert.deepEqual(
    problems({ arrays: [array()] }).map(({ text, href }) => [text, href]),
    [['Job array g1 (resize): 6 of 12 tasks failed', '/arrays/g1']],
  );
  const windowMinutes = failuresWindowMs / 60_000;
  assert.equal(links({ arrays: [array({ ended_at: minutesAgo(windowMinutes - 1) })] }).length, 1);
  assert.deepEqual(links({ arrays: [array({ ended_at: minutesAgo(windowMinutes) })] }), []);
  assert.deepEqual(links({ arrays: [array({ state: 'running', ended_at: null })] }), []);
  assert.deepEqual(links({ arrays: [array({ state: 'cancelled' })] }), []);
  const again = array({ id: 'g2', failed: 0, created_at: minutesAgo(1), ended_at: null });
  assert.deepEqual(links({ arrays: [again, array()] }), []);
  assert.deepEqual(links({ arrays: [{ ...again, owner: 'user:bob' }, array()] }), ['/arrays/g1']);
});

test('a count of failed tasks is not a problem, but a job array that keeps failing is one', () => {
  const arrays = [array({ id: 'g2', state: 'running', ended_at: null, failed: 9 }), array()];
  const failures = alert({ rule: 'tasks_failed', value: 45 });
  assert.deepEqual(links({ alerts: [failures] }), []);
  assert.deepEqual(links({ arrays, alerts: [failures] }), ['/arrays/g2', '/arrays/g1']);
  const acknowledged = { ...failures, acknowledged_by: 'ann', acknowledged_at: minutesAgo(1) };
  assert.deepEqual(links({ arrays, alerts: [acknowledged] }), []);
});

const serviceWith = (code: ServiceView['problems'][number]['code']) =>
  view<ServiceView>({
    name: 'photos',
    project: null,
    ready: 0,
    replicas: 1,
    problems: [view<ServiceView['problems'][number]>({ code })],
  });

test('lost data comes first, then nodes and services that are down, and then the rest', () => {
  const facts = {
    arrays: [array()],
    alerts: [alert({ rule: 'gpu_hot', node_id: 'rig' }), alert({ rule: 'data_loss' })],
    services: [serviceWith('exited')],
    nodes: [view<NodeView>({ id: 'pi', name: 'pi', state: 'offline' })],
  };
  assert.deepEqual(links(facts), [
    '/alerts',
    '/nodes/pi',
    '/services/photos',
    '/nodes/rig',
    '/arrays/g1',
  ]);
});

test('only a service that has started links to its log', () => {
  const services = [serviceWith('exited'), serviceWith('unschedulable')];
  assert.deepEqual(
    problems({ services }).map(({ logHref }) => logHref),
    ['/services/photos?tab=log', undefined],
  );
});

test('a service is one problem from its first failure until it recovers or is acknowledged', () => {
  const failure = view<ServiceView['problems'][number]>({ message: 'it exited' });
  const services = [view<ServiceView>({ name: 'photos', project: null, problems: [failure] })];
  const down = alert({ rule: 'service_down', service: 'photos' });
  assert.deepEqual(links({ services }), ['/services/photos']);
  assert.deepEqual(links({ services, alerts: [down] }), ['/services/photos']);
  assert.deepEqual(links({ services, alerts: [{ ...down, acknowledged_by: 'ann' }] }), []);
  assert.deepEqual(links({ alerts: [down] }), ['/alerts']);
  assert.deepEqual(links({ alerts: [{ ...down, is_recovering: true }] }), []);
});

test('an offline node is no problem while it is drained or silenced', () => {
  const node = view<NodeView>({ id: 'n', name: 'd', state: 'offline', disk_usage: null });
  const silence = (fields: object) =>
    view<ClusterFacts['silences'][number]>({ rule: null, node: null, ...fields });
  assert.deepEqual(links({ nodes: [{ ...node, draining: true }] }), []);
  assert.deepEqual(links({ nodes: [node], silences: [silence({ node: 'd' })] }), []);
  const others = [silence({ node: 'e' }), silence({ rule: 'disk_full' })];
  assert.deepEqual(links({ nodes: [node], silences: others }), ['/nodes/n']);
});
