import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { audit, ManualClock } from '../../../cluster/enrolment/testing/cluster.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { newTask } from '../../../platform/store/testing/records.ts';
import { noResources } from '../../../tasks/model/placement/candidate.ts';
import type { NodeStatus } from '../../../tasks/model/scheduler/fleet-node.ts';
import type { ClusterEvent } from '../../events/model/event-log.ts';
import type { AlertMessage } from '../model/alert.ts';
import type { AlertChannel } from '../ports.ts';
import { Alerts } from './alerts.ts';
import { ChannelFeeder } from './delivery.ts';

const minuteMs = 60_000;

/** A machine that is well. */
function machine(name: string): NodeStatus {
  return {
    id: `id-${name}`,
    name,
    state: 'online',
    cause: 'control link is open',
    draining: false,
    lending: null,
    roles: ['worker'],
    address: null,
    gatewayPort: null,
    version: null,
    profile: null,
    capacity: noResources,
    reserved: noResources,
    machine: null,
    metrics: { disk_usage: 10, memory_usage: 20, clock_drift_s: 0.1 },
    gpus: [{ id: 0, model: 'RTX', uuid: 'GPU-1', temperature: 40 }],
    gpuCount: 1,
    gpusHeld: 0,
    loads: [],
    holdersOf: () => [],
    attemptCount: 0,
    lastSeenAt: null,
    joinedAt: 0,
    labels: {},
  };
}

/** A channel that keeps what it is told, or fails. */
class Listener implements AlertChannel {
  readonly name = 'webhook';
  readonly target = 'here';
  readonly told: AlertMessage[] = [];
  isFailing = false;
  tries = 0;

  async send(message: AlertMessage): Promise<void> {
    this.tries += 1;
    if (this.isFailing) throw new MusterError('UNAVAILABLE', 'nobody there');
    this.told.push(message);
  }

  get lines(): readonly string[] {
    return this.told.flatMap(({ alerts }) => alerts.map(({ state, rule }) => `${rule} ${state}`));
  }
}

interface World {
  readonly certificates: { name: string; until: string; isSoon: boolean }[];
  readonly clock: ManualClock;
  readonly store: Store;
  readonly listener: Listener;
  readonly events: ClusterEvent[];
  nodes: NodeStatus[];
  /** Starts the service as a controller that starts anew does. */
  start(): Promise<Alerts>;
}

async function world(t: TestContext): Promise<World> {
  const clock = new ManualClock();
  const store = createMemoryStore();
  await store.open();
  const events: ClusterEvent[] = [];
  const lines = { debug() {}, info() {}, warn() {}, error() {} };
  const it: World = {
    clock,
    store,
    listener: new Listener(),
    events,
    nodes: [machine('nas')],
    certificates: [],
    async start() {
      const alerts = new Alerts({
        store,
        clock,
        random: createSystemRandom(),
        log: lines,
        channels: [it.listener],
        cluster: { id: 'c', name: 'home' },
        nodes: () => it.nodes,
        services: () => [],
        certificates: () => it.certificates,
        happened: (all) => events.push(...all),
        consoleOrigin: () => 'https://192.0.2.1:7443',
      });
      t.after(() => alerts.stop());
      await alerts.start();
      // Just after its start it accuses no node.
      clock.advance(minuteMs);
      return alerts;
    },
  };
  return it;
}

/** Lets the time pass, looks, and waits until what is to be told was tried. */
async function pass(it: World, alerts: Alerts, ms: number): Promise<void> {
  it.clock.advance(ms);
  await alerts.look();
  await settled(alerts);
}

/** Messages and commits of this test take a few turns of the event loop, and no time. */
async function settled(alerts: Alerts): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
  await alerts.look();
}

const hot = (): NodeStatus => ({
  ...machine('nas'),
  gpus: [{ id: 0, model: 'RTX', uuid: 'GPU-1', temperature: 91 }],
});
const offline = (): NodeStatus => ({ ...machine('nas'), state: 'offline', cause: 'silence' });

test('a certificate that nobody has renewed is told of', async (t) => {
  const it = await world(t);
  it.certificates.push({ name: 'home', until: '2027-01-01', isSoon: false });
  const alerts = await it.start();
  await pass(it, alerts, 0);
  assert.equal(it.listener.told.length, 0);
  it.certificates.splice(0, 1, { name: 'home', until: '2027-01-01', isSoon: true });
  await pass(it, alerts, 0);
  assert.match(it.listener.told[0]?.title ?? '', /home ends on 2027-01-01/);
});

