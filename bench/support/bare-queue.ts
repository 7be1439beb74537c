import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { DatabaseSync } from 'node:sqlite';
import type { Duplex } from 'node:stream';
import { connect, createServer } from 'node:tls';
import type { TlsCredentials } from '../../src/cluster/identity/ports.ts';

/** Jobs under way at once. */
const windowJobs = 200;
/** About as long as the production messages. */
const jobText = JSON.stringify({ command: ['noop'], text: 'x'.repeat(400) });
const resultText = 'x'.repeat(200);

/**
 * The least that a durable queue does, with nothing checked, scheduled or kept in order: rows in SQLite
 * (inserted, claimed, completed; one transaction with one sync per turn of the event loop) and JSON lines
 * over TLS to a worker in another process. Resolves with jobs per second.
 */
export async function bareQueue(
  path: string,
  { keyPem: key, certificatePem: cert }: TlsCredentials,
  jobs: number,
): Promise<number> {
  const server = createServer({ key, cert }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // It listens on a port.
  const { port } = server.address() as AddressInfo;
  const worker = fork(import.meta.filename, [String(port)]);
  const [socket]: Duplex[] = await once(server, 'secureConnection');
  if (socket === undefined) throw new Error('no worker came');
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
  const turn = () => {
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
  const take = lines((line) => {
    if (completed.length === 0) setImmediate(turn);
    // The worker below sends nothing else.
    completed.push((JSON.parse(line) as { id: number }).id);
  });
  socket.on('data', take);
  turn();
  await promise;
  socket.off('data', take);
  database.close();
}

function lines(take: (line: string) => void): (chunk: Buffer) => void {
  let rest = '';
  return (chunk) => {
    const whole = (rest + chunk.toString()).split('\n');
    rest = whole.pop() ?? '';
    for (const line of whole) take(line);
  };
}

function work(port: number): void {
  const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false });
  let answers: string[] = [];
  const answer = () => {
    socket.write(answers.join(''));
    answers = [];
  };
  const take = lines((line) => {
    if (answers.length === 0) setImmediate(answer);
    // The queue above sends nothing else.
    const { id } = JSON.parse(line) as { id: number };
    answers.push(`${JSON.stringify({ id, resultText })}\n`);
  });
  socket.on('data', take);
}

if (import.meta.main) work(Number(process.argv[2]));
