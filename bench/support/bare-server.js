/**
 * Baseline for `idle`: a bare Node TLS server. It reads its key and certificate from standard
 * input.
 */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';

const server = createServer(JSON.parse(await text(process.stdin)), (_request, response) => {
  response.end('{"hello":"world"}');
});
server.listen(0, '127.0.0.1');
// Wake up as often as a node in a two-node cluster: 8 times per second, to send and receive 4
// datagrams.
const socket = createSocket('udp4');
socket.bind(0, '127.0.0.1', () => {
  setInterval(() => socket.send('x'.repeat(100), socket.address().port, '127.0.0.1'), 250);
});
console.log('ready');
