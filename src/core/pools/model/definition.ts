/** What the owner of a node offers to the cluster as a pool, and how that node runs the provider. */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { nullable, type Static, Texts, Type } from '../../../lib/schema.ts';
import { poolLimits } from '../limits.ts';

export const providerKinds = ['slurm', 'kubernetes', 'muster', 'command'] as const;
export type ProviderKind = (typeof providerKinds)[number];

export const poolNamePattern = /^[a-z]([a-z0-9-]{0,28}[a-z0-9])?$/;
export const poolNameRule =
  'use at most 30 lower-case letters, digits and dashes, starting with a letter';

/** A worker's id is its pool's name and eight hexadecimal digits. It is also the name of its node. */
export function isWorkerOf(pool: string, id: string): boolean {
  return id.startsWith(`${pool}-`) && /^[0-9a-f]{8}$/.test(id.slice(pool.length + 1));
}

const Bytes = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

/** The fields of a definition that the controller receives. */
export const offerFields = {
  provider: Type.Enum([...providerKinds]),
  max: Type.Integer({ minimum: 1, maximum: poolLimits.poolWorkersMax }),
  cpus: Type.Integer({ minimum: 1, maximum: 4096, description: 'per worker' }),
  memory_bytes: Bytes,
  disk_bytes: Type.Optional(Bytes),
  gpus: Type.Integer({ minimum: 0, maximum: 64 }),
  gpu_memory_bytes: nullable(Bytes),
  architecture: Type.String({ maxLength: 32 }),
  tags: Type.Array(Type.String({ maxLength: 64 }), { maxItems: 16 }),
  sandbox: Type.Boolean({ description: 'whether the workers run tasks only in a sandbox' }),
  wall_time_ms: nullable(
    Type.Integer({ minimum: poolLimits.wallTimeMsMin, maximum: poolLimits.wallTimeMsMax }),
  ),
  idle_timeout_ms: Type.Integer({ minimum: 1000, maximum: poolLimits.wallTimeMsMax }),
  join_timeout_ms: Type.Integer({ minimum: 1000, maximum: clusterLimits.joinCodeMsMax }),
};
export const PoolOffer = Type.Object(offerFields);
export type PoolOffer = Static<typeof PoolOffer>;

const Variables = Type.Record(Type.String(), Type.String());

/** Stored on the provider's node. Only `offer` ever leaves that node. */
export const ProviderDefinition = Type.Object({
  offer: PoolOffer,
  /** The arguments after `--`. */
  args: Texts,
  /** The command that runs Muster on a worker. */
  program: Texts,
  /** Environment variables of the provider, such as its credentials. */
  env: Variables,
  worker_env: Variables,
  image: Type.Optional(Type.String()),
  pod_spec: Type.Optional(Type.Record(Type.String(), Type.Unknown())),
});
export type ProviderDefinition = Static<typeof ProviderDefinition>;
