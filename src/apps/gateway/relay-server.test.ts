/** Tests which nodes may open a connection through the leader's relay. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import { RelayServer } from './relay-server.ts';

/** Returns the nodes that the relay contacts after this member has sent `to nas`. */
async function contactedFor(fields: Partial<NodeRecord>): Promise<readonly string[]> {
  const contacted: string[] = [];
  const relay = new RelayServer(new ManualClock(), {
    // The relay reads no other fields.
    authenticateNode: () => ({ id: 'initiator', ...fields }) as NodeRecord,
    newId: () => 'id',
    request(nodeId) {
      contacted.push(nodeId);
      return false;
    },
  });
  const tls = { authorized: true, getPeerCertificate: () => ({}), setTimeout: () => {} };
  const socket = Object.assign(new PassThrough(), tls);
  const closed = once(socket, 'close');
  // The relay uses no other part of a TLS socket before it connects the two nodes.
  assert.ok(relay.accept(socket as unknown as TLSSocket));
  socket.write('to nas\n');
  await closed;
  return contacted;
}

test('neither an untrusted node nor an ephemeral worker can open a relayed connection', async () => {
  assert.deepEqual(await contactedFor({}), ['nas']);
  assert.deepEqual(await contactedFor({ isUntrusted: true }), []);
  assert.deepEqual(await contactedFor({ isEphemeral: true }), []);
});