test('people are told once that it begins and once that it is over', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.nodes = [hot()];
  await pass(it, alerts, 1000);
  assert.equal(alerts.pending.length, 1);
  assert.deepEqual(it.listener.lines, []);
  for (let minute = 0; minute < 8; minute++) await pass(it, alerts, minuteMs);
  assert.deepEqual(it.listener.lines, ['gpu_hot firing']);
  assert.match(it.listener.told[0]?.title ?? '', /^\[home\] GPU 0 of nas \(RTX\) has 91 °C$/);
  it.nodes = [machine('nas')];
  for (let minute = 0; minute < 3; minute++) await pass(it, alerts, minuteMs);
  assert.deepEqual(it.listener.lines, ['gpu_hot firing', 'gpu_hot resolved']);
  assert.deepEqual(
    it.events.map(({ kind, what, node }) => [kind, what, node]),
    [
      ['alert', 'firing', 'nas'],
      ['alert', 'resolved', 'nas'],
    ],
  );
});

test('a restart between firing and resolved repeats nothing and forgets nothing', async (t) => {
  const it = await world(t);
  const first = await it.start();
  it.nodes = [offline()];
  await pass(it, first, 1000);
  await pass(it, first, 6 * minuteMs);
  assert.deepEqual(it.listener.lines, ['node_offline firing']);
  await first.stop();
  const second = await it.start();
  await pass(it, second, 1000);
  assert.equal(second.firing.length, 1);
  it.nodes = [machine('nas')];
  await pass(it, second, 1000);
  assert.deepEqual(it.listener.lines, ['node_offline firing', 'node_offline resolved']);
  const third = await it.start();
  await pass(it, third, 1000);
  assert.equal(third.resolved.length, 1);
  assert.equal(it.listener.told.length, 2);
});

test('a restart forgets no task that failed shortly before', async (t) => {
  const it = await world(t);
  it.clock.advance(60 * minuteMs);
  const ended = (minutesAgo: number, state: 'failed' | 'completed') => {
    const endedAt = it.clock.wallNow() - minutesAgo * minuteMs;
    return { state, endedAt, startedAt: endedAt } as const;
  };
  const tasks = [
    ended(20, 'failed'),
    ended(5, 'failed'),
    ended(4, 'completed'),
    ended(3, 'failed'),
  ];
  await it.store.commit(tasks.map((task, n) => ({ kind: 'task.insert', task: newTask(n, task) })));
  const alerts = await it.start();
  await alerts.setRule('tasks_failed', { threshold: 1 }, audit);
  await pass(it, alerts, 1000);
  assert.match(alerts.firing[0]?.text ?? '', /^2 tasks failed/);
  await pass(it, alerts, 12 * minuteMs);
  assert.equal(alerts.firing.length, 0);
});

test('what could not be told is told later, also after a restart, and how it does is shown', async (t) => {
  const it = await world(t);
  const first = await it.start();
  it.listener.isFailing = true;
  it.nodes = [offline()];
  await pass(it, first, 1000);
  await pass(it, first, 5 * minuteMs);
  const view = first.channels[0]?.view();
  assert.equal(view?.state, 'failing');
  assert.equal(view.error, 'nobody there: ');
  assert.equal(view.waiting, 1);
  await first.stop();
  const second = await it.start();
  await pass(it, second, 1000);
  it.nodes = [machine('nas')];
  await pass(it, second, 1000);
  it.listener.isFailing = false;
  await pass(it, second, 10_000);
  assert.deepEqual(it.listener.lines, ['node_offline resolved']);
  assert.equal(second.channels[0]?.view().state, 'ok');
});

test('a channel that fails is tried less and less often, and at last given up', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.listener.isFailing = true;
  it.nodes = [offline()];
  await pass(it, alerts, 1000);
  await pass(it, alerts, 5 * minuteMs);
  const triedAt = [it.clock.now()];
  while (it.listener.tries < limits.alertTriesMax) {
    await pass(it, alerts, 5000);
    if (it.listener.tries > triedAt.length) triedAt.push(it.clock.now());
  }
  const pauses = triedAt.slice(1).map((at, index) => (at - (triedAt[index] ?? 0)) / 1000);
  assert.deepEqual(pauses.slice(0, 5), [5, 10, 20, 40, 80]);
  assert.equal(Math.max(...pauses), 15 * 60);
  await pass(it, alerts, 60 * minuteMs);
  assert.equal(it.listener.tries, limits.alertTriesMax);
  assert.equal(alerts.channels[0]?.counts.given_up, 1);
});

