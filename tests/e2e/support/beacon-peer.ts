/**
 * Helper program that acts as an unauthenticated machine on the LAN. It prints each beacon that it
 * receives as a line of hex, and sends datagrams as instructed by JSON lines on stdin.
 */
import { createSocket } from 'node:dgram';
import { createInterface } from 'node:readline';

/** One line of stdin: send a datagram `times` times, at `perSecond` datagrams per second. */

export interface BeaconOrder {
  /** The datagram, in hex. */
  readonly hex: string;
  readonly times: number;
  readonly perSecond: number;
}

const group = '239.77.77.77';
const port = 47_100;
const tickMs = 10;

const [, , host = ''] = process.argv;
const receiver = createSocket({ type: 'udp4', reuseAddr: true });
receiver.on('message', (bytes) => process.stdout.write(`${bytes.toString('hex')}\n`));
receiver.bind(port, group, () => receiver.addMembership(group, host));
const sender = createSocket('udp4');
sender.bind(0, host, () => {
  sender.setMulticastInterface(host);
  createInterface({ input: process.stdin }).on('line', (line) => {
    // Only the test writes to stdin, and it writes only this type.
    sendDatagrams(JSON.parse(line) as BeaconOrder);
  });
});

function sendDatagrams({ hex, times, perSecond }: BeaconOrder): void {
  const bytes = Buffer.from(hex, 'hex');
  const perTick = Math.max(1, Math.round((perSecond * tickMs) / 1000));
  let left = times;
  const timer = setInterval(() => {
    for (let i = 0; i < perTick && left > 0; i++, left--) sender.send(bytes, port, group);
    if (left === 0) clearInterval(timer);
  }, tickMs);
}
