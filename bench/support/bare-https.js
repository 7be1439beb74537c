/**
 * Baseline for `submit-http`: a plain `node:https` server that parses and returns JSON. It reads
 * its key and certificate from standard input and prints its port.
 */
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';

const credentials = JSON.parse(await text(process.stdin));
const server = createServer(credentials, (request, response) => {
  /** @type {Buffer[]} */
  const chunks = [];
  request.on('data', (chunk) => chunks.push(chunk));
  request.on('end', () => {
    const spec = JSON.parse(Buffer.concat(chunks).toString());
    const body = JSON.stringify({ id: '0'.repeat(20), spec });
    const headers = { 'content-type': 'application/json', 'content-length': body.length };
    response.writeHead(201, headers).end(body);
  });
});
server.listen(0, '127.0.0.1', () => {
  const address = server.address();
  console.log(typeof address === 'object' ? address?.port : address);
});
