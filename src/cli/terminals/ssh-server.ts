/**
 * An SSH server for one connection from this process's parent, which translates its channels into API calls.
 * It authenticates nobody, because the controller authorises each of those calls.
 */

import type { Socket } from 'node:net';
import { Duplex, type Writable } from 'node:stream';
import type { ServerChannel, Session } from 'ssh2';
import type { MusterClient } from '../../client/muster-client.ts';
import type { RemoteTerminal } from '../../client/terminal-client.ts';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { sftpServerPath, toolboxShell } from '../../domain/tasks/toolbox.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { withoutNativeAddons } from '../../lib/native-addons.ts';
import { printable } from '../../lib/printable.ts';
import { signalExitCode } from '../tasks/notices.ts';
import { assertMayUseAgent, forwardAgent, openAgentChannel } from './ssh-agent.ts';

interface Target {
  readonly client: MusterClient;
  readonly task: string;
  readonly settings?: ExecSettings;
}

/** The status with which ssh reports its own errors. */
const failureStatus = 255;
const loopbackHosts = new Set(['localhost', '127.0.0.1', '::1', '0.0.0.0']);

/** Runs bash if the task has it, because remote commands are written for a login shell. */
export const shell = [
  'sh',
  '-c',
  'command -v bash >/dev/null && exec bash "$@"; exec sh "$@"',
  'sh',
];
/** sftp-server exits if /etc/passwd lacks its uid. In that case, nss_wrapper supplies an entry. */
const sftpScript = `PATH=$PATH:${sftpServerPath}
sftp-server </dev/null 2>/dev/null && exec sftp-server
file=$(mktemp -p /dev/shm 2>/dev/null || mktemp) || exit
echo "user:x:$(id -u):$(id -g)::/:/bin/sh" >"$file"; exec 8<"$file"; rm "$file"
export LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=/proc/self/fd/8 NSS_WRAPPER_GROUP=/dev/null
exec sftp-server`;

/** Returns the command for the task's own SFTP server, or else for a copy of the node's. */
async function sftpCommand({ client, task }: Target): Promise<readonly string[]> {
  for (const sh of [['sh'], toolboxShell]) {
    const command = [...sh, '-c', sftpScript];
    const { exit_code: status } = await client.terminals.exec({
      target: { task },
      command,
      output() {},
    });
    if (status === 0) return command;
  }
  // The client receives only the message.
  throw new MusterError(
    'UNAVAILABLE',
    'cannot start sftp-server; install openssh-sftp-server and libnss-wrapper on the node and restart the task, or use muster cp',
  );
}

export async function loadLibrary() {
  Bun.plugin(withoutNativeAddons);
  return (await import('ssh2')).default;
}

/** Returns the public half of a key in the format of known_hosts. */
export async function publicKeyOf(privateKey: string): Promise<string> {
  const key = (await loadLibrary()).utils.parseKey(privateKey);
  if (!(key instanceof Error)) return `${key.type} ${key.getPublicSSH().toString('base64')}`;
  throw new MusterError('INVALID_CONFIG', 'the SSH host key is damaged', {
    suggestion: 'delete ssh_host_key in ~/.config/muster, and run muster ssh config again',
  });
}

/** Resolves when the client has disconnected. */
export async function serveSsh(
  socket: Duplex,
  hostKey: string,
  target: Target & { readonly name: string },
): Promise<void> {
  const { Server } = await loadLibrary();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const ended = new AbortController();
  // The runtime implements these ciphers natively.
  const cipher = ['aes128-gcm@openssh.com', 'aes256-gcm@openssh.com', 'aes128-ctr'] as const;
  const algorithms = { cipher: [...cipher], compress: ['none' as const] };
  const server = new Server({ hostKeys: [hostKey], algorithms }, (connection) => {
    connection.on('authentication', (request) => request.accept());
    let agent: Promise<string> | undefined;
    // As under sshd, the sessions of a connection share one socket.
    const agentSocket = async () => {
      await assertMayUseAgent(target.client, target.name, target.task);
      agent ??= forwardAgent(
        (options) =>
          target.client.terminals.exec({
            ...options,
            target: { task: target.task, settings: target.settings ?? {} },
            signal: ended.signal,
          }),
        () => openAgentChannel(connection),
      );
      return await agent;
    };
    connection.on('session', (accept) => serveSession(accept(), target, agentSocket));
    connection.on('tcpip', (accept, refuse, { destIP, destPort }) => {
      if (loopbackHosts.has(destIP)) void forwardPort(destPort, accept, refuse, target);
      else refuse();
    });
    connection.on('error', reject).on('end', resolve);
  });
  // The library uses only the stream interface of the socket.
  server.injectSocket(socket.once('close', resolve) as Socket);
  await promise.finally(() => {
    ended.abort();
    socket.destroy();
  });
}

