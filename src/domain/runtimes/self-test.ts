/** The results of the tests that the runtimes run on a node. */
import { Texts, Type, type Wire } from '../../lib/schema.ts';
import { GpuTest } from './gpu-runtimes.ts';

const StorageTest = Type.Object({ feature: Type.String(), problems: Texts });
export type StorageTest = Wire<typeof StorageTest>;

export const SelfTest = Type.Object({
  isolation_levels: Texts,
  has_own_uids: Type.Boolean({ description: 'whether each attempt runs as a separate user' }),
  can_confine: Type.Optional(
    Type.Boolean({ description: 'set if Landlock works on a node without a sandbox' }),
  ),
  limits: Type.String({ description: 'cgroup-v2, cgroup-v1, rlimit or none' }),
  network_features: Texts,
  oci_features: Texts,
  gpus: Type.Optional(Type.Array(Type.Object({ name: Type.String(), tests: Type.Array(GpuTest) }))),
  hidden_on_path: Type.Optional(
    Type.Array(Type.String(), {
      description: 'the entries of /opt on the node’s PATH that tasks cannot see',
    }),
  ),
  storage: Type.Optional(Type.Array(StorageTest)),
  notes: Type.Array(Type.String(), { description: 'why features are missing, as `TOPIC: REASON`' }),
  limitations: Type.Optional(
    Type.Array(Type.Object({ topic: Type.Optional(Type.String()), reason: Type.String() }), {
      description: 'the same as data',
    }),
  ),
});
export type SelfTest = Wire<typeof SelfTest>;
