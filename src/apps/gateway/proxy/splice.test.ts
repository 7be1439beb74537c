/** Tests for the error handling of spliced sockets. */
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { splice } from '../../../lib/net/splice.ts';

test('an exception while handling data closes both ends of the connection', async () => {
  const client = new Socket();
  const replica = new Socket();
  splice(client, replica, () => {
    throw new Error('bug');
  });
  assert.throws(() => client.emit('data', Buffer.from('a')), /bug/);
  await until('both sockets are closed', () => client.destroyed && replica.destroyed);
});
