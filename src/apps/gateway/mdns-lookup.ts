/** Resolves host names with the system resolver and with one-shot multicast DNS queries. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import type { Clock } from '../../lib/ports/clock.ts';

const mdns = { address: '224.0.0.251', port: 5353 } as const;
/**
 * Lookup timeout. It can be short, because hosts respond immediately, and an mDNS sleep proxy
 * responds for a host that is asleep.
 */
const lookupTimeoutMs = 1000;
const headerBytes = 12;

/**
 * Returns the addresses that a name resolves to. A `.local` name is also queried over mDNS, because
 * the resolvers of most servers do not support it. Never rejects.
 */
export async function lookUpHost(name: string, clock: Clock): Promise<readonly string[]> {
  const { promise: timedOut, resolve: giveUp } = Promise.withResolvers<readonly string[]>();
  const cancel = clock.after(lookupTimeoutMs, () => giveUp([]));
  const [resolved, responders] = await Promise.all([
    Promise.race([resolve(name), timedOut]),
    name.endsWith('.local') ? queryMdns(name, clock) : [],
  ]);
  cancel();
  return [...new Set([...resolved, ...responders])];
}

async function resolve(name: string): Promise<readonly string[]> {
  try {
    const found = await lookup(name, { all: true });
    const isIPv4 = found.some(({ family }) => family === 4);
    // Prefer IPv4: a host has many IPv6 addresses, and nodes listen on only a few of them.
    return found.filter(({ family }) => !isIPv4 || family === 4).map(({ address }) => address);
  } catch {
    return [];
  }
}

/**
 * Sends a one-shot query (RFC 6762 §5.1) on every IPv4 interface. The owner of the name responds to
 * the source port. Returns the addresses of the responders.
 */
async function queryMdns(name: string, clock: Clock): Promise<readonly string[]> {
  const localAddresses = Object.values(networkInterfaces()).flatMap((found = []) =>
    found.filter(({ family, internal }) => family === 'IPv4' && !internal),
  );
  const lookups = localAddresses.map(async ({ address }) => {
    const owners: string[] = [];
    const socket = createSocket('udp4');
    const { promise: finished, resolve: end } = Promise.withResolvers<void>();
    socket.on('error', () => end());
    socket.on('message', (bytes, from) => {
      const isResponse = bytes.length > headerBytes && bytes.readUInt8(2) >= 0x80;
      if (isResponse && bytes.readUInt16BE(6) > 0) owners.push(from.address);
    });
    socket.bind({ address, port: 0 }, () => {
      try {
        socket.setMulticastInterface(address);
        socket.send(queryFor(name), mdns.port, mdns.address, (error) => error && end());
      } catch {
        end();
      }
    });
    const cancel = clock.after(lookupTimeoutMs, end);
    await finished;
    cancel();
    socket.close();
    return owners;
  });
  return (await Promise.all(lookups)).flat();
}

/** Encodes a query with one question, for all records (type ANY) of the name. */
function queryFor(name: string): Buffer {
  const head = Buffer.alloc(headerBytes);
  head.writeUInt16BE(1, 4);
  const labels = name
    .split('.')
    .flatMap((label) => [Buffer.from([label.length]), Buffer.from(label)]);
  return Buffer.concat([head, ...labels, Buffer.from([0, 0, 255, 0, 1])]);
}
