/**
 * Helper program that acts like a printer on the LAN: it answers mDNS queries for one name with its
 * address.
 */
import { createSocket } from 'node:dgram';

const group = '224.0.0.251';
const [, , host = '', name = ''] = process.argv;
const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
const encodedName = Buffer.from(`${labels.join('')}\0`, 'latin1');

const socket = createSocket({ type: 'udp4', reuseAddr: true });
socket.on('message', (query, from) => {
  if (query.readUInt8(2) >= 0x80 || !query.includes(encodedName)) return;
  const header = Buffer.from([...query.subarray(0, 2), 0x84, 0, 0, 1, 0, 1, 0, 0, 0, 0]);
  const record = Buffer.from([0, 1, 0, 1, 0, 0, 0, 10, 0, 4, ...host.split('.').map(Number)]);
  const response = [header, encodedName, Buffer.from([0, 255, 0, 1]), encodedName, record];
  socket.send(Buffer.concat(response), from.port, from.address);
});
socket.bind(5353, group, () => {
  socket.addMembership(group, host);
  process.stdout.write('ready\n');
});