function serveSession(
  session: Session,
  { client, task, settings = {} }: Target,
  agentSocket: () => Promise<string>,
): void {
  const closed = new AbortController();
  let wantsAgent = false;
  let size: { columns: number; rows: number } | undefined;
  let terminal: RemoteTerminal | undefined;
  const resize = (
    accept: (() => void) | undefined,
    { cols, rows }: { cols: number; rows: number },
  ) => {
    const max = taskLimits.terminalDimensionMax;
    size = { columns: Math.min(cols || 80, max), rows: Math.min(rows || 24, max) };
    terminal?.resize(size.columns, size.rows);
    accept?.();
  };

  async function run(channel: ServerChannel, command: readonly string[]) {
    const target = { task, settings };
    const stdin = inputOf(channel);
    if (size === undefined) {
      return await client.terminals.exec({
        target,
        command,
        stdin,
        signal: closed.signal,
        output: ({ stream, bytes }) => write(stream === 'stdout' ? channel : channel.stderr, bytes),
      });
    }
    const shown = (bytes: Uint8Array) => write(channel, bytes);
    const opened = await client.terminals.open({ target, command, ...size, shown });
    terminal = opened;
    if (closed.signal.aborted) opened.close();
    const type = async () => {
      for await (const bytes of stdin) await opened.type(bytes);
      return await opened.ended;
    };
    return await Promise.race([opened.ended, type()]).finally(() => opened.close());
  }

  async function agentPrefix(channel: ServerChannel): Promise<readonly string[]> {
    try {
      return ['env', `SSH_AUTH_SOCK=${await agentSocket()}`];
    } catch (error) {
      channel.stderr.write(
        `muster: the agent is not forwarded: ${printable(errorText(error))}\r\n`,
      );
      return [];
    }
  }

  const inShell =
    (...args: readonly string[]) =>
    async (channel: ServerChannel) => [
      ...(wantsAgent ? await agentPrefix(channel) : []),
      ...shell,
      ...args,
    ];

  /** Never rejects. */
  async function serve(
    channel: ServerChannel,
    commandFor: (channel: ServerChannel) => Promise<readonly string[]>,
  ): Promise<void> {
    channel.on('error', () => {});
    try {
      const exit = await run(channel, await commandFor(channel));
      channel.exit(exit.exit_code ?? signalExitCode(exit.signal ?? ''));
    } catch (error) {
      channel.stderr.write(`muster: ${printable(errorText(error))}\r\n`);
      channel.exit(failureStatus);
    }
    channel.end();
  }

  session.on('auth-agent', (accept: (() => void) | undefined) => {
    wantsAgent = true;
    accept?.();
  });
  session.on('pty', (accept, _refuse, info) => resize(accept, info));
  session.on('window-change', (accept, _refuse, info) => size && resize(accept, info));
  session.on('shell', (accept) => void serve(accept(), inShell()));
  session.on(
    'exec',
    (accept, _refuse, { command }) => void serve(accept(), inShell('-c', command)),
  );
  session.on('subsystem', (accept, refuse, { name }) =>
    name === 'sftp' ? void serve(accept(), () => sftpCommand({ client, task })) : refuse(),
  );
  session.on('close', () => {
    closed.abort();
    terminal?.close();
  });
}

/** Yields the client's data. Fails if the channel ends without an EOF, so that input is never cut short. */
async function* inputOf(channel: ServerChannel): AsyncGenerator<Buffer> {
  // A channel without an encoding yields buffers.
  yield* channel.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;
  // The type declarations omit the fields of `incoming`.
  if ((channel.incoming as { readonly state: string }).state !== 'eof')
    throw new MusterError('UNAVAILABLE', 'the SSH client has disconnected');
}

function write(stream: Writable, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve) => stream.write(bytes, () => resolve()));
}

/** Accepts the channel only once the task has accepted the connection, as sshd does. Never rejects. */
async function forwardPort(
  port: number,
  accept: () => ServerChannel,
  refuse: () => void,
  { client, task }: Target,
): Promise<void> {
  let channel: ServerChannel | undefined;
  const connection = new Duplex({
    read: () => channel?.resume(),
    write: (bytes: Buffer, _encoding, done) => channel?.write(bytes, done),
    final(done) {
      channel?.eof();
      done();
    },
  });
  const onConnect = () => {
    const opened = accept();
    channel = opened;
    opened.on('data', (bytes: Buffer) => connection.push(bytes) || opened.pause());
    opened.on('end', () => connection.push(null));
    // After an EOF from the task, the connection still has to deliver what the client has sent.
    opened.on('close', () => connection.writableFinished || connection.destroy());
  };
  await client.forwardConnection(task, String(port), connection, { onConnect }).catch(() => {});
  if (channel === undefined) refuse();
  else channel.close();
}
