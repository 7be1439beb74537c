/** Control link messages for remote memory. */

import { memoryLimits } from '../../../domain/memory/limits.ts';
import { Count, Type } from '../../../lib/schema.ts';
import {
  AttemptRef,
  defineMessages,
  Id,
  text,
} from '../../../platform/link/model/define-messages.ts';
import { requestDurationBounds } from './request-stats.ts';

/** The address of a memory server and a ticket for it. The REST API returns the same fields. */
export const memoryAccessFields = {
  node: Type.String({ description: 'name' }),
  node_id: Type.String({ description: 'node id, as in the certificate of the node' }),
  host: Type.String(),
  port: Type.Integer(),
  ticket: Type.String({ description: 'credential for the AUTH command; valid for one minute' }),
  ca_pem: Type.String({ description: 'the CA that signed the certificate of the node' }),
  certificate_sha256: Type.Optional(
    Type.String({
      description:
        'hash of the node’s certificate in DER form: verify it instead of the CA, because TLS clients reject the certificate of an untrusted node',
    }),
  ),
};
const MemoryAccessResponse = Type.Object(memoryAccessFields);
const CountsByName = Type.Record(Type.String(), Count, { maxProperties: 64 });

/** The control link messages for remote memory, by message type. */
export const memoryMessages = defineMessages({
  /**
   * Requests access to a node's memory server for a principal. The `ack` contains a port and a
   * ticket.
   */
  memory_access_request: {
    data: {
      principal: text(512),
      /** The caller's API key. Its removal closes the connections that used the ticket. */
      key_id: Type.Optional(text(64)),
      /** Selects GPU memory. Absent means main memory. */
      is_gpu: Type.Optional(Type.Boolean()),
      /** If set, the GPU must have one of these PCI bus ids. */
      gpu_buses: Type.Optional(Type.Array(text(32), { maxItems: 256 })),
      /** If set, the response also reports whether the node is this region's primary or backup. */
      handle: Type.Optional(text(16)),
    },
    response: Type.Object({
      port: Type.Integer({ minimum: 1, maximum: 65_535 }),
      /** Credential for the AUTH command, valid for one minute. */
      ticket: Type.String({ maxLength: 256 }),
      /** SHA-256 of the server's certificate (DER). Clients pin it if the node is untrusted. */
      certificate_sha256: Type.Optional(Type.String({ pattern: '^[0-9a-f]{64}$' })),
      lent_bytes: Count,
      used_bytes: Count,
      /** The node's role for the requested region. Absent if the request names none. */
      holding: Type.Optional(Type.Enum(['primary', 'backup', 'none'])),
    }),
  },

  /**
   * Requests a change to the controller's record of a region's primary and backup. See
   * `ReplicaClaim`.
   */
  replica_claim_request: {
    data: {
      handle: text(16),
      kind: Type.Enum(['join', 'alone', 'take', 'freed']),
      epoch: Type.Integer({ minimum: 0, maximum: 2 ** 32 - 1 }),
      /** Set only for `join`. */
      backup: Type.Optional(Id),
      owner: Type.Optional(text(256)),
    },
    /** The replica record of the region. */
    response: Type.Object({
      record: Type.Union([
        Type.Object({
          epoch: Count,
          primary: Type.String(),
          backup: Type.Union([Type.String(), Type.Null()]),
          owner: Type.String(),
        }),
        Type.Null(),
      ]),
    }),
  },

  /** Requests another node with enough free memory to hold a backup of the sender's region. */
  replica_placement_request: {
    data: {
      handle: text(16),
      /** Used only for a new region. The controller already knows the owners of existing regions. */
      owner: text(256),
      size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
    },
    response: MemoryAccessResponse,
  },

  /**
   * Requests access to a region that an attempt reads, or to free memory for its output. The access
   * does not extend to the owner's other regions.
   */
  region_access_request: {
    data: {
      ...AttemptRef,
      handle: Type.Optional(text(16)),
      size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
    },
    response: MemoryAccessResponse,
  },

  /**
   * Requests access to a region, or to free memory for a new one, for a client on the sender's
   * loopback interface that has no API key. The sender must be a managed node.
   */
  local_memory_request: {
    data: {
      handle: Type.Optional(text(16)),
      size_bytes: Type.Optional(Type.Number({ minimum: 0 })),
      /** A node selector. */
      node: Type.Optional(text(memoryLimits.memorySelectorLengthMax)),
      allow_untrusted: Type.Optional(Type.Boolean()),
    },
    response: MemoryAccessResponse,
  },

  /** Requests the usage and the request counters of a memory server. See `RequestCounts`. */
  memory_usage_request: {
    data: { is_gpu: Type.Boolean() },
    response: Type.Object({
      /** 0 if the server is not running. */
      port: Type.Integer({ minimum: 0, maximum: 65_535 }),
      lent_bytes: Count,
      used_bytes: Count,
      regions: Count,
      requests: CountsByName,
      errors: CountsByName,
      durations: Type.Array(Count, { maxItems: requestDurationBounds.length + 1 }),
      seconds: Type.Number({ minimum: 0 }),
    }),
  },

  /** Reports a node's persistent regions, which its removal would lose. `names` describes the first few. */
  persistent_regions: {
    data: { count: Count, names: Type.Optional(Type.Array(text(200), { maxItems: 10 })) },
  },

  /** Requests the list of regions on a node. */
  region_list_request: {
    data: {
      is_gpu: Type.Optional(Type.Boolean()),
    },
    response: Type.Object({
      lent_bytes: Count,
      used_bytes: Count,
      regions: Type.Array(
        Type.Object({
          handle: Type.String({ pattern: '^[0-9a-f]{16}$' }),
          owner: Type.Union([Type.String({ maxLength: 256 }), Type.Null()]),
          label: Type.String({ maxLength: 64 }),
          size_bytes: Count,
          lease: Type.Enum(['connection', 'time', 'until_freed']),
          seconds: Count,
          is_persistent: Type.Boolean(),
          replicas: Count,
          replicas_in_sync: Count,
          is_backup: Type.Boolean(),
        }),
        { maxItems: memoryLimits.memoryRegionsListedMax },
      ),
    }),
    isListing: true,
  },

  /**
   * Authenticates an API key or a node, or checks that an already authenticated principal is still
   * authorised. The response contains the principal's name.
   */
  auth_request: {
    data: {
      key: Type.Optional(text(512)),
      node_id: Type.Optional(Id),
      name: Type.Optional(text(256)),
      /** With `name`: the key or session for which the ticket was issued. */
      key_id: Type.Optional(text(64)),
    },
    /** The name of the authenticated principal. */
    response: Type.Object({ name: Type.String() }),
  },

  /**
   * Locates a memory server. `node` is the first 16 bits of a region's handle, which identify its
   * node. If `node` is 0, the controller selects a server that has `size_bytes` free.
   */
  memory_route_request: {
    data: {
      node: Type.Integer({ minimum: 0, maximum: 65_535 }),
      size_bytes: Type.Number(),
      /** The full handle, because the region may have moved to another node. */
      handle: Type.Optional(text(16)),
      is_gpu: Type.Optional(Type.Boolean()),
    },
    /** The `host:port` of a memory server. */
    response: Type.Object({ address: Type.String() }),
  },
});