test('a controller that has just started does not miss nodes that are on their way', async (t) => {
  const it = await world(t);
  it.nodes = [offline()];
  const alerts = await it.start();
  await settled(alerts);
  assert.equal(alerts.pending.length, 1);
  it.clock.advance(-minuteMs);
  await alerts.look();
  assert.equal(alerts.pending.length, 0);
});

test('of what is silenced nobody is told, until the silence ends', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const about = { rule: null, nodeId: 'id-nas', node: 'nas', by: 'local', note: null };
  const silence = await alerts.silences.add({ ...about, forMs: 60 * minuteMs }, audit);
  it.nodes = [offline()];
  await pass(it, alerts, 1000);
  await pass(it, alerts, 5 * minuteMs);
  assert.equal(alerts.firing.length, 1);
  assert.equal(alerts.openCount, 0);
  assert.deepEqual(it.listener.lines, []);
  const again = await it.start();
  assert.deepEqual(again.silences.list(), [silence]);
  await again.silences.end(silence.id, audit);
  await settled(again);
  assert.deepEqual(it.listener.lines, ['node_offline firing']);
});

test('an alert that somebody looks after is open for nobody else', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.nodes = [offline()];
  await pass(it, alerts, 1000);
  await pass(it, alerts, 5 * minuteMs);
  const [alert] = alerts.firing;
  assert.ok(alert);
  assert.equal(alerts.openCount, 1);
  await alerts.acknowledge(alert.number, 'local', 'on my way', audit);
  assert.equal(alerts.openCount, 0);
  await assert.rejects(alerts.acknowledge(99, 'local', null, audit), { code: 'NOT_FOUND' });
  const again = await it.start();
  assert.equal(again.firing[0]?.acknowledged?.note, 'on my way');
});

test('tasks that fail are counted, and a rule is changed for good', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  await alerts.setRule('tasks_failed', { threshold: 1 }, audit);
  const failure = { kind: 'task', what: 'failed', node: null, nodeId: null } as const;
  const event = { ...failure, taskId: 'x', cause: null, at: 0 };
  alerts.heard([event, { ...event, what: 'completed' }]);
  await pass(it, alerts, 1000);
  assert.deepEqual(it.listener.lines, []);
  alerts.heard([{ ...event, what: 'timeout' }]);
  await pass(it, alerts, 1000);
  assert.deepEqual(it.listener.lines, ['tasks_failed firing']);
  await pass(it, alerts, 16 * minuteMs);
  assert.deepEqual(it.listener.lines, ['tasks_failed firing', 'tasks_failed resolved']);
  const again = await it.start();
  assert.equal(again.rules.tasks_failed.threshold, 1);
  await again.setRule('tasks_failed', null, audit);
  assert.equal(again.rules.tasks_failed.threshold, 10);
});

test('many alerts at once are few messages', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const count = limits.alertsPerMessageMax + 10;
  const names = Array.from({ length: count }, (_, at) => `n${at}`);
  it.nodes = names.map((name) => ({ ...machine(name), state: 'offline', gpus: [] }));
  await pass(it, alerts, 1000);
  await pass(it, alerts, 5 * minuteMs);
  assert.deepEqual(
    it.listener.told.map((message) => message.alerts.length),
    [limits.alertsPerMessageMax, 10],
  );
  assert.equal(it.listener.told[0]?.title, '[home] 50 alerts, 0 resolved');
});

const nothing = { title: '', text: '', console: '', is_test: true, alerts: [] };

test('whoever has much to tell sends a message a minute after the first ones', async () => {
  const clock = new ManualClock();
  let sent = 0;
  const feeder = new ChannelFeeder({
    channel: { name: 'email', target: 'ann', send: async () => void (sent += 1) },
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    // There is always something new.
    owed: () => (sent < 1000 ? [sent] : []),
    told: async () => {},
    messageOf: () => ({ ...nothing, cluster: { id: 'c', name: 'home' } }),
  });
  feeder.wake();
  await until('it has a rest', () => clock.timerCount === 1);
  const first = sent;
  assert.ok(first < 50, `${first} messages at once`);
  feeder.wake();
  clock.advance(60_000);
  await until('it has another rest', () => clock.timerCount === 1 && sent > first);
  assert.equal(sent, first + 1);
  await feeder.stop();
});

test('one look that goes wrong ends neither the next ones nor the stop', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const odd: NodeStatus = {
    ...machine('odd'),
    get metrics(): never {
      throw new TypeError('a defect');
    },
  };
  it.nodes = [odd];
  await assert.rejects(alerts.look(), /a defect/);
  it.nodes = [machine('nas')];
  await alerts.look();
  await alerts.stop();
});
