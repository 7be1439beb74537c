/** Sends log records to a syslog server over UDP, TCP or TLS. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { MusterError } from '../../lib/errors.ts';
import { withKeepalive } from '../../lib/keepalive.ts';
import type { Sink } from './export-queue.ts';
import type { LogRecord, Sender } from './model/log-record.ts';
import { octetCounted, syslogMessage } from './model/syslog.ts';

export interface SyslogTarget {
  /** `udp://HOST:PORT`, `tcp://HOST:PORT` or `tls://HOST:PORT`. The port is optional. */
  readonly url: string;
  /** PEM. Default: the CAs of the system. */
  readonly ca: string | undefined;
  sender(): Sender;
}

const timeoutMs = 10_000;

/** Syslog has no acknowledgements, so a message counts as delivered once the kernel has accepted it. */
export function syslogSink({ url, ca, sender }: SyslogTarget): Sink<LogRecord> {
  const { protocol, hostname, port: givenPort } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, '');
  const port = Number(givenPort || (protocol === 'tls:' ? 6514 : 514));
  const transport =
    protocol === 'udp:'
      ? udpTransport(host, port)
      : streamTransport(() =>
          protocol === 'tcp:'
            ? [connect({ host, port }), 'connect']
            : [
                connectTls({
                  host,
                  port,
                  ca,
                  rejectUnauthorized: true,
                  ...(isIP(host) === 0 && { servername: host }),
                }),
                'secureConnect',
              ],
        );
  return {
    async send(records) {
      const { node } = sender();
      try {
        return await transport.send(records.map((record) => syslogMessage(record, node)));
      } catch (cause) {
        const details = `${url}: ${cause instanceof Error ? cause.message : String(cause)}`;
        throw new MusterError('UNAVAILABLE', 'the syslog server cannot be reached', {
          details,
          cause,
        });
      }
    },
    close: () => transport.close(),
  };
}

function udpTransport(host: string, port: number): Sink<Buffer> {
  return {
    async send(messages) {
      const { address, family } = await lookup(host);
      const socket = createSocket(family === 6 ? 'udp6' : 'udp4').on('error', () => {});
      let unsent = 0;
      for (const message of messages) {
        const error = await new Promise((resolve) => socket.send(message, port, address, resolve));
        if (error) unsent += 1;
      }
      socket.close();
      return unsent;
    },
    close() {},
  };
}

/** Keeps one connection open, and reconnects for the next batch if it has closed. */
function streamTransport(open: () => readonly [socket: Socket, readyEvent: string]): Sink<Buffer> {
  let current: Socket | null = null;

  async function connection(signal: AbortSignal): Promise<Socket> {
    if (current?.writable) return current;
    current?.destroy();
    const [socket, readyEvent] = open();
    current = socket;
    // Read, in order to notice when the server closes the connection.
    socket
      .on('error', () => {})
      .on('end', () => socket.destroy())
      .resume();
    await once(socket, readyEvent, { signal });
    return withKeepalive(socket);
  }

  return {
    async send(messages) {
      const signal = AbortSignal.timeout(timeoutMs);
      try {
        const socket = await connection(signal);
        await new Promise<void>((resolve, reject) => {
          signal.addEventListener('abort', () => reject(new Error('the write timed out')));
          socket.write(octetCounted(messages), (error) => (error ? reject(error) : resolve()));
        });
        return 0;
      } catch (error) {
        current?.destroy();
        throw error;
      }
    },
    close: () => void current?.destroy(),
  };
}
