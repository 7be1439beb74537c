import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { HostProbe } from '../src/cluster/inventory/probes/host-probe.ts';
import { MachineGpus } from '../src/cluster/inventory/probes/machine-gpus.ts';
import { KernelFiles } from '../src/lib/linux/kernel-files.ts';
import { createSystemClock } from '../src/lib/system/clock.ts';
import { cpuMilliseconds, startNode, writtenBytes } from './support/node.ts';

const looks = 2000;
const windowMs = 20_000;
/** What starting left to do is done by then. */
const pauseMs = 30_000;

/**
 * What measuring a node costs: one look by itself, and a whole node while nobody looks and while somebody
 * does, which makes it measure and tell every second; the target is 0.5 % of a core.
 */
export async function run(): Promise<void> {
  await oneLook();
  const node = await startNode('127.0.4.71');
  const { pid = 0 } = node.process;
  const share = async (what: string) => {
    const cpuMs = cpuMilliseconds(pid);
    const bytes = writtenBytes(pid);
    await later(windowMs);
    const percent = (100 * (cpuMilliseconds(pid) - cpuMs)) / windowMs;
    console.log(
      `${what}: ${percent.toFixed(2)} % of a core, ${writtenBytes(pid) - bytes} bytes written`,
    );
    return percent;
  };
  await later(pauseMs);
  const idle = await share('controller and worker, nobody looks');
  const { id } = await node.client.request('GET /nodes/:id', {
    id: (await node.client.all('GET /nodes'))[0]?.id ?? '',
  });
  // Another process looks, as a browser or a terminal would; it is not counted.
  const viewer = spawn(process.execPath, ['-e', viewerScript, node.home, id], { stdio: 'inherit' });
  await later(pauseMs / 3);
  const watched = await share('the same, measured every second for a viewer');
  console.log(
    `a look every second costs ${(watched - idle).toFixed(2)} % of a core, its answers included`,
  );
  viewer.kill();
  await once(viewer, 'exit');
  await node.stop();
}

/** Asks as seldom as it may, so that the answers cost little beside the measuring. */
const viewerScript = `
const { request } = require('node:http');
const [home, id] = process.argv.slice(1);
const ask = () => request({ socketPath: home + '/muster.sock', path: '/api/v1/nodes/' + id + '/metrics' },
  (answer) => answer.resume()).end();
ask();
setInterval(ask, 10000);`;

async function oneLook(): Promise<void> {
  const clock = createSystemClock();
  const files = new KernelFiles();
  const probe = new HostProbe({ directory: '/tmp', clock, env: process.env, files });
  const gpus = new MachineGpus({ files, clock, intervalMs: 1000 });
  await Promise.all([probe.start(), gpus.start()]);
  for (let count = 0; count < looks / 10; count++) await probe.metrics();
  const before = process.cpuUsage();
  for (let count = 0; count < looks; count++) {
    await probe.metrics();
    await gpus.gpus();
  }
  const { user, system } = process.cpuUsage(before);
  const microseconds = (user + system) / looks;
  console.log(
    `one look: ${microseconds.toFixed(0)} µs of CPU, at 1 s ${(microseconds / 1e4).toFixed(3)} % of a core`,
  );
  await gpus.stop();
  probe.stop();
}

const later = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

if (import.meta.main) await run();
