import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import type { Clock } from '../lib/ports/clock.ts';

const mdns = { address: '224.0.0.251', port: 5353 } as const;
/** Machines answer at once; those that sleep have others who answer for them. */
const answerMs = 1000;
const headBytes = 12;

/**
 * Addresses of the machines that a name leads to: by the resolver of this machine and, for `.local`, by
 * asking the network, since few servers have a resolver that does. Never rejects.
 */
export async function whoHas(name: string, clock: Clock): Promise<readonly string[]> {
  const { promise: isLate, resolve: giveUp } = Promise.withResolvers<readonly string[]>();
  const cancel = clock.after(answerMs, () => giveUp([]));
  const [resolved, answered] = await Promise.all([
    Promise.race([resolve(name), isLate]),
    name.endsWith('.local') ? askNetwork(name, clock) : [],
  ]);
  cancel();
  return [...new Set([...resolved, ...answered])];
}

async function resolve(name: string): Promise<readonly string[]> {
  try {
    const found = await lookup(name, { all: true });
    const isIPv4 = found.some(({ family }) => family === 4);
    // A machine has many IPv6 addresses, and nodes listen on few of them.
    return found.filter(({ family }) => !isIPv4 || family === 4).map(({ address }) => address);
  } catch {
    return [];
  }
}

/** A one-shot query (RFC 6762, 5.1): who has the name sends its answer to the port that it came from. */
async function askNetwork(name: string, clock: Clock): Promise<readonly string[]> {
  const own = Object.values(networkInterfaces()).flatMap((found = []) =>
    found.filter(({ family, internal }) => family === 'IPv4' && !internal),
  );
  const answers = own.map(async ({ address }) => {
    const owners: string[] = [];
    const socket = createSocket('udp4');
    const { promise: isOver, resolve: end } = Promise.withResolvers<void>();
    socket.on('error', () => end());
    socket.on('message', (bytes, from) => {
      const isAnswer = bytes.length > headBytes && bytes.readUInt8(2) >= 0x80;
      if (isAnswer && bytes.readUInt16BE(6) > 0) owners.push(from.address);
    });
    socket.bind({ address, port: 0 }, () => {
      try {
        socket.setMulticastInterface(address);
        socket.send(queryFor(name), mdns.port, mdns.address, (error) => error && end());
      } catch {
        end();
      }
    });
    const cancel = clock.after(answerMs, end);
    await isOver;
    cancel();
    socket.close();
    return owners;
  });
  return (await Promise.all(answers)).flat();
}

/** One question: all that there is of this name. */
function queryFor(name: string): Buffer {
  const head = Buffer.alloc(headBytes);
  head.writeUInt16BE(1, 4);
  const labels = name
    .split('.')
    .flatMap((label) => [Buffer.from([label.length]), Buffer.from(label)]);
  return Buffer.concat([head, ...labels, Buffer.from([0, 0, 255, 0, 1])]);
}
