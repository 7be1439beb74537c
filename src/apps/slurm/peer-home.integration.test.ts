/** Tests the identification of an account by its socket. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { homeOfListener, uidOfListener } from './peer-home.ts';

test('a socket reveals its account, whose home is refused if it runs the node', async (context) => {
  const name = `muster-home-${crypto.randomUUID()}`;
  assert.throws(() => uidOfListener(name), { code: 'PERMISSION_DENIED' });
  const server = createServer((socket) => socket.destroy());
  context.after(() => server.close());
  await once(server.listen(`\0${name}`), 'listening');
  assert.equal(uidOfListener(name), process.getuid?.());
  await assert.rejects(homeOfListener(name), { code: 'PERMISSION_DENIED' });
});
