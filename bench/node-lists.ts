/** Benchmark of the device list endpoints. */

import { applyLoad } from './support/https-load.ts';
import { startSimulatedCluster } from './support/simulated-cluster.ts';

const nodes = 254;
const connections = 20;
const seconds = 3;
const requestsMax = 1_000_000;

/**
 * Listing 254 machines over HTTPS. Requests `/text/devices` and pages of `/api/v1/nodes`, with 0
 * and with 8 GPUs per machine. One client measures latency and 20 measure throughput. On a shared
 * machine, server CPU time per response is the most reliable figure.
 */
export async function run(): Promise<void> {
  for (const gpusPerNode of [0, 8]) {
    const cluster = await startSimulatedCluster({ nodes, gpusPerNode });
    for (const path of [
      '/text/devices',
      '/api/v1/nodes?page_size=20',
      '/api/v1/nodes?page_size=100',
    ]) {
      const request = `GET ${path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${cluster.key}\r\n\r\n`;
      const load = { port: cluster.port, request, requestsMax };
      await applyLoad({ ...load, connections, seconds: 1 });
      const one = await applyLoad({ ...load, connections: 1, seconds: 2 });
      const before = await cluster.usage();
      const many = await applyLoad({ ...load, connections, seconds });
      const cpuMs = (await cluster.usage()).cpuMs - before.cpuMs;
      const rate = Math.round(many.requestsPerSecond).toLocaleString('en');
      console.log(
        `${nodes} x ${gpusPerNode} GPUs ${path.padEnd(30)} p50 ${one.p50Ms.toFixed(2)} ms  ` +
          `p99 ${one.p99Ms.toFixed(2)} ms  ${rate} requests/s, ` +
          `${Math.round((1000 * cpuMs) / many.requests)} µs of CPU each${many.refused > 0 ? ' REFUSED' : ''}`,
      );
    }
    await cluster.stop();
  }
}
