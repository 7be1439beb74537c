/** Forwards the SSH client's agent to a socket in a task, through agent-relay.sh. The task may be hostile. */
import { type Duplex, PassThrough } from 'node:stream';
import type { Connection } from 'ssh2';
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExecOptions } from '../../client/terminal-client.ts';
import { MusterError } from '../../lib/errors.ts';
import { unexpectedOwner } from '../tasks/task-names.ts';
import relayScript from './agent-relay.sh' with { type: 'text' };

const headerBytes = 8;
/** Exceeding one of these limits ends the forwarding. */
const frameBytesMax = 16 << 10;
const connectionsMax = 256;
const errorLengthMax = 200;

/** Rejects if a name has led to another user's task, because any user can take a name that is free. */
export async function assertMayUseAgent(
  client: MusterClient,
  name: string,
  task: string,
): Promise<void> {
  const owner = await unexpectedOwner(client, name, task);
  if (owner === undefined) return;
  throw new MusterError('CONFLICT', `${name} belongs to ${owner}, who could use your SSH keys`, {
    suggestion: `to forward the agent anyway, run: muster ssh -A ${task}`,
  });
}

/**
 * Opens an `auth-agent@openssh.com` channel. ssh2 can encode that request but has no public method for it, so
 * this substitutes it for a request with the same replies. Connecting to the agent directly would bypass
 * `ForwardAgent=PATH`, and the restrictions that OpenSSH's agent applies to forwarded connections.
 */
export function openAgentChannel(connection: Connection): Promise<Duplex> {
  // The type declarations omit this private field.
  const protocol = Reflect.get(connection, '_protocol') as Record<string, unknown>;
  protocol['x11'] = protocol['openssh_authAgent'];
  return new Promise((resolve, reject) => {
    connection.x11('', 0, (error, channel) => (error ? reject(error) : resolve(channel)));
  });
}

function frameOf(number: number, data: Uint8Array = Buffer.alloc(0)): Buffer {
  const header = Buffer.alloc(headerBytes);
  header.writeUInt32BE(number);
  header.writeUInt32BE(data.length, 4);
  return Buffer.concat([header, data]);
}

/** ssh2 never completes a write to a channel that is closing. */
async function write(channel: Duplex, data: Buffer): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<unknown>();
  channel.once('close', resolve).write(data, resolve);
  await promise;
  channel.off('close', resolve);
}

/** Resolves with the path of the socket, which exists until the command that `exec` starts is ended. */
export function forwardAgent(
  exec: (options: Pick<ExecOptions, 'command' | 'stdin' | 'output'>) => Promise<unknown>,
  openChannel: () => Promise<Duplex>,
): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const stdin = new PassThrough();
  const channels = new Map<number, Duplex>();
  let pending = Buffer.alloc(0);
  let errors = '';
  let lastNumber = 0;

  async function open(number: number): Promise<Duplex> {
    if (channels.size >= connectionsMax) throw new Error('too many agent connections');
    const channel = await openChannel();
    channels.set(number, channel);
    return channel
      .on('error', () => {})
      .on('data', (data: Buffer) => {
        channel.pause();
        stdin.write(frameOf(number, data), () => channel.resume());
      })
      .on('close', () => {
        channels.delete(number);
        stdin.write(frameOf(number));
      });
  }

  async function receive(number: number, data: Buffer): Promise<void> {
    if (number === 0) return resolve(data.toString());
    // Only a new connection gets a channel, so that a closed one cannot continue without its restrictions.
    if (number > lastNumber) {
      lastNumber = number;
      await open(number);
      return;
    }
    const channel = channels.get(number);
    if (data.length === 0) channel?.end();
    else if (channel) await write(channel, data);
  }

  void exec({
    command: ['sh', '-c', relayScript],
    stdin,
    async output({ stream, bytes }) {
      if (stream === 'stderr') errors = `${errors}${Buffer.from(bytes)}`.slice(0, errorLengthMax);
      else pending = Buffer.concat([pending, bytes]);
      while (pending.length >= headerBytes) {
        const end = headerBytes + pending.readUInt32BE(4);
        if (end > headerBytes + frameBytesMax) throw new Error('invalid agent frame');
        if (pending.length < end) return;
        await receive(pending.readUInt32BE(0), pending.subarray(headerBytes, end));
        pending = pending.subarray(end);
      }
    },
  })
    .then(
      () => reject(new MusterError('UNAVAILABLE', errors.trim() || 'the relay has exited')),
      reject,
    )
    .finally(() => {
      for (const channel of channels.values()) channel.end();
    });
  return promise;
}
