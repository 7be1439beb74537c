/** Helper program that makes one well-behaved attempt to use a listener, and prints the response. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';

/** What to send. Strings are latin1. */
export type Exchange = { readonly host: string; readonly port: number } & (
  | {
      readonly kind: 'tcp';
      readonly request: string;
      readonly until: string;
      readonly tls?: ConnectionOptions;
    }
  | { readonly kind: 'udp'; readonly request: string; readonly from: string }
  | { readonly kind: 'gossip'; readonly key: string; readonly from: string }
);

// Only the test passes this argument.
const exchange = JSON.parse(process.argv[2] ?? '') as Exchange;
const { host, port } = exchange;

async function response(): Promise<string> {
  if (exchange.kind === 'gossip') {
    const { startNode } = await import('../../../src/cluster/membership/gossip/testing.ts');
    const node = await startNode({ name: 'honest', host: exchange.from, keys: [exchange.key] });
    // Joining uses TCP, and a query is acknowledged over UDP.
    await node.join([`${host}:${port}`]);
    return await new Promise((resolve) => {
      const acked = (from: string) => from !== 'honest' && resolve(`acknowledged by ${from}`);
      setInterval(() => void node.query({ name: 'ping', requestAck: true }, { acked }), 200);
    });
  }
  const request = Buffer.from(exchange.request, 'latin1');
  if (exchange.kind === 'udp') {
    const socket = createSocket('udp4');
    await once(socket.bind(0, exchange.from), 'listening');
    socket.setMulticastInterface(exchange.from);
    setInterval(() => socket.send(request, port, host), 200);
    return String((await once(socket, 'message'))[0]);
  }
  const socket = exchange.tls
    ? connectTls({ host, port, rejectUnauthorized: false, ...exchange.tls })
    : connect({ host, port });
  socket.write(request);
  let text = '';
  for await (const chunk of socket.setEncoding('latin1')) {
    text += String(chunk);
    if (text.includes(exchange.until)) break;
  }
  return text;
}

process.stdout.write(await response(), () => process.exit(0));
