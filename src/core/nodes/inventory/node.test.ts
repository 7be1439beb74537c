/** Tests metrics sampling and clock drift measurement on a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Gpu } from '../../../domain/nodes/inventory.ts';
import type { DriverLoad } from '../../../execution/ports.ts';
import type { DataOf, OutgoingMessage } from '../../../platform/link/model/messages.ts';
import { ClockDrift } from './node/clock-drift.ts';
import { MetricsSampler } from './node/metrics-sampler.ts';

const silent = { debug() {}, info() {}, warn() {}, error() {} };

/** A node with one attempt, one GPU and a manual clock. */
class TestNode {
  nowMs = 0;
  load: DriverLoad = {};
  gpus: Gpu[] = [];
  looks = 0;
  driftS: number | undefined;
  canWrite = true;
  readonly paces: number[] = [];
  readonly sent: DataOf<'metrics'>[] = [];
  readonly measuring: MetricsSampler;
  #timers: { readonly atMs: number; readonly callback: () => void }[] = [];

  constructor() {
    this.measuring = new MetricsSampler({
      fileSystems: () => [],
      droppedRecords: () => ({}),
      probe: {
        start: async () => {},
        stop() {},
        diskFreeBytes: async () => 0,
        softwareChangedAt: async () => 0,
        deviceInfo: () => ({ hostname: '', platform: '', architecture: '' }),
        machine: () => assert.fail('unexpected call'),
        metrics: async () => ({ cpu_usage: (this.looks += 1) }),
      },
      gpus: {
        start: async () => {},
        stop: async () => {},
        gpus: async () => this.gpus,
        setSampleInterval: (ms) => this.paces.push(ms),
        access: () => ({ devices: [], env: {} }),
      },
      clock: {
        now: () => this.nowMs,
        wallNow: () => 0,
        after: (delayMs, callback) => {
          const timer = { atMs: this.nowMs + delayMs, callback };
          this.#timers.push(timer);
          return () => {
            this.#timers = this.#timers.filter((other) => other !== timer);
          };
        },
      },
      log: silent,
      heartbeatMs: 5000,
      clockDrift: () => this.driftS,
      speed: () => undefined,
      canWrite: () => this.canWrite,
      running: () => [{ taskId: 't', attempt: 2 }],
      driver: {
        load: async () => this.load,
        ownerOf: async (pid) => (pid === 7 ? { taskId: 't', attempt: 2 } : undefined),
      },
      send: (message: OutgoingMessage) => {
        if (message.message_type === 'metrics') this.sent.push(message.data);
        return true;
      },
    });
  }

  /** Advances the clock in one-second steps and runs the due timers. */
  async advance(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      this.nowMs += 1000;
      const due = this.#timers.filter(({ atMs }) => atMs <= this.nowMs);
      this.#timers = this.#timers.filter(({ atMs }) => atMs > this.nowMs);
      for (const { callback } of due) callback();
      await this.measuring.measure();
    }
  }
}

test('a node reports metrics at the requested interval until the request expires', async () => {
  const node = new TestNode();
  node.measuring.onMetricsRequest({ interval_ms: 1000, for_ms: 3000 });
  await node.advance(10);
  assert.equal(node.sent.length, 3);
  assert.deepEqual(node.paces, [1000, 5000]);
});

test('concurrent immediate reports share one sample and one message', async () => {
  const node = new TestNode();
  await Promise.all([node.measuring.reportNow(), node.measuring.reportNow()]);
  assert.deepEqual([node.sent.length, node.looks], [1, 1]);
});

test('a node that cannot create directories reports no free disk space', async () => {
  const node = new TestNode();
  node.canWrite = false;
  await node.measuring.measure();
  assert.equal(node.measuring.latest.system_metrics.disk_free_bytes, 0);
});

test('a repeated request extends the period without starting a second timer', async () => {
  const node = new TestNode();
  node.measuring.onMetricsRequest({ interval_ms: 1000, for_ms: 3000 });
  await node.advance(2);
  node.measuring.onMetricsRequest({ interval_ms: 1000, for_ms: 3000 });
  await node.advance(3);
  assert.equal(node.sent.length, 5);
  node.measuring.stop();
  await node.advance(3);
  assert.equal(node.sent.length, 5);
});

