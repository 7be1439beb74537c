/** Tests how a node applies the cluster settings and the lists of removed and untrusted nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import { createMembershipState } from './node/membership.ts';
import { identityModule } from './node-module.ts';

const log = { debug() {}, info() {}, warn() {}, error() {} };

function setUp(save: () => Promise<void>) {
  // The handlers use only the fields that these objects have.
  const joined = {
    controllers: [],
    gossip_key: '',
    node: { id: 'n', roles: [] },
  } as unknown as JoinAnswer;
  const identity = { nodeId: 'n' } as unknown as NodeIdentity;
  const state = createMembershipState(identity, joined, save, log);
  const config = loadConfig({ flags: {}, env: {}, file: null });
  const calls = { peersChanged: 0 };
  const deps = {
    gossip: { useKeys() {} },
    certificate: { async follow() {} },
    controller: () => null,
    onPeersChanged() {
      calls.peersChanged += 1;
    },
    onControllersChanged() {},
    async onReachKnown() {},
  } as unknown as Parameters<typeof identityModule>[1];
  const context = { ...state, config, log, identity } as unknown as NodeContext;
  const { linkHandlers = {} } = identityModule(context, deps);
  return { linkHandlers, membership: state.membership, calls };
}

test('a node with a full disk still rejects removed and untrusted nodes', async () => {
  const { linkHandlers, membership, calls } = setUp(() => Promise.reject(new Error('ENOSPC')));
  linkHandlers.restricted_nodes_changed?.({
    removed_nodes: { added: ['a'], deleted: [] },
    untrusted_nodes: { added: ['b'], deleted: [] },
  });
  await nextTick();
  assert.deepEqual(membership().removed_nodes, ['a']);
  assert.deepEqual(membership().untrusted_nodes, ['b']);
  assert.equal(calls.peersChanged, 1);
});

test('settings that arrive with the lists do not overwrite later settings', async () => {
  const { linkHandlers, membership } = setUp(async () => {});
  const older = btoa('a'.repeat(32));
  const newer = btoa('b'.repeat(32));
  linkHandlers.cluster_info?.({ controllers: [], gossip_key: older, removed_nodes: ['a'] });
  linkHandlers.cluster_info?.({ controllers: [], gossip_key: newer });
  await nextTick();
  assert.equal(membership().gossip_key, newer);
  assert.deepEqual(membership().removed_nodes, ['a']);
});
