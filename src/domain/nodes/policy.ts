/** A machine owner's rules for tasks, which a node reports when it registers. */

import { type Static, Type } from '../../lib/schema.ts';
import { apiRoles } from '../roles.ts';
import { microvmModes } from '../runtimes/microvm.ts';
import { hostNetworkRules, networkFeatures } from '../runtimes/network-mode.ts';
import { ociFeatures } from '../runtimes/oci-features.ts';
import { transferBytesPerSecondMin } from './lending-rules.ts';

export const optDirectoriesMax = 64;

export const NodePolicy = Type.Object({
  /** The lowest role whose tasks the node runs. */
  min_role: Type.Enum([...apiRoles]),
  host_network: Type.Enum([...hostNetworkRules]),
  /** Whether the owner has set `worker.isolation_min` below `sandbox`. */
  allow_unisolated: Type.Boolean(),
  /** Set if the node has no sandbox, and confines tasks with Landlock instead. */
  is_confined: Type.Optional(Type.Boolean()),
  /** Set if `worker.allow_unconfined` is `on`. */
  allow_unconfined: Type.Optional(Type.Boolean()),
  /** Set if `worker.private_images` is `everyone`. */
  shares_private_images: Type.Optional(Type.Boolean()),
  /** Set if attempts run as the user who started the node. */
  is_rootless: Type.Optional(Type.Boolean()),
  /** How many of the node's tags, from the first, come from `worker.tags`. The others were detected. */
  configured_tags: Type.Optional(Type.Integer({ minimum: 1 })),
  /** The entries of /opt that sandboxes see. Absent: unknown. */
  opt_directories: Type.Optional(
    Type.Array(Type.String({ maxLength: 260 }), { maxItems: optDirectoriesMax }),
  ),
  /** Without one of these, a task that needs it could run only on the host network. */
  network_features: Type.Array(Type.Enum([...networkFeatures]), {
    maxItems: networkFeatures.length,
  }),
  /** Set if Docker or Podman has no network that gives outbound access and keeps containers apart. */
  lacks_engine_egress: Type.Optional(Type.Boolean()),
  /** Set if the node cannot read /proc/uptime, as on Android. A runner measures a lease with it. */
  lacks_uptime: Type.Optional(Type.Boolean()),
  /** What images get at the sandbox level. Absent: they run in bubblewrap. */
  oci_features: Type.Optional(
    Type.Array(Type.Enum([...ociFeatures]), { maxItems: ociFeatures.length }),
  ),
  /** How the node runs microVMs. Absent: it runs none. */
  microvm: Type.Optional(Type.Enum([...microvmModes])),
  /** The cap on the node's bulk transfers. Absent: there is none. */
  transfer_bytes_per_second: Type.Optional(
    Type.Integer({ minimum: transferBytesPerSecondMin, maximum: Number.MAX_SAFE_INTEGER }),
  ),
});
export type NodePolicy = Static<typeof NodePolicy>;
