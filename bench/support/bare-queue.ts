/** The upper bound for `noop-link`: a minimal durable queue and its worker process. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { DatabaseSync } from 'node:sqlite';
import type { Duplex } from 'node:stream';
import { connect, createServer } from 'node:tls';
import type { TlsCredentials } from '../../src/domain/cluster/credentials.ts';

/** Maximum number of jobs in flight. */
const windowJobs = 200;
/** About the size of the production messages. */
const jobText = JSON.stringify({ command: ['noop'], text: 'x'.repeat(400) });
const resultText = 'x'.repeat(200);

/**
 * Runs a minimal durable queue with no validation, scheduling or ordering, and returns jobs per
 * second. Rows are inserted, claimed and completed in SQLite, with one synced transaction per event
 * loop iteration. Jobs go to a worker process as JSON lines over TLS.
 */
export async function bareQueue(
  path: string,
  { keyPem: key, certificatePem: cert }: TlsCredentials,
  jobs: number,
): Promise<number> {
  const server = createServer({ key, cert }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // A TCP server's address is always an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const worker = fork(import.meta.filename, [String(port)]);
  const [socket]: Duplex[] = await once(server, 'secureConnection');
  if (socket === undefined) throw new Error('the worker did not connect');
  await round(path, socket, jobs / 10);
  const startMs = performance.now();
  await round(path, socket, jobs);
  const seconds = (performance.now() - startMs) / 1000;
  worker.kill();
  server.close();
  return jobs / seconds;
}

async function round(path: string, socket: Duplex, jobs: number): Promise<void> {
  const database = new DatabaseSync(path);
  database.exec('pragma journal_mode = wal; pragma synchronous = full');
  database.exec('drop table if exists job');
  database.exec('create table job (id integer primary key, state text, body text) strict');
  const insert = database.prepare("insert into job values (?, 'queued', ?)");
  const update = database.prepare('update job set state = ? where id = ?');
  const { promise, resolve } = Promise.withResolvers<void>();
  let submitted = 0;
  let done = 0;
  let completed: number[] = [];
  const tick = () => {
    const claimed: number[] = [];
    database.exec('begin immediate');
    for (const id of completed) update.run('completed', id);
    done += completed.length;
    completed = [];
    while (submitted < jobs && submitted - done < windowJobs) {
      insert.run(++submitted, jobText);
      update.run('claimed', submitted);
      claimed.push(submitted);
    }
    database.exec('commit');
    socket.write(claimed.map((id) => `${JSON.stringify({ id, jobText })}\n`).join(''));
    if (done === jobs) resolve();
  };
  const onLine = lines((line) => {
    if (completed.length === 0) setImmediate(tick);
    // The worker (below) sends only this shape.
    completed.push((JSON.parse(line) as { id: number }).id);
  });
  socket.on('data', onLine);
  tick();
  await promise;
  socket.off('data', onLine);
  database.close();
}

function lines(onLine: (line: string) => void): (chunk: Buffer) => void {
  let rest = '';
  return (chunk) => {
    const complete = (rest + chunk.toString()).split('\n');
    rest = complete.pop() ?? '';
    for (const line of complete) onLine(line);
  };
}

function work(port: number): void {
  const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false });
  let results: string[] = [];
  const flush = () => {
    socket.write(results.join(''));
    results = [];
  };
  const onLine = lines((line) => {
    if (results.length === 0) setImmediate(flush);
    // The queue (above) sends only this shape.
    const { id } = JSON.parse(line) as { id: number };
    results.push(`${JSON.stringify({ id, resultText })}\n`);
  });
  socket.on('data', onLine);
}

if (import.meta.main) work(Number(process.argv[2]));
