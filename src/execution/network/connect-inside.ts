/** Connects to a loopback port in the network namespace of an attempt, whether or not it is declared. */
import { once } from 'node:events';
import { closeSync, fstatSync, openSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { MusterError } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import {
  createSocketPair,
  receiveMessage,
  sendMessage,
  tooManyFiles,
} from '../../lib/system/descriptor-passing.ts';
import { type ProcessStat, readProcessStat } from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { ownerOfNamespace } from '../pty/libc.ts';
import { ipv4, ipv6, socketTo, within } from './namespace-sockets.ts';
import { notListeningError } from './network-namespaces.ts';

const loopbackSocket = (port: number) => socketTo(ipv4(port, '127.0.0.1')) ?? socketTo(ipv6(port));

/**
 * @param member A process of the attempt.
 * @throws UNAVAILABLE if nothing is listening, or UNSATISFIABLE if the namespace cannot be entered
 */
export async function connectInside(
  { pid, startTicks }: ProcessStat,
  port: number,
): Promise<Socket> {
  using opened = new DisposableStack();
  const network = opened.adopt(openNetwork(pid), closeSync);
  // Neither a reused pid nor a sandbox that is still being set up may lead to the host's loopback.
  const isHost = fstatSync(network).ino === statSync('/proc/self/ns/net').ino;
  if (isHost || readProcessStat(pid)?.startTicks !== startTicks) throw notListeningError(port);
  const fd =
    process.getuid?.() === 0
      ? within(pid, startTicks, () => loopbackSocket(port))
      : await socketFromHelper(network, port);
  if (fd === undefined) throw notListeningError(port);
  return new Socket({ fd, allowHalfOpen: true }).setNoDelay(true);
}

function openNetwork(pid: number): number {
  try {
    return openSync(`/proc/${pid}/ns/net`, 'r');
  } catch {
    throw cannotEnter();
  }
}

/** Without root, a process must first join the owning user namespace, which no threaded process can. */
async function socketFromHelper(network: number, port: number): Promise<number | undefined> {
  using opened = new DisposableStack();
  const pair = createSocketPair();
  if (pair === undefined) throw tooManyFiles();
  for (const fd of pair) opened.adopt(fd, closeSync);
  const owner = opened.adopt(ownerOfNamespace(network), closeSync);
  const enter = ['--preserve-credentials', '--user=/proc/self/fd/4', '--net=/proc/self/fd/5', '--'];
  const helper = [process.execPath, ...subprocessArguments('__connect', import.meta.url)];
  const child = startProgram('nsenter', [...enter, ...helper, String(port)], {
    cwd: '/',
    stdio: ['ignore', 'ignore', 'ignore', pair[1], owner, network],
  });
  await once(child, 'exit');
  const reply = receiveMessage(pair[0]);
  if (typeof reply !== 'object') throw cannotEnter();
  return reply.fd;
}

/** Entry point of the helper, which sends the connected socket to descriptor 3. */
export function main([port]: readonly string[]): void {
  const fd = loopbackSocket(Number(port));
  sendMessage(3, { byte: 0, ...(fd !== undefined && { fd }) });
}

function cannotEnter(): MusterError {
  return new MusterError('UNSATISFIABLE', 'this node cannot enter the network of the task', {
    suggestion: 'declare the port with --port or --expose',
  });
}