test('the CPU usage of an attempt covers the time since the previous sample', async () => {
  const node = new TestNode();
  node.load = { cpuMs: 1000, memoryBytes: 5.5 };
  await node.measuring.measure();
  const first = node.measuring.latest.attempts?.[0];
  assert.deepEqual(first, { task_id: 't', attempt: 2, cpu_ms: 1000, memory_bytes: 6 });
  node.nowMs += 2000;
  node.load = { cpuMs: 4000 };
  await node.measuring.measure();
  assert.equal(node.measuring.latest.attempts?.[0]?.cpu_percent, 150);
});

test('the CPU usage of an attempt is steady if the driver samples less often than the node reports', async () => {
  const node = new TestNode();
  const startedMs = node.nowMs;
  const percentages = [];
  for (let second = 0; second <= 12; second += 1) {
    const sampledMs = 5000 * Math.floor(second / 5);
    node.nowMs = startedMs + 1000 * second;
    node.load = { cpuMs: sampledMs / 10, cpuSampledAtMs: startedMs + sampledMs };
    await node.measuring.measure();
    percentages.push(node.measuring.latest.attempts?.[0]?.cpu_percent);
  }
  assert.deepEqual(percentages.slice(4), [undefined, 10, 10, 10, 10, 10, 10, 10, 10]);
});

test('a heartbeat just after a live update keeps the CPU usage of an attempt', async () => {
  const node = new TestNode();
  for (const [elapsedMs, cpuMs] of [
    [0, 0],
    [1000, 100],
    [4, 110],
  ] as const) {
    node.nowMs += elapsedMs;
    node.load = { cpuMs };
    await node.measuring.measure();
  }
  assert.equal(node.measuring.latest.attempts?.[0]?.cpu_percent, 10);
});

test('metrics include the clock drift once it is known', async () => {
  const node = new TestNode();
  await node.measuring.measure();
  assert.equal('clock_drift_s' in node.measuring.latest.system_metrics, false);
  node.driftS = -0.25;
  await node.measuring.measure();
  assert.equal(node.measuring.latest.system_metrics.clock_drift_s, -0.25);
});

test('GPU processes are attributed to the attempt that owns them', async () => {
  const node = new TestNode();
  const processes = [7, 8].map((pid) => ({ pid, name: 'x' }));
  node.gpus = [{ id: 0, model: 'm', processes }];
  await node.measuring.measure();
  assert.deepEqual(node.measuring.latest.gpus?.[0]?.processes, [
    { pid: 7, name: 'x', task_id: 't', attempt: 2 },
    { pid: 8, name: 'x' },
  ]);
});

/** A clock whose single timer is fired manually. */
class SteppedClock {
  readonly delays: number[] = [];
  #callback: (() => void) | null = null;

  now(): number {
    return 0;
  }

  wallNow(): number {
    return 0;
  }

  after(delayMs: number, callback: () => void): () => void {
    this.delays.push(delayMs);
    this.#callback = callback;
    return () => {
      this.#callback = null;
    };
  }

  /** Fires the pending timer. Returns false if there is none. */
  async run(): Promise<boolean> {
    const callback = this.#callback;
    this.#callback = null;
    callback?.();
    await new Promise((resolve) => setImmediate(resolve));
    return callback !== null;
  }
}

test('the first responding server is used, and a fast local clock has a positive drift', async () => {
  const clock = new SteppedClock();
  const queried: string[] = [];
  const ask = async (server: string) => {
    queried.push(server);
    if (server === 'silent') throw new Error('no answer');
    return { offsetMs: -1234.6 };
  };
  const drift = new ClockDrift({ clock, servers: ['silent', 'good', 'spare'], queryServer: ask });
  drift.start();
  assert.equal(drift.seconds, undefined);
  await clock.run();
  assert.equal(drift.seconds, 1.235);
  assert.deepEqual(queried, ['silent', 'good']);
  assert.deepEqual(clock.delays, [5000, 900_000]);
});

test('the drift becomes unknown when no server responds', async () => {
  const clock = new SteppedClock();
  let isReachable = true;
  const ask = async () => {
    if (!isReachable) throw new Error('no answer');
    return { offsetMs: 5 };
  };
  const drift = new ClockDrift({ clock, servers: ['one'], queryServer: ask });
  drift.start();
  await clock.run();
  assert.equal(drift.seconds, -0.005);
  isReachable = false;
  await clock.run();
  assert.equal(drift.seconds, undefined);
  drift.stop();
  assert.equal(await clock.run(), false);
});

test('no query is sent when no servers are configured', async () => {
  const clock = new SteppedClock();
  const drift = new ClockDrift({ clock, servers: [], queryServer: () => assert.fail('queried') });
  drift.start();
  assert.equal(await clock.run(), false);
  drift.stop();
});
