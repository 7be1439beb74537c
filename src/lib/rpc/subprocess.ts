/**
 * RPC between a process and a subprocess that it has started to do work for it. The subprocess trusts its
 * parent, so its protocol is the type of its handlers, and has no schemas.
 */
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { MusterError } from '../errors.ts';
import { RpcChannel } from './channel.ts';
import type { Dispatch, Operation, Operations } from './operations.ts';

/**
 * What carries the channel. `descriptor` is a socket on descriptor 3, for a subprocess whose standard
 * streams have another purpose. It is not available on Windows.
 */
export type Transport = 'stdio' | 'descriptor';
const channelFd = 3;

/** Handlers by name. Each takes one JSON value and returns one. */
type SubprocessHandlers = Readonly<Record<string, (input: never) => unknown>>;

export type ProtocolOf<Handlers extends SubprocessHandlers> = {
  readonly [Name in keyof Handlers]: Operation<
    Parameters<Handlers[Name]>[0],
    Awaited<ReturnType<Handlers[Name]>>
  >;
};

/**
 * Opens the parent's end. If the subprocess cannot start or exits, calls reject with UNAVAILABLE.
 * @param peer Names the subprocess in errors.
 * @param dispatch Handles the calls of the subprocess. By default, they are rejected.
 */
export function channelTo<Remote extends Operations>(
  child: ChildProcess,
  peer: string,
  transport: Transport = 'stdio',
  dispatch?: Dispatch,
): RpcChannel<Remote> {
  const candidate = child.stdio[channelFd];
  const socket = candidate instanceof Duplex ? candidate : null;
  const [input, output] = transport === 'stdio' ? [child.stdout, child.stdin] : [socket, socket];
  if (!input || !output) throw new MusterError('UNAVAILABLE', `${peer} could not start`);
  const channel = new RpcChannel<Remote>({ input, output, peer, ...(dispatch && { dispatch }) });
  child.once('error', () => channel.close());
  return channel;
}

/** Serves the parent's calls. Resolves when the parent closes the channel or exits. */
export function serveParent(
  handlers: SubprocessHandlers,
  transport: Transport = 'stdio',
): Promise<void> {
  const socket =
    transport === 'descriptor' && new Socket({ fd: channelFd, readable: true, writable: true });
  const [input, output] = socket ? [socket, socket] : [process.stdin, process.stdout];
  const dispatch: Dispatch = ({ name, input: value }) => {
    const handler = handlers[name];
    if (!handler) throw new MusterError('NOT_FOUND', `this subprocess has no operation ${name}`);
    // The parent's calls are checked against `ProtocolOf` these handlers at compile time.
    return handler(value as never);
  };
  return new RpcChannel({ input, output, peer: 'the parent process', dispatch }).closed;
}
