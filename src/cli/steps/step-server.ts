/**
 * The step server and its client, which run a command on another node of a multi-node job. They use SSH, and
 * need no controller. Both run in the job's sandboxes, and authenticate each other with the job's key.
 *
 * A step has two channels: `control` has a line with a `Request` and then one for each signal, and `streams`
 * has the command's standard streams and exit status.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createConnection, createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, ClientChannel, Connection, ServerChannel } from 'ssh2';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { tcpOptions } from '../../lib/keepalive.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { signalExitCode } from '../tasks/notices.ts';
import { loadLibrary } from '../terminals/ssh-server.ts';

type Variables = Readonly<Record<string, string | undefined>>;

interface Request {
  readonly command: readonly string[];
  readonly directory: string;
  readonly env: Variables;
}

/** How long the nodes of a job wait for each other to start. */
const startMsMax = 300_000;
const retryMs = 250;
/** The signals that tasks.sh passes on to its tasks. */
const signals = [
  'SIGINT',
  'SIGHUP',
  'SIGQUIT',
  'SIGTERM',
  'SIGUSR1',
  'SIGUSR2',
  'SIGURG',
  'SIGXCPU',
] as const;

interface JobSettings {
  /** An EC key in SEC1 PEM. */
  readonly privateKey: Buffer | string;
  readonly port: number;
  /** Whether the node is stopping the job, and therefore signals its processes itself. */
  isStopping(this: void): boolean;
}

export async function loadJob(settings: JobSettings) {
  const library = await loadLibrary();
  const key = library.utils.parseKey(settings.privateKey);
  if (key instanceof Error) throw key;
  // The runtime implements this cipher natively.
  const algorithms = { cipher: ['aes128-gcm@openssh.com' as const] };
  return { ...settings, library, key, algorithms };
}
type Job = Awaited<ReturnType<typeof loadJob>>;

export function connect(job: Job, host: string): Promise<Client> {
  const { library, port, privateKey, key, algorithms } = job;
  const hostVerifier = (offered: Buffer) => offered.equals(key.getPublicSSH());
  const client = new library.Client();
  return new Promise((resolve, reject) => {
    client.on('ready', () => resolve(client)).on('error', reject);
    client.on('close', () => reject(new Error('the connection was closed')));
    const sock = createConnection({ host, port, ...tcpOptions });
    client.connect({ sock, username: 'job', privateKey, hostVerifier, algorithms });
  });
}

/** Like `connect`, but waits for the server to start. */
export async function connectWhenReady(job: Job, host: string): Promise<Client> {
  const deadline = AbortSignal.timeout(startMsMax);
  for (;;) {
    try {
      return await connect(job, host);
    } catch (error) {
      if (deadline.aborted)
        throw new MusterError('UNAVAILABLE', `cannot reach the job on ${host}, port ${job.port}`, {
          details: errorText(error),
          suggestion: 'allow TCP connections between the nodes in their firewalls',
        });
      await delay(retryMs);
    }
  }
}

/** Unlike `pipe`, this resolves only when the destination has accepted the last byte. */
async function copy(from: Readable | null, to: Writable): Promise<void> {
  for await (const bytes of from?.iterator({ destroyOnReturn: false }) ?? [])
    await new Promise((resolve) => to.write(bytes, resolve));
}

/** Runs a command with the standard streams of this process, and resolves with its exit code. */
export async function runStep(
  job: Job,
  { client, host }: { readonly client: Client; readonly host: string },
  request: Request,
): Promise<number> {
  const open = (name: string) =>
    new Promise<ClientChannel>((resolve, reject) => {
      client.exec(name, (error, channel) => (error ? reject(error) : resolve(channel)));
    });
  const [control, streams] = await Promise.all([open('control'), open('streams')]);
  control.write(`${JSON.stringify(request)}\n`);
  // Each node signals its own processes when the job is stopped.
  for (const signal of signals)
    process.on(signal, () => job.isStopping() || control.write(`${signal}\n`));
  const exit = new Promise<number | null>((resolve) => {
    streams.on('exit', resolve);
    client.on('close', () => resolve(null));
  });
  // The command need not read all of its input.
  process.stdin.pipe(streams.on('error', () => {}));
  const [code] = await Promise.all([
    exit,
    copy(streams, process.stdout),
    copy(streams.stderr, process.stderr),
  ]);
  if (code === null)
    throw new MusterError('UNAVAILABLE', `lost the connection to the step on ${host}`);
  return code;
}

