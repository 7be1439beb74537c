/** The registry of all control link messages. Each feature declares its own in `link-messages.ts`. */

import { gatewayMessages } from '../apps/gateway/model/link-messages.ts';
import { memoryMessages } from '../apps/memory/model/link-messages.ts';
import { recoveryMessages } from '../apps/recovery/model/link-messages.ts';
import { secretMessages } from '../apps/secrets/link-messages.ts';
import { shareMessages } from '../apps/shares/link-messages.ts';
import { slurmMessages } from '../apps/slurm/link-messages.ts';
import { volumeMessages } from '../apps/volumes/model/link-messages.ts';
import { accountMessages } from '../cluster/accounts/model/link-messages.ts';
import { upgradeMessages } from '../cluster/install/model/link-messages.ts';
import { identityMessages } from '../cluster/membership/identity/model/link-messages.ts';
import { pkiMessages } from '../cluster/membership/pki/link-messages.ts';
import { backupMessages } from '../core/high-availability/backups/model/link-messages.ts';
import { controllerMessages } from '../core/high-availability/model/link-messages.ts';
import { inventoryMessages } from '../core/nodes/inventory/model/link-messages.ts';
import { lendingMessages } from '../core/nodes/lending/model/link-messages.ts';
import { packageMessages } from '../core/packages/model/link-messages.ts';
import { poolMessages } from '../core/pools/model/link-messages.ts';
import { taskMessages } from '../core/scheduler/link-messages.ts';
import { sleepMessages } from '../core/sleep/model/link-messages.ts';
import { blobMessages } from '../core/task-files/model/link-messages.ts';
import { terminalMessages } from '../core/terminals/model/link-messages.ts';
import { imageMessages } from '../execution/images/model/link-messages.ts';
import { alertMessages } from '../observability/alerts/model/link-messages.ts';
import { diskMessages } from '../observability/disks/model/link-messages.ts';
import { nodeLogMessages } from '../observability/logs/link-messages.ts';
import { coreMessages } from '../platform/link/model/core-messages.ts';
import type { Merged, MessageType } from '../platform/link/model/messages.ts';
import { defineProtocol } from '../platform/link/model/protocol.ts';

/** The messages of every feature. */
const messageGroups = [
  coreMessages,
  accountMessages,
  alertMessages,
  backupMessages,
  blobMessages,
  controllerMessages,
  diskMessages,
  gatewayMessages,
  identityMessages,
  imageMessages,
  inventoryMessages,
  lendingMessages,
  memoryMessages,
  nodeLogMessages,
  packageMessages,
  pkiMessages,
  poolMessages,
  recoveryMessages,
  secretMessages,
  shareMessages,
  sleepMessages,
  slurmMessages,
  taskMessages,
  terminalMessages,
  upgradeMessages,
  volumeMessages,
] as const;

declare module '../platform/link/model/messages.ts' {
  interface MessageRegistry extends Merged<typeof messageGroups> {}
}

/** Not listed: requests for secrets, service certificates, memory replicas and memory routes. */
const acceptedFromUntrusted: ReadonlySet<MessageType> = new Set([
  ...(['register', 'heartbeat', 'ack', 'error', 'metrics', 'lending', 'renew'] as const),
  ...(['task_accepted', 'task_rejected', 'task_progress', 'task_result'] as const),
  ...(['region_access_request', 'auth_request', 'sleep_request', 'gateway_status'] as const),
  // It affects only the removal of that node.
  'persistent_regions',
  // The controller accepts it only for a service that may run on that node.
  'replica_volume',
  // The response covers only the attempts of that node.
  'only_copies_request',
  // The controller ignores the versions that an untrusted node offers.
  ...(['package_lock_request', 'package_lock_offer'] as const),
]);

/** Not listed: custom certificates, and requests for the node's images and access log. */
const sentToUntrusted: ReadonlySet<MessageType> = new Set([
  ...([
    'ack',
    'image_tag_renew',
    'error',
    'ping_request',
    'software_request',
    'state_request',
    'cluster_info',
    'restricted_nodes_changed',
    'metrics_request',
    'lending_request',
  ] as const),
  ...([
    'task_assign',
    'task_cancel',
    'task_preempt',
    'task_recall',
    'builds_cancel',
    'timeout_request',
    'job_signal_request',
    'attempt_deleted',
    'volume_deleted',
    'cache_deleted',
    'kept_containers',
    'known_services',
  ] as const),
  ...([
    'log_request',
    'node_log_request',
    'retained_list_request',
    'retained_files_request',
  ] as const),
  ...(['terminal_request', 'connection_request', 'relay_request', 'service_routes'] as const),
  ...(['memory_access_request', 'memory_usage_request', 'region_list_request'] as const),
]);

/** Private keys and the credentials of users. Trust is not enough for these. */
const sentOnlyToGateways: ReadonlySet<MessageType> = new Set([
  'custom_certificates',
  'gateway_credentials',
] as const);

export const linkProtocol = defineProtocol(messageGroups, {
  acceptedFromUntrusted,
  sentToUntrusted,
  sentOnlyToGateways,
});
