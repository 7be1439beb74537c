/** Tests the alerting service with a manual clock, an in-memory store and a fake channel. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import type { ClusterEvent } from '../../../cluster/events/model/event-log.ts';
import { audit, ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import type { NodeStatus } from '../../../core/scheduler/node-status.ts';
import { noResources } from '../../../core/scheduler/placement/candidate.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Notifier } from '../../../lib/notifier.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { newTask } from '../../../platform/store/testing/records.ts';
import { observabilityLimits } from '../../limits.ts';
import type { AlertMessage } from '../model/alert.ts';
import type { AlertChannel } from '../ports.ts';
import { Alerts } from './alerts.ts';
import { ChannelSender, channelStatus } from './delivery.ts';

const minuteMs = 60_000;

/** Returns the status of a healthy node. */
function machine(name: string): NodeStatus {
  return {
    id: `id-${name}`,
    name,
    state: 'online',
    cause: 'control link is open',
    draining: false,
    isUntrusted: false,
    isOutbound: false,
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
    replicaCount: 0,
    lastSeenAt: 0,
    joinedAt: 0,
    labels: {},
    price: null,
  };
}

/** A channel that records its messages, or fails on demand. */
class RecordingChannel implements AlertChannel {
  readonly name = 'webhook';
  readonly target = 'here';
  readonly messages: AlertMessage[] = [];
  isFailing = false;
  tries = 0;

  async send(message: AlertMessage): Promise<void> {
    this.tries += 1;
    if (this.isFailing) throw new MusterError('UNAVAILABLE', 'nobody there');
    this.messages.push(message);
  }

  get lines(): readonly string[] {
    return this.messages.flatMap(({ alerts }) =>
      alerts.map(({ state, rule }) => `${rule} ${state}`),
    );
  }
}

interface World {
  readonly certificates: { name: string; until: string; isExpiringSoon: boolean }[];
  isCaExpiring?: boolean;
  readonly clock: ManualClock;
  readonly store: Store;
  readonly listener: RecordingChannel;
  readonly events: ClusterEvent[];
  nodes: NodeStatus[];
  /** Starts a new service instance on the same store, as a controller restart does. */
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
    listener: new RecordingChannel(),
    events,
    nodes: [machine('nas')],
    certificates: [],
    async start() {
      const alerts = new Alerts({
        backup: () => ({ state: 'off', summary: '' }),
        store,
        clock,
        random: createSystemRandom(),
        log: lines,
        channels: { all: [it.listener], changes: new Notifier() },
        cluster: { id: 'c', name: 'home' },
        nodes: () => it.nodes,
        services: () => [],
        controllers: () => ({ survives_failure: false, controllers: [] }),
        certificates: () => it.certificates,
        ca: () => ({ endsAt: 0, isExpiringSoon: it.isCaExpiring ?? false }),
        publishEvents: (all) => events.push(...all),
        consoleOrigin: () => 'https://192.0.2.1:7443',
      });
      t.after(() => alerts.stop());
      await alerts.start();
      // Skip the startup grace period, during which nodes are not reported offline.
      clock.advance(minuteMs);
      return alerts;
    },
  };
  return it;
}

/** Advances the clock, evaluates the rules and waits for the delivery attempts. */
async function advance(it: World, alerts: Alerts, ms: number): Promise<void> {
  it.clock.advance(ms);
  await alerts.evaluate();
  await settled(alerts);
}

/** Deliveries and commits in these tests take a few event loop iterations but no clock time. */
async function settled(alerts: Alerts): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
  await alerts.evaluate();
}

const hot = (): NodeStatus => ({
  ...machine('nas'),
  gpus: [{ id: 0, model: 'RTX', uuid: 'GPU-1', temperature: 91 }],
});
const offline = (): NodeStatus => ({ ...machine('nas'), state: 'offline', cause: 'silence' });

test('an expiring certificate sends a notification', async (t) => {
  const it = await world(t);
  it.certificates.push({ name: 'home', until: '2027-01-01', isExpiringSoon: false });
  const alerts = await it.start();
  await advance(it, alerts, 0);
  assert.equal(it.listener.messages.length, 0);
  it.certificates.splice(0, 1, { name: 'home', until: '2027-01-01', isExpiringSoon: true });
  await advance(it, alerts, 0);
  assert.match(it.listener.messages[0]?.title ?? '', /home expires on 2027-01-01/);
  it.isCaExpiring = true;
  await advance(it, alerts, 60_000);
  assert.match(it.listener.messages[1]?.title ?? '', /CA is valid only until/);
});

