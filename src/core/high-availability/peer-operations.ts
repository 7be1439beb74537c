/**
 * The RPC operations between controllers. Outputs are not validated, because controllers trust each
 * other: each of them holds the CA key.
 */

import { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { platforms } from '../../lib/executable.ts';
import { operation, operationWithBody, type WithBody } from '../../lib/rpc/operations.ts';
import { Count, nullable, Type, type Wire } from '../../lib/schema.ts';
import type { JournalPosition } from '../../platform/store/ports.ts';
import type { ControllerKeys } from './key-files.ts';
import { diskFaults } from './model/fitness.ts';
import { SettingValues } from './model/shared-settings.ts';

const Report = Type.Object({
  address: ControllerAddress,
  position: nullable(Type.Object({ journalId: Type.String(), seq: Count })),
  version: Type.String(),
  hasEtcdMember: Type.Boolean(),
  /** Whether that member has joined the others since it last started. */
  isEtcdReady: Type.Boolean(),
  keysDigest: Type.String(),
  /** Digests of the values of the settings that should be equal on all controllers. */
  settings: Type.Record(Type.String(), Type.String()),
  problem: nullable(Type.String({ maxLength: 1024 })),
  /** The cluster-wide settings in this controller's own configuration. */
  sharedSettings: Type.Optional(SettingValues),
  isDiskUnprotected: Type.Optional(Type.Boolean()),
  diskFault: Type.Optional(Type.Enum([...diskFaults])),
});
/** The state of the controller that polls. */
export type Report = Wire<typeof Report>;

/** What a follower needs in order to match the leader's SQLite store. */
export interface JournalUpdate {
  readonly head: JournalPosition;
  /** The next entries, in base64. Null if the follower needs a snapshot. */
  readonly entries: readonly string[] | null;
  /** The names of all etcd members if the follower is to be one of them, and otherwise null. */
  readonly etcdMembers: readonly string[] | null;
}

export interface LeaderUpdate {
  readonly generation: number;
  /** Null if the follower already has the same keys. */
  readonly keys: ControllerKeys | null;
  /** Null if the store is in PostgreSQL. */
  readonly journal: JournalUpdate | null;
  /** The number of task files that the follower lacks, or null if that is unknown. */
  readonly missingFiles: number | null;
}

export interface PollResponse {
  /** Null unless the responding controller is the leader. */
  readonly update: LeaderUpdate | null;
  /** The controller for which the responding one has just resigned, or null. */
  readonly successorId: string | null;
  /** The cluster's `controllers.lease`. Absent if the cluster stores no settings. */
  readonly leaseMs?: number;
}

/** The longest time for which a poll waits for news. */
export const pollWaitMs = 1000;

const Hash = Type.String({ pattern: '^[0-9a-f]{64}$' });
const ByHash = Type.Object({ sha256: Hash });

/** The operations on a controller's own copies of the task files. Times are in wall-clock ms. */
export const fileOperations = {
  ping: operation(Type.Object({})).returns<null>(),
  /** Returns the size, or null if the file is missing. Counts as a use of the file. */
  statFile: operation(ByHash).returns<number | null>(),
  getFile: operation(ByHash).returns<(WithBody & { sizeBytes: number; usedAt: number }) | null>(),
  /** Returns when the file is verified and durable. A spare copy is one beyond the second. */
  putFile: operationWithBody(
    Type.Object({ sha256: Hash, usedAt: Type.Number(), isSpare: Type.Boolean() }),
  ).returns<null>(),
  /** The body is a JSON array of `ListedFile`. */
  listFiles: operation(Type.Object({})).returns<WithBody>(),
  deleteFiles: operation(Type.Object({ hashes: Type.Array(Hash) })).returns<null>(),
};
export type FileOperations = typeof fileOperations;

export const peerOperations = {
  ...fileOperations,
  /** Every controller polls every other one continuously. */
  poll: operation(Report).returns<PollResponse>(),
  /** Returns a copy of the leader's SQLite file. */
  snapshot: operation(Type.Object({})).returns<WithBody>(),
  /** Whether the controller is the leader, or has had a response from one in the last few seconds. */
  hasLeader: operation(Type.Object({})).returns<boolean>(),
  /** Returns the signed executable of the controller's own version. */
  executable: operation(Type.Object({ platform: Type.Enum([...platforms]) })).returns<WithBody>(),
};
export type PeerOperations = typeof peerOperations;
