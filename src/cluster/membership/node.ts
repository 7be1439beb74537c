/** The context of a node, extended with the adapters of discovery and gossip. */

import type { Datagrams, Endpoint, Streams } from '../../lib/ports/network.ts';
import type { NodeContext, NodeDeps } from '../../platform/node/context.ts';
import type { BeaconCrypto } from './discovery/model/codec.ts';
import type { KeyRing } from './gossip/model/wire/key-ring.ts';
import type { SnapshotFile } from './gossip/ports.ts';

export interface ClusterDeps extends NodeDeps {
  readonly beaconCrypto: BeaconCrypto;
  /** The persisted list of gossip members. */
  readonly snapshot: SnapshotFile;
  /** Creates a keyring from base64 keys, primary key first. Returns null if there are no keys. */
  keyRing(keys: readonly string[]): KeyRing | null;
  /** Creates a generator of unique nonces. */
  nonces(): () => Uint8Array;
  datagrams(at: Endpoint): Datagrams;
  streams(at: Endpoint, timeoutMs: number): Streams;
}

export interface ClusterContext extends NodeContext, ClusterDeps {}
