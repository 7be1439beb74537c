/** Controller module for gossip: key rotation, and membership changes that affect scheduling. */

import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import { newGossipKey } from '../enrolment/controller/create-cluster.ts';
import type { Enrolment } from '../enrolment/controller/enrolment.ts';
import type { SecretBox } from '../identity/ports.ts';
import { GossipKeyRotation } from './controller.ts';
import { decodeNodeTags } from './model/node-tags.ts';
import type { Member } from './model/serf/serf-types.ts';

const keysDocument = { collection: 'settings', id: 'gossip_keys' } as const;

export interface GossipAdapters {
  readonly secretBox: SecretBox;
  /** The gossip encryption keys, primary first. Empty if gossip is not encrypted. */
  gossipKeys(): readonly string[];
  /** True if this node's configuration sets the key, so that the cluster cannot rotate it. */
  readonly isGossipKeyPinned: boolean;
  /** Installs and persists these keys. The first one becomes the primary key. */
  useGossipKeys(keys: readonly string[]): Promise<void>;
  /** Makes all gossip members forget a member that has failed or left. */
  prune(name: string): void;
}

interface GossipModuleDeps {
  readonly enrolment: Enrolment;
  readonly nodeDirectory: { onGossipMembers(members: readonly Member[], ownName: string): void };
  broadcastClusterInfo(): void;
}

export function gossipModule(
  context: ControllerContext & GossipAdapters,
  { enrolment, nodeDirectory, broadcastClusterInfo }: GossipModuleDeps,
) {
  const { store, clock, log, random, gossipKeys, isGossipKeyPinned } = context;
  const keyRotation = new GossipKeyRotation({
    store,
    clock,
    log,
    keys: () => (isGossipKeyPinned || gossipKeys().length === 0 ? null : gossipKeys()),
    newKey: () => newGossipKey(random),
    async use(keys) {
      const body = context.secretBox.seal(keysDocument.id, keys.join(' '));
      await store.commit([{ kind: 'document.put', ...keysDocument, body }]);
      await context.useGossipKeys(keys);
    },
    notifyNodes: broadcastClusterInfo,
  });

  /**
   * Passes the gossip member list to the scheduler. Also deletes the gossip entries that removed or
   * renamed nodes have left behind.
   */
  function onGossipMembers(members: readonly Member[]): void {
    nodeDirectory.onGossipMembers(members, context.node().name);
    for (const { name, tags, status } of members) {
      const id = decodeNodeTags(tags)?.id;
      const isDown = status === 'failed' || status === 'left';
      const node = isDown && id !== undefined ? enrolment.node(id) : undefined;
      if (node && (node.state === 'removed' || node.outbound || node.name !== name))
        context.prune(name);
    }
  }

  /** A controller that was down during a rotation must not distribute the old key. */
  async function useStoredKeys(): Promise<void> {
    const sealed = await store.document(keysDocument.collection, keysDocument.id);
    const keys = typeof sealed === 'string' && context.secretBox.open(keysDocument.id, sealed);
    if (!keys || isGossipKeyPinned || keys === gossipKeys().join(' ')) return;
    await context.useGossipKeys(keys.split(' '));
    broadcastClusterInfo();
  }

  const module: ControllerModule = {
    async start() {
      await useStoredKeys();
      await keyRotation.start();
    },
    stop: () => keyRotation.stop(),
    onNodeChanged({ state, hasNoGossipKey }) {
      if (state === 'removed' && !hasNoGossipKey) keyRotation.begin();
    },
  };
  return { ...module, keyRotation, onGossipMembers };
}
