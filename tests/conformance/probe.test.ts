import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { availableParallelism, tmpdir, totalmem } from 'node:os';
import { after, before, test } from 'node:test';
import type { SystemMetrics } from '../../src/cluster/inventory/model/schemas.ts';
import { HostProbe } from '../../src/cluster/inventory/probes/host-probe.ts';
import { MachineGpus } from '../../src/cluster/inventory/probes/machine-gpus.ts';
import { KernelFiles } from '../../src/lib/linux/kernel-files.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { decodeLine } from '../../src/platform/link/model/line-codec.ts';

/** The probe of this very machine against what else is known of it. */

const clock = createSystemClock();
const files = new KernelFiles();
const probe = new HostProbe({ directory: tmpdir(), clock, env: process.env, files });
const gpus = new MachineGpus({ files, clock, intervalMs: 1000 });

before(() => Promise.all([probe.start(), gpus.start()]));
after(async () => {
  probe.stop();
  await gpus.stop();
});

const later = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));

/** Two looks, with work between them that must show. */
async function looked(): Promise<SystemMetrics> {
  await probe.metrics();
  for (const endMs = clock.now() + 200; clock.now() < endMs; ) Math.sqrt(clock.now());
  await later(100);
  return probe.metrics();
}

test('the machine is what the system says it is', () => {
  const { cpu, memory_bytes: memory, kernel, os } = probe.machine();
  assert.ok(cpu.threads >= availableParallelism());
  assert.ok(cpu.cores >= 1 && cpu.cores <= cpu.threads && cpu.sockets <= cpu.cores);
  assert.equal(memory, totalmem());
  assert.ok(kernel.length > 0 && os.name.length > 0);
  assert.ok(probe.machine().tools.includes('node') || process.env['PATH'] === undefined);
});

test('what is measured is plausible', async () => {
  const metrics = await looked();
  const { cpu_usage: cpu = -1, memory_usage: memory = -1, muster, uptime = 0 } = metrics;
  assert.ok(cpu > 0 && cpu <= 100, `${cpu} % of the CPUs after 200 ms of work`);
  assert.ok(memory > 0 && memory < 100);
  assert.ok(muster && muster.cpu_percent > 0 && muster.memory_bytes > 1e6);
  assert.ok(Math.abs(uptime - Number.parseFloat(readFileSync('/proc/uptime', 'utf8'))) < 5);
  assert.ok((metrics.disk_free_bytes ?? 0) > 0);
});

test('everything that is told passes the check of the link', async () => {
  const data = {
    system_metrics: await probe.metrics(),
    gpus: await gpus.gpus(),
    attempts: [],
  };
  const envelope = { sender_id: 'a', target_id: 'b', message_id: 'm', timestamp: '' };
  const decoded = decodeLine(JSON.stringify({ ...envelope, message_type: 'metrics', data }));
  assert.ok(decoded.ok, decoded.ok ? '' : decoded.detail);
});

test('looking writes nothing and keeps no more descriptors', async () => {
  await probe.metrics();
  const { writeBytes, descriptors } = used();
  for (let looks = 0; looks < 20; looks++) await probe.metrics();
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
