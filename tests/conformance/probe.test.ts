/**
 * Checks the host probe's results on the real host against other sources of the same information.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { availableParallelism, tmpdir, totalmem } from 'node:os';
import { after, before, test } from 'node:test';
import { HostProbe } from '../../src/core/nodes/inventory/probes/host-probe.ts';
import { MachineGpus } from '../../src/core/nodes/inventory/probes/machine-gpus.ts';
import { linkProtocol } from '../../src/daemon/link-messages.ts';
import type { SystemMetrics } from '../../src/domain/nodes/inventory.ts';
import { KernelFiles } from '../../src/lib/linux/kernel-files.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { decodeLine } from '../../src/platform/link/model/line-codec.ts';

const clock = createSystemClock();
const files = new KernelFiles();
const probe = new HostProbe({ directory: tmpdir(), clock, env: process.env, files });
const gpus = new MachineGpus({ files, clock, intervalMs: 1000 });

before(() => Promise.all([probe.start(), gpus.start()]));
after(async () => {
  probe.stop();
  await gpus.stop();
});

const sleep = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));

/** Samples the metrics twice, with enough CPU work in between to show in the second sample. */
async function sampleAfterWork(): Promise<SystemMetrics> {
  await probe.metrics();
  for (const endMs = clock.now() + 200; clock.now() < endMs;) Math.sqrt(clock.now());
  await sleep(100);
  return probe.metrics();
}

test('the hardware description matches what the operating system reports', () => {
  const { cpu, memory_bytes: memory, kernel, os } = probe.machine();
  assert.ok(cpu.threads >= availableParallelism());
  assert.ok(cpu.cores >= 1 && cpu.cores <= cpu.threads && cpu.sockets <= cpu.cores);
  assert.equal(memory, totalmem());
  assert.ok(kernel.length > 0 && os.name.length > 0);
  assert.ok(probe.machine().tools.includes('node') || process.env['PATH'] === undefined);
});

test('the metrics are plausible', async () => {
  const metrics = await sampleAfterWork();
  const { cpu_usage: cpu = -1, memory_usage: memory = -1, muster, uptime = 0 } = metrics;
  assert.ok(cpu > 0 && cpu <= 100, `${cpu} % of the CPUs after 200 ms of work`);
  assert.ok(memory > 0 && memory < 100);
  assert.ok(muster && muster.cpu_percent > 0 && muster.memory_bytes > 1e6);
  assert.ok(Math.abs(uptime - Number.parseFloat(readFileSync('/proc/uptime', 'utf8'))) < 5);
  assert.ok((metrics.disk_free_bytes ?? 0) > 0);
});

test("the metrics pass the control link's validation", async () => {
  const data = {
    system_metrics: await probe.metrics(),
    gpus: await gpus.gpus(),
    attempts: [],
  };
  const envelope = { sender_id: 'a', target_id: 'b', message_id: 'm', timestamp: '' };
  const decoded = decodeLine(
    linkProtocol,
    JSON.stringify({ ...envelope, message_type: 'metrics', data }),
  );
  assert.ok(decoded.ok, decoded.ok ? '' : decoded.detail);
});

test('sampling writes nothing to disk and leaks no descriptors', async () => {
  await probe.metrics();
  const { writeBytes, descriptors } = used();
  for (let sample = 0; sample < 20; sample++) await probe.metrics();
  assert.equal(used().writeBytes, writeBytes);
  assert.ok(used().descriptors <= descriptors);
});

function used() {
  const io = readFileSync('/proc/self/io', 'utf8');
  return {
    writeBytes: Number(/^write_bytes: (\d+)$/m.exec(io)?.[1]),
    descriptors: process.getActiveResourcesInfo().length,
  };
}
