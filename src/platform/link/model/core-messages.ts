/** The control link's own messages: registration, heartbeats, acknowledgements and errors. */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { Gpus, MachineProfile, Measurement } from '../../../domain/nodes/inventory.ts';
import { LendingState } from '../../../domain/nodes/lending-rules.ts';
import { NodePolicy } from '../../../domain/nodes/policy.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Readiness } from '../../../domain/tasks/outcome.ts';
import { Type } from '../../../lib/schema.ts';
import { AttemptRef, defineMessages, SafeCount, text } from './define-messages.ts';

const NodeInfo = Type.Object({
  hostname: text(255),
  platform: text(32),
  architecture: text(32),
  role: text(64),
  version: text(64),
});

const HardwareSpecs = Type.Object({
  cpu_cores: Type.Number({ minimum: 0, maximum: 65_536 }),
  memory_total: SafeCount,
  disk_space: SafeCount,
  network_interfaces: Type.Array(Type.Object({ name: text(64), address: text(64) }), {
    maxItems: 64,
  }),
  gpus: Gpus,
});

/** The messages by type. */
export const coreMessages = defineMessages({
  register: {
    data: {
      /** The sender's `linkVersion`, which the link adds. A registration without it is rejected. */
      link_version: Type.Optional(SafeCount),
      /**
       * Identifies this run of the daemon. The controller also uses it to detect a second daemon
       * that runs on a copy of the data directory.
       */
      boot: Type.Optional(text(64)),
      /** The configured node name. If absent, the cluster chooses the name. */
      name: Type.Optional(text(clusterLimits.nodeNameLengthMax)),
      /** The `reach` setting. If absent, the node keeps its current mode. */
      reach: Type.Optional(Type.Enum(['direct', 'outbound'])),
      /** The time for which an ephemeral worker can still run tasks. Absent means no limit. */
      remaining_ms: Type.Optional(SafeCount),
      /** Identifies the node's lists of removed and untrusted nodes. On a mismatch, it receives both. */
      restricted_nodes_sha256: Type.Optional(text(64)),
      device_info: NodeInfo,
      hardware_specs: HardwareSpecs,
      /** The full hardware and OS profile. */
      machine: Type.Optional(MachineProfile),
      /** Absent until the node has measured it. Later values come with the measurements. */
      speed: Measurement.speed,
      /** Tags, for `requirements.tags`. */
      capabilities: Type.Array(text(64), { maxItems: 64 }),
      drivers: Type.Array(text(32), { maxItems: 16 }),
      /** Why an installed runtime fails its test. */
      fault: Type.Optional(text(500)),
      /** The node's virtual IP and its state, for display. */
      virtual_ip: Type.Optional(text(500)),
      /** The optional task spec features that this node supports. See `featuresOf`. */
      features: Type.Optional(Type.Array(text(32), { maxItems: 64 })),
      isolation_levels: Type.Array(Type.Integer({ minimum: 0, maximum: 4 }), { maxItems: 5 }),
      policy: Type.Optional(NodePolicy),
      /**
       * Every attempt that is running or has an unacknowledged result. Unlisted attempts count as lost.
       */
      attempts: Type.Array(
        Type.Object({
          ...AttemptRef,
          /** `starting` means that the process has not been spawned yet. */
          state: Type.Enum(['starting', 'running', 'ended']),
          readiness: Type.Optional(Readiness),
          /** How often the node restarted the attempt while it had no controller. Absent means 0. */
          restarts: Type.Optional(SafeCount),
          /** UUIDs of the GPUs that the attempt holds. */
          gpus: Type.Optional(Type.Array(text(96), { maxItems: clusterLimits.devicesPerNodeMax })),
        }),
        { maxItems: taskLimits.attemptsPerNodeMax * 8 },
      ),
      /** The node's heartbeat interval. Lease and liveness timeouts scale with it. */
      heartbeat_ms: Type.Integer({ minimum: 100, maximum: 600_000 }),
      /**
       * How much of the node its owner offers to the cluster, and when. If absent, the whole node
       * is always available.
       */
      lending: Type.Optional(LendingState),
      /** Addresses and port of the node's API server. */
      addresses: Type.Array(text(64), { maxItems: 64 }),
      https_port: Type.Integer({ minimum: 0, maximum: 65_535 }),
      /** The version of the service state that the node keeps. Absent if the node cannot keep one. */
      service_state: Type.Optional(
        Type.Object({ generation: Type.Number(), sequence: Type.Number() }),
      ),
      /** The daemon has sent `node_departure`, and is about to stop. */
      is_departing: Type.Optional(Type.Boolean()),
      /** Absent if the node runs no gateway. */
      gateway_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
    },
  },

  heartbeat: {
    data: {
      ...Measurement,
      /** `stopping` announces a graceful shutdown. */
      status: Type.Enum(['online', 'stopping']),
      /** With `stopping`: the attempts stop too, although some stay assigned until the node returns. */
      stops_attempts: Type.Optional(Type.Boolean()),
      active_tasks: SafeCount,
      last_activity: Type.Union([text(40), Type.Null()]),
    },
  },

  /** Carries the same measurements as a heartbeat, between heartbeats. */
  metrics: { data: Measurement },

  /** Measures the round-trip time. */
  ping_request: { data: {}, response: Type.Object({}) },

  /** Requests when the node's programs last changed. */
  software_request: { data: {}, response: Type.Object({ changed_at_ms: Type.Number() }) },

  /** Requests a `StateStatement` and its signature. */
  state_request: {
    data: { nonce: text(64) },
    response: Type.Object({ statement: text(500_000), signature: text(128) }),
  },

  ack: {
    data: {
      original_message_id: text(128),
      result: Type.Optional(Type.Unknown()),
    },
    isResentOnRegister: true,
  },

  error: {
    data: {
      original_message_id: Type.Optional(text(128)),
      code: text(64),
      message: text(4096),
      detail: Type.Optional(text(4096)),
      hint: Type.Optional(text(4096)),
      /** Address of another daemon that uses this node's identity. */
      other_address: Type.Optional(text(64)),
    },
    isResentOnRegister: true,
  },
});
