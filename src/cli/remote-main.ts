/**
 * The process that runs one remote command. It can open no socket and start no program, so it reaches the
 * API only through the daemon, which gives each connection the caller's identity.
 */
import { type Duplex, duplexPair, PassThrough } from 'node:stream';
import {
  commandProtocol,
  type daemonProtocol,
} from '../interfaces/web/command-process/protocol.ts';
import { prepareSyscallFilter } from '../lib/linux/restrict-syscalls.ts';
import { RpcChannel } from '../lib/rpc/channel.ts';
import { dispatchTo } from '../lib/rpc/operations.ts';
import { runRemoteCommand } from './remote-command.ts';

const interrupted = new AbortController();
const stopping = new AbortController();

function connect(): Duplex {
  const [connection, daemonEnd] = duplexPair();
  const requests = daemonEnd.pipe(new PassThrough());
  connection.once('close', () => requests.destroy());
  const disconnect = () => connection.destroy();
  channel.call('connect', { body: requests }).then(({ body: responses }) => {
    responses.on('error', disconnect).pipe(daemonEnd);
    if (connection.destroyed) responses.destroy();
    else connection.once('close', () => responses.destroy());
  }, disconnect);
  return connection;
}

const dispatch = dispatchTo(commandProtocol, {
  run: (line) =>
    runRemoteCommand({
      ...line,
      connect,
      interrupted: interrupted.signal,
      stopping: stopping.signal,
      print: (stream, text) => channel.call('print', { stream, text }),
    }),
  interrupt: () => interrupted.abort(),
  stop: () => stopping.abort(),
});

const { stdin: input, stdout: output } = process;
prepareSyscallFilter({ allowsSockets: false })();
const channel: RpcChannel<typeof daemonProtocol> = new RpcChannel({
  input,
  output,
  peer: 'the daemon',
  dispatch,
});
// The command must end with the daemon.
void channel.closed.then(() => process.exit(0));