interface ServerSettings {
  readonly address: string;
  /** The environment of the commands. A request adds to it. */
  readonly env: Variables;
  /** If set, the server waits for this many clients, and releases its port before any command starts. */
  readonly clientCount?: number;
}

/** Resolves when the last client has disconnected, or the last step of a job that is being stopped. */
export function serveSteps(job: Job, { address, env, clientCount }: ServerSettings): Promise<void> {
  const { library, privateKey, key, algorithms } = job;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const clients = new Set<Connection>();
  /** The clients that run a step. The first node also has an idle connection. */
  const steps = new Set<Connection>();
  const mayStart = Promise.withResolvers<void>();
  if (clientCount === undefined) mayStart.resolve();
  const handshakes = new FairShare<Socket>(taskLimits.stepHandshakesMax);
  const authenticate = (connection: Connection, socket: Socket) => {
    connection.on('error', () => {});
    connection.on('authentication', (request) => {
      if (request.method !== 'publickey' || !request.key.data.equals(key.getPublicSSH()))
        return request.reject(['publickey']);
      // Without a signature, the client only queries whether the key would be accepted.
      const { signature, blob = Buffer.of(), hashAlgo } = request;
      // Despite its declared type, `verify` can return an Error.
      const verdict: unknown = !signature || key.verify(blob, signature, hashAlgo);
      return verdict === true ? request.accept() : request.reject(['publickey']);
    });
    connection.on('ready', () => {
      handshakes.release(socket);
      clients.add(connection);
      if (clients.size === clientCount) {
        server.close();
        mayStart.resolve();
      }
      serveStep(connection, env, mayStart.promise).catch(() => connection.end());
    });
    connection.on('session', () => steps.add(connection));
    connection.on('close', () => {
      steps.delete(connection);
      if (clients.delete(connection) && (job.isStopping() ? steps : clients).size === 0) resolve();
    });
  };
  const server = createServer(tcpOptions, (socket) => {
    socket.on('error', () => {}).once('close', () => handshakes.release(socket));
    for (const evicted of handshakes.take(addressGroup(socket.remoteAddress ?? ''), socket))
      evicted.destroy();
    // The library does not expose the socket of a connection, so each socket gets its own server.
    new library.Server({ hostKeys: [privateKey], algorithms }, (connection) =>
      authenticate(connection, socket),
    ).injectSocket(socket);
  });
  // tasks.sh sends SIGCONT once the tasks have received SIGTERM. With an earlier handler, the node would take
  // them for workers of this process, and not signal them. See `signalHandlersFirst`.
  process.on('SIGCONT', () => {
    if (job.isStopping()) process.on('SIGTERM', () => {});
  });
  server.on('error', reject).listen(job.port, address);
  return promise;
}

async function serveStep(
  connection: Connection,
  ownEnv: Variables,
  mayStart: Promise<void>,
): Promise<void> {
  const control = Promise.withResolvers<ServerChannel>();
  const opened = Promise.withResolvers<ServerChannel>();
  connection.on('session', (acceptSession) =>
    acceptSession().on('exec', (accept, _refuse, { command }) =>
      (command === 'control' ? control : opened).resolve(accept().on('error', () => {})),
    ),
  );
  const streams = await opened.promise;
  const lines = createInterface({ input: await control.promise });
  const line = await new Promise<string>((resolve) => lines.once('line', resolve));
  // The authenticated client is `runStep` of the same job.
  const { command, directory, env } = JSON.parse(line) as Request;
  await mayStart;
  try {
    if (!existsSync(directory)) throw new Error(`${directory} exists only on the first node`);
    const child = startProgram(command[0] ?? '', command.slice(1), {
      cwd: directory,
      env: { ...ownEnv, ...env },
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    lines.on('line', (name) => child.kill(signals.find((signal) => signal === name)));
    // tasks.sh then kills the tasks.
    connection.on('close', () => child.kill('SIGABRT'));
    streams.pipe(child.stdin.on('error', () => streams.resume()));
    await Promise.all([
      once(child, 'exit'),
      copy(child.stdout, streams),
      copy(child.stderr, streams.stderr),
    ]);
    streams.exit(child.exitCode ?? signalExitCode(child.signalCode ?? ''));
  } catch (error) {
    streams.stderr.write(`srun: error: ${errorText(error)}\n`);
    streams.exit(1);
  }
  streams.end();
}
