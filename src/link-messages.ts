/** The registry of all control link messages. Each feature declares its own in `link-messages.ts`. */

import { accountMessages } from './accounts/model/link-messages.ts';
import { identityMessages } from './cluster/identity/model/link-messages.ts';
import { pkiMessages } from './cluster/pki/model/link-messages.ts';
import { backupMessages } from './controllers/backups/model/link-messages.ts';
import { controllerMessages } from './controllers/model/link-messages.ts';
import { imageMessages } from './drivers/images/model/link-messages.ts';
import { gatewayMessages } from './gateway/model/link-messages.ts';
import { upgradeMessages } from './install/model/link-messages.ts';
import { memoryMessages } from './memory/model/link-messages.ts';
import { inventoryMessages } from './nodes/inventory/model/link-messages.ts';
import { lendingMessages } from './nodes/lending/model/link-messages.ts';
import { alertMessages } from './observability/alerts/model/link-messages.ts';
import { diskMessages } from './observability/disks/model/link-messages.ts';
import { nodeLogMessages } from './observability/logs/model/link-messages.ts';
import { coreMessages } from './platform/link/model/core-messages.ts';
import type { Merged, MessageType } from './platform/link/model/messages.ts';
import { defineProtocol } from './platform/link/model/protocol.ts';
import { poolMessages } from './pools/model/link-messages.ts';
import { taskMessages } from './scheduler/link-messages.ts';
import { recoveryMessages } from './services/recovery/model/link-messages.ts';
import { secretMessages } from './services/secrets/model/link-messages.ts';
import { shareMessages } from './services/shares/model/link-messages.ts';
import { volumeMessages } from './services/volumes/model/link-messages.ts';
import { sleepMessages } from './sleep/model/link-messages.ts';
import { blobMessages } from './storage/model/link-messages.ts';
import { terminalMessages } from './tasks/terminals/model/link-messages.ts';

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
  pkiMessages,
  poolMessages,
  recoveryMessages,
  secretMessages,
  shareMessages,
  sleepMessages,
  taskMessages,
  terminalMessages,
  upgradeMessages,
  volumeMessages,
] as const;

declare module './platform/link/model/messages.ts' {
  interface MessageRegistry extends Merged<typeof messageGroups> {}
}

/** Not listed: requests for secrets, service certificates, memory replicas and memory routes. */
const acceptedFromUntrusted: ReadonlySet<MessageType> = new Set([
  ...(['register', 'heartbeat', 'ack', 'error', 'metrics', 'lending', 'renew'] as const),
  ...(['task_accepted', 'task_rejected', 'task_progress', 'task_result'] as const),
  ...(['region_access_request', 'auth_request', 'sleep_request'] as const),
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
    'timeout_request',
    'attempt_deleted',
    'volume_deleted',
    'cache_deleted',
    'kept_containers',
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
