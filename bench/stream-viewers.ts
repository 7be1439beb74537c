/** Benchmark of the node event stream. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:tls';
import { startSimulatedCluster } from './support/simulated-cluster.ts';

const nodes = 254;
const settleMs = 5000;
const windowMs = 10_000;

/**
 * Server-sent events to 1,000 viewers of 254 machines that all change every second. Measures the
 * delay from an event's creation until its last byte is read, the server's CPU and memory usage,
 * and the bytes sent per viewer. The viewers run in a separate process, on the other core.
 */
export async function run(): Promise<void> {
  for (const gpusPerNode of [0, 8]) {
    const cluster = await startSimulatedCluster({ nodes, gpusPerNode });
    for (const { viewers, isPacked } of [
      { viewers: 0, isPacked: false },
      { viewers: 1, isPacked: true },
      { viewers: 1000, isPacked: true },
      { viewers: 1000, isPacked: false },
    ]) {
      const child = fork(import.meta.filename);
      const viewing: Viewing = { port: cluster.port, key: cluster.key, viewers, isPacked };
      child.send(viewing);
      await once(child, 'message');
      const before = await cluster.usage();
      child.send('begin');
      const [figures] = await once(child, 'message');
      const after = await cluster.usage();
      child.kill();
      const cpu = (100 * (after.cpuMs - before.cpuMs)) / windowMs;
      const memory = `${Math.round(after.residentBytes / 2 ** 20)} MiB`;
      const label = viewers === 0 ? 'no viewers' : `${viewers} viewers${isPacked ? ', gzip' : ''}`;
      console.log(
        `${nodes} x ${gpusPerNode} GPUs, ${label}: ${cpu.toFixed(1)} % of a core, ${memory}`,
      );
      // The child process (below) sends only this type.
      if (viewers > 0) print(figures as Figures);
    }
    await cluster.stop();
  }
}

interface Viewing {
  readonly port: number;
  readonly key: string;
  readonly viewers: number;
  readonly isPacked: boolean;
}

interface Figures {
  readonly latenessMs: readonly number[];
  /** Number of events that viewers should have received by the end but did not. */
  readonly missing: number;
  readonly bytesPerViewerSecond: number;
}

function print({ latenessMs, missing, bytesPerViewerSecond }: Figures): void {
  const at = (fraction: number) =>
    `${(latenessMs[Math.floor(latenessMs.length * fraction)] ?? 0).toFixed(0)} ms`;
  const late = `p50 ${at(0.5)}, p99 ${at(0.99)}, worst ${(latenessMs.at(-1) ?? 0).toFixed(0)} ms`;
  console.log(`    ${latenessMs.length} events read after ${late}; ${missing} missing`);
  console.log(`    ${(bytesPerViewerSecond / 1000).toFixed(1)} kB/s per viewer`);
}

/** One stream connection. It detects event boundaries without parsing the events. */
class Viewer {
  /** Arrival time of each event's last byte, in wall-clock ms. */
  readonly arrivalTimesMs: number[] = [];
  /** Creation time of each event. Recorded only on uncompressed streams. */
  readonly creationTimesMs: number[] = [];
  bytes = 0;
  readonly #end: Buffer;

  constructor({ port, key }: Viewing, isPacked: boolean) {
    // A response chunk ends with a gzip sync flush or, if uncompressed, with an empty line.
    this.#end = isPacked ? Buffer.from('0000ffff0d0a', 'hex') : Buffer.from('}\n\n\r\n');
    const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false });
    socket.once('secureConnect', () => {
      const encoding = isPacked ? 'accept-encoding: gzip\r\n' : '';
      socket.write(
        `GET /stream/nodes HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n${encoding}\r\n`,
      );
    });
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
  }

  forget(): void {
    this.arrivalTimesMs.length = 0;
    this.creationTimesMs.length = 0;
    this.bytes = 0;
  }

  #onData(chunk: Buffer): void {
    this.bytes += chunk.length;
    const at = /\{"at":"([^"]+)"/.exec(chunk.toString('latin1', 0, 200))?.[1];
    if (at !== undefined) this.creationTimesMs.push(Date.parse(at));
    if (chunk.subarray(-this.#end.length).equals(this.#end)) this.arrivalTimesMs.push(Date.now());
  }
}

async function openAll(viewing: Viewing): Promise<readonly Viewer[]> {
  const viewers: Viewer[] = [];
  for (let at = 0; at < viewing.viewers; at += 1) {
    // The first viewer is uncompressed so that it can read the creation times.
    viewers.push(new Viewer(viewing, viewing.isPacked && at > 0));
    if (at % 20 === 0) await sleep(50);
  }
  await sleep(settleMs);
  return viewers;
}

async function measure(viewers: readonly Viewer[]): Promise<Figures> {
  for (const viewer of viewers) viewer.forget();
  await sleep(windowMs);
  const made = viewers[0]?.creationTimesMs ?? [];
  const watched = viewers.length > 1 ? viewers.slice(1) : viewers;
  const bytes = watched.reduce((sum, viewer) => sum + viewer.bytes, 0);
  const latenessMs = watched.flatMap(({ arrivalTimesMs: ends }) =>
    ends.slice(0, made.length).map((endedMs, at) => endedMs - (made[at] ?? endedMs)),
  );
  return {
    latenessMs: latenessMs.toSorted((a, b) => a - b),
    missing: watched.length * made.length - latenessMs.length,
    bytesPerViewerSecond: bytes / watched.length / (windowMs / 1000),
  };
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

if (import.meta.main && process.send !== undefined) {
  let viewers: readonly Viewer[] = [];
  process.on('message', (message: Viewing | 'begin') => {
    if (message === 'begin') void measure(viewers).then((figures) => process.send?.(figures));
    else {
      void openAll(message).then((opened) => {
        viewers = opened;
        process.send?.('open');
      });
    }
  });
}