test('an alert sends one notification when it fires and one when it resolves', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.nodes = [hot()];
  await advance(it, alerts, 1000);
  assert.equal(alerts.pending.length, 1);
  assert.deepEqual(it.listener.lines, []);
  for (let minute = 0; minute < 8; minute++) await advance(it, alerts, minuteMs);
  assert.deepEqual(it.listener.lines, ['gpu_hot firing']);
  assert.match(it.listener.messages[0]?.title ?? '', /^\[home\] GPU 0 on nas \(RTX\) is at 91 °C$/);
  it.nodes = [machine('nas')];
  for (let minute = 0; minute < 3; minute++) await advance(it, alerts, minuteMs);
  assert.deepEqual(it.listener.lines, ['gpu_hot firing', 'gpu_hot resolved']);
  assert.deepEqual(
    it.events.map(({ kind, what, node }) => [kind, what, node]),
    [
      ['alert', 'firing', 'nas'],
      ['alert', 'resolved', 'nas'],
    ],
  );
});

test('an alert keeps its text if the returning node is suspect for a moment', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.nodes = [offline()];
  await advance(it, alerts, 1000);
  await advance(it, alerts, 6 * minuteMs);
  for (const state of ['suspect', 'online'] as const) {
    it.nodes = [{ ...machine('nas'), state }];
    await advance(it, alerts, 1000);
  }
  assert.deepEqual(it.listener.lines, ['node_offline firing', 'node_offline resolved']);
  assert.doesNotMatch(JSON.stringify(it.listener.messages), /suspect/);
});

test('a restart while an alert is firing neither repeats nor loses notifications', async (t) => {
  const it = await world(t);
  const first = await it.start();
  it.nodes = [offline()];
  await advance(it, first, 1000);
  await advance(it, first, 6 * minuteMs);
  assert.deepEqual(it.listener.lines, ['node_offline firing']);
  await first.stop();
  const second = await it.start();
  await advance(it, second, 1000);
  assert.equal(second.firing.length, 1);
  it.nodes = [machine('nas')];
  await advance(it, second, 1000);
  assert.deepEqual(it.listener.lines, ['node_offline firing', 'node_offline resolved']);
  const third = await it.start();
  await advance(it, third, 1000);
  assert.equal(third.resolved.length, 1);
  assert.equal(it.listener.messages.length, 2);
});

test('recent task failures still count after a restart', async (t) => {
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
  await advance(it, alerts, 1000);
  assert.match(alerts.firing[0]?.text ?? '', /^2 tasks failed/);
  await advance(it, alerts, 12 * minuteMs);
  assert.equal(alerts.firing.length, 0);
});

test('failed deliveries show in the channel status and are retried, also after a restart', async (t) => {
  const it = await world(t);
  const first = await it.start();
  it.listener.isFailing = true;
  it.nodes = [offline()];
  await advance(it, first, 1000);
  await advance(it, first, 5 * minuteMs);
  const view = channelStatus(it.listener);
  assert.equal(view.state, 'failing');
  assert.equal(view.error, 'nobody there: ');
  assert.equal(view.waiting, 1);
  await first.stop();
  const second = await it.start();
  await advance(it, second, 1000);
  it.nodes = [machine('nas')];
  await advance(it, second, 1000);
  it.listener.isFailing = false;
  await advance(it, second, 10_000);
  assert.deepEqual(it.listener.lines, ['node_offline resolved']);
  assert.equal(channelStatus(it.listener).state, 'ok');
});

test('delivery is retried with exponential backoff until retries are exhausted', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.listener.isFailing = true;
  it.nodes = [offline()];
  await advance(it, alerts, 1000);
  await advance(it, alerts, 5 * minuteMs);
  const triedAt = [it.clock.now()];
  while (it.listener.tries < observabilityLimits.alertDeliveryAttemptsMax) {
    await advance(it, alerts, 5000);
    if (it.listener.tries > triedAt.length) triedAt.push(it.clock.now());
  }
  const pauses = triedAt.slice(1).map((at, index) => (at - (triedAt[index] ?? 0)) / 1000);
  assert.deepEqual(pauses.slice(0, 5), [5, 10, 20, 40, 80]);
  assert.equal(Math.max(...pauses), 15 * 60);
  await advance(it, alerts, 60 * minuteMs);
  assert.equal(it.listener.tries, observabilityLimits.alertDeliveryAttemptsMax);
  assert.equal(alerts.channels[0]?.counts.given_up, 1);
});

test('nodes are not reported offline during the grace period after a controller start', async (t) => {
  const it = await world(t);
  it.nodes = [offline()];
  const alerts = await it.start();
  await settled(alerts);
  assert.equal(alerts.pending.length, 1);
  it.clock.advance(-minuteMs);
  await alerts.evaluate();
  assert.equal(alerts.pending.length, 0);
});

