/** Benchmark of the web console under load. */
import { join } from 'node:path';
import { type Browser, type CDPSession, chromium, type Page } from 'playwright-core';
import { buildConsole } from '../tools/console/build-console.ts';
import { type SimulatedCluster, startSimulatedCluster } from './support/simulated-cluster.ts';

const nodes = 254;
const gpusPerNode = 8;
const settleMs = 5000;
const windowMs = 15_000;

/**
 * Console performance in Chromium with 254 nodes of 8 GPUs, all changing every second. Measures
 * first load, frame rate, bytes transferred and server CPU. Chromium uses software rendering and
 * shares the machine's cores with the server.
 */
export async function run(): Promise<void> {
  await buildConsole(join(import.meta.dirname, '..', 'dist', 'console'));
  const cluster = await startSimulatedCluster({ nodes, gpusPerNode });
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    chromiumSandbox: false,
    args: ['--disable-quic', '--no-first-run', '--disable-background-networking'],
  });
  try {
    await measure(cluster, browser);
  } finally {
    await browser.close();
    await cluster.stop();
  }
}

async function measure(cluster: SimulatedCluster, browser: Browser): Promise<void> {
  await sleep(settleMs);
  const idle = await serverCpuPercent(cluster);
  console.log(`server without a viewer: ${idle.toFixed(1)} % of a core`);
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1440, height: 900 },
  });
  const page = await context.newPage();
  const origin = `https://127.0.0.1:${cluster.port}`;
  // Sign in first. The cache is disabled below, so the measured load is cold.
  await page.goto(origin + cluster.signinPath);
  const network = await context.newCDPSession(page);
  await network.send('Network.enable');
  await network.send('Network.setCacheDisabled', { cacheDisabled: true });
  await firstLoad(page, network, `${origin}/hardware`);
  await sleep(settleMs);
  const received = countBytes(network);
  const frames = countFrames(page);
  const watched = await serverCpuPercent(cluster);
  const { perSecond, worstMs } = await frames;
  console.log(`${perSecond.toFixed(1)} frames/s, longest pause ${worstMs.toFixed(0)} ms`);
  console.log(`${(received() / windowMs).toFixed(1)} kB/s to the viewer`);
  console.log(
    `server: ${watched.toFixed(1)} % of a core, ${(watched - idle).toFixed(1)} % of it for the viewer`,
  );
}

/** Measures the time until the table rows are rendered. */
async function firstLoad(page: Page, network: CDPSession, url: string): Promise<void> {
  const received = countBytes(network);
  let assets = 0;
  network.on('Network.loadingFinished', ({ encodedDataLength }) => {
    assets += encodedDataLength;
  });
  const startedMs = performance.now();
  await page.goto(url, { waitUntil: 'commit' });
  await page.locator('a[data-row]').nth(20).waitFor();
  const tookMs = performance.now() - startedMs;
  console.log(
    `first load, cold: ${(assets / 1000).toFixed(1)} kB of page, scripts, styles and API calls`,
  );
  console.log(
    `time to the live table: ${tookMs.toFixed(0)} ms, ${(received() / 1000).toFixed(0)} kB`,
  );
}

/** Returns a function that reports the bytes received by the page since this call. */
function countBytes(network: CDPSession): () => number {
  let bytes = 0;
  network.on('Network.dataReceived', ({ encodedDataLength }) => {
    bytes += encodedDataLength;
  });
  return () => bytes;
}

async function countFrames(page: Page): Promise<{ perSecond: number; worstMs: number }> {
  // Runs in the page.
  const script = `new Promise((resolve) => {
    const startMs = performance.now();
    let count = 0;
    let lastMs = startMs;
    let worstMs = 0;
    const onFrame = () => {
      const nowMs = performance.now();
      count += 1;
      worstMs = Math.max(worstMs, nowMs - lastMs);
      lastMs = nowMs;
      if (nowMs - startMs < ${windowMs}) requestAnimationFrame(onFrame);
      else resolve({ perSecond: (1000 * count) / (nowMs - startMs), worstMs });
    };
    requestAnimationFrame(onFrame);
  })`;
  return await page.evaluate<{ perSecond: number; worstMs: number }>(script);
}

/** Returns the server's CPU usage over `windowMs`, in percent of one core. */
async function serverCpuPercent(cluster: SimulatedCluster): Promise<number> {
  const before = await cluster.usage();
  await sleep(windowMs);
  const after = await cluster.usage();
  return (100 * (after.cpuMs - before.cpuMs)) / windowMs;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
