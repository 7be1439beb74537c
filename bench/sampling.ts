/** Benchmark of node metrics collection. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { HostProbe } from '../src/core/nodes/inventory/probes/host-probe.ts';
import { MachineGpus } from '../src/core/nodes/inventory/probes/machine-gpus.ts';
import { KernelFiles } from '../src/lib/linux/kernel-files.ts';
import { createSystemClock } from '../src/lib/system/clock.ts';
import { cpuMilliseconds, startNode, writtenBytes } from './support/node.ts';

const samples = 2000;
const windowMs = 20_000;
/** Time for the node's start-up work to finish. */
const pauseMs = 30_000;

/**
 * CPU cost of collecting node metrics. Measures a single sample, a node without viewers, and a node
 * with a viewer, which makes it sample and publish every second. The target is 0.5 % of a core.
 */
export async function run(): Promise<void> {
  await measureOneSample();
  const node = await startNode('127.0.4.71');
  const { pid = 0 } = node.process;
  const measureCpu = async (label: string) => {
    const cpuMs = cpuMilliseconds(pid);
    const bytes = writtenBytes(pid);
    await sleep(windowMs);
    const percent = (100 * (cpuMilliseconds(pid) - cpuMs)) / windowMs;
    console.log(
      `${label}: ${percent.toFixed(2)} % of a core, ${writtenBytes(pid) - bytes} bytes written`,
    );
    return percent;
  };
  await sleep(pauseMs);
  const idle = await measureCpu('controller and worker, no viewer');
  const { id } = await node.client.request('GET /nodes/:id', {
    id: (await node.client.all('GET /nodes'))[0]?.id ?? '',
  });
  // A separate process plays the browser or terminal, so that its CPU time is not counted.
  const viewer = spawn(process.execPath, ['-e', viewerScript, node.home, id], { stdio: 'inherit' });
  await sleep(pauseMs / 3);
  const watched = await measureCpu('controller and worker, sampling every second for a viewer');
  console.log(
    `sampling every second costs ${(watched - idle).toFixed(2)} % of a core, including responses`,
  );
  viewer.kill();
  await once(viewer, 'exit');
  await node.stop();
}

/** Polls as rarely as possible, so that the responses cost little compared with the sampling. */
const viewerScript = `
const { request } = require('node:http');
const [home, id] = process.argv.slice(1);
const poll = () => request({ socketPath: home + '/muster.sock', path: '/api/v1/nodes/' + id + '/metrics' },
  (response) => response.resume()).end();
poll();
setInterval(poll, 10000);`;

async function measureOneSample(): Promise<void> {
  const clock = createSystemClock();
  const files = new KernelFiles();
  const probe = new HostProbe({ directory: '/tmp', clock, env: process.env, files });
  const gpus = new MachineGpus({ files, clock, intervalMs: 1000 });
  await Promise.all([probe.start(), gpus.start()]);
  for (let count = 0; count < samples / 10; count++) await probe.metrics();
  const before = process.cpuUsage();
  for (let count = 0; count < samples; count++) {
    await probe.metrics();
    await gpus.gpus();
  }
  const { user, system } = process.cpuUsage(before);
  const microseconds = (user + system) / samples;
  console.log(
    `one sample: ${microseconds.toFixed(0)} µs of CPU, at 1 s ${(microseconds / 1e4).toFixed(3)} % of a core`,
  );
  await gpus.stop();
  probe.stop();
}

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

if (import.meta.main) await run();