test('silenced alerts send no notification until the silence ends', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const about = { rule: null, nodeId: 'id-nas', node: 'nas', by: 'local', note: null };
  const silence = await alerts.silences.add({ ...about, forMs: 60 * minuteMs }, audit);
  it.nodes = [offline()];
  await advance(it, alerts, 1000);
  await advance(it, alerts, 5 * minuteMs);
  assert.equal(alerts.firing.length, 1);
  assert.equal(alerts.openCount, 0);
  assert.deepEqual(it.listener.lines, []);
  const again = await it.start();
  assert.deepEqual(again.silences.list(), [silence]);
  await again.silences.end(silence.id, audit);
  await settled(again);
  assert.deepEqual(it.listener.lines, ['node_offline firing']);
});

test('an acknowledged alert no longer counts as open', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  it.nodes = [offline()];
  await advance(it, alerts, 1000);
  await advance(it, alerts, 5 * minuteMs);
  const [alert] = alerts.firing;
  assert.ok(alert);
  assert.equal(alerts.openCount, 1);
  await alerts.acknowledge(alert.number, 'local', 'on my way', audit);
  assert.equal(alerts.openCount, 0);
  await assert.rejects(alerts.acknowledge(99, 'local', null, audit), { code: 'NOT_FOUND' });
  const again = await it.start();
  assert.equal(again.firing[0]?.acknowledged?.note, 'on my way');
});

test('failed tasks are counted, and rule changes survive a restart', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  await alerts.setRule('tasks_failed', { threshold: 1 }, audit);
  const failure = { kind: 'task', what: 'failed', node: null, nodeId: null } as const;
  const event = { ...failure, taskId: 'x', cause: null, at: 0 };
  alerts.onClusterEvents([event, { ...event, what: 'completed' }]);
  await advance(it, alerts, 1000);
  assert.deepEqual(it.listener.lines, []);
  alerts.onClusterEvents([{ ...event, what: 'timeout' }]);
  await advance(it, alerts, 1000);
  assert.deepEqual(it.listener.lines, ['tasks_failed firing']);
  await advance(it, alerts, 16 * minuteMs);
  assert.deepEqual(it.listener.lines, ['tasks_failed firing', 'tasks_failed resolved']);
  const again = await it.start();
  assert.equal(again.rules.tasks_failed.threshold, 1);
  await again.setRule('tasks_failed', null, audit);
  assert.equal(again.rules.tasks_failed.threshold, 10);
});

test('simultaneous alerts are batched into few messages', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const count = observabilityLimits.alertsPerMessageMax + 10;
  const names = Array.from({ length: count }, (_, at) => `n${at}`);
  it.nodes = names.map((name) => ({ ...machine(name), state: 'offline', gpus: [] }));
  await advance(it, alerts, 1000);
  await advance(it, alerts, 5 * minuteMs);
  assert.deepEqual(
    it.listener.messages.map((message) => message.alerts.length),
    [observabilityLimits.alertsPerMessageMax, 10],
  );
  assert.equal(it.listener.messages[0]?.title, '[home] 50 alerts, 0 resolved');
});

const emptyMessage = { title: '', text: '', console: '', is_test: true, alerts: [] };

test('after an initial burst, a channel receives one message per minute', async () => {
  const clock = new ManualClock();
  let sent = 0;
  const sender = new ChannelSender({
    channel: { name: 'email', target: 'ann', send: async () => void (sent += 1) },
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    // The queue is never empty.
    undelivered: () => (sent < 1000 ? [sent] : []),
    recordDelivery: async () => {},
    messageOf: () => ({ ...emptyMessage, cluster: { id: 'c', name: 'home' } }),
  });
  sender.wake();
  await until('the sender is rate-limited', () => clock.timerCount === 1);
  const first = sent;
  assert.ok(first < 50, `${first} messages at once`);
  sender.wake();
  clock.advance(60_000);
  await until('the sender is rate-limited again', () => clock.timerCount === 1 && sent > first);
  assert.equal(sent, first + 1);
  await sender.stop();
});

test('a failed evaluation breaks neither later evaluations nor shutdown', async (t) => {
  const it = await world(t);
  const alerts = await it.start();
  const broken: NodeStatus = {
    ...machine('odd'),
    get metrics(): never {
      throw new TypeError('a defect');
    },
  };
  it.nodes = [broken];
  await assert.rejects(alerts.evaluate(), /a defect/);
  it.nodes = [machine('nas')];
  await alerts.evaluate();
  await alerts.stop();
});
