/**
 * The control link messages that the controller exchanges with an untrusted node. These are allow
 * lists, so a new message type is closed to untrusted nodes until it is added here.
 */
import { MusterError } from '../../../lib/errors.ts';
import type { MessageType } from './messages.ts';

/** Not listed: requests for secrets, service certificates, memory replicas and memory routes. */
export const acceptedFromUntrusted: ReadonlySet<MessageType> = new Set([
  ...(['register', 'heartbeat', 'ack', 'error', 'metrics', 'lending', 'renew'] as const),
  ...(['task_accepted', 'task_rejected', 'task_progress', 'task_result'] as const),
  ...(['region_access_request', 'auth_request', 'sleep_request'] as const),
]);

/** Not listed: custom certificates, and requests for the node's images and access log. */
export const sentToUntrusted: ReadonlySet<MessageType> = new Set([
  ...([
    'ack',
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
export const sentOnlyToGateways: ReadonlySet<MessageType> = new Set([
  'custom_certificates',
  'gateway_credentials',
] as const);

export function requiresTrust(kind: MessageType): MusterError {
  return new MusterError('PERMISSION_DENIED', `the node is untrusted, and ${kind} requires trust`, {
    reason: { code: 'untrusted_node' },
    suggestion: 'an admin can run: muster nodes trust NODE',
  });
}
