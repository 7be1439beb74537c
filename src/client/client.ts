/**
 * Entry point of the `musterd` package: a typed client for the Muster API.
 *
 *     const client = await connect({ server: 'https://192.168.1.10:7443', apiKey });
 *     const task = await client.submitTask({ command: ['uname', '-a'] });
 *     for await (const event of client.followLog(task.id)) …
 */

export type { ProjectPlanView, ProjectView } from '../apps/compose/api.ts';
export type { AccessLogEntryView } from '../apps/gateway/api.ts';
export type { MemoryAccessView, MemoryNodeView, NodeMemoryView } from '../apps/memory/api.ts';
export type { SecretView } from '../apps/secrets/api.ts';
export type { ServiceView } from '../apps/services/api.ts';
export type { GrantView } from '../apps/services/grants/api.ts';
export type { ShareView } from '../apps/shares/api.ts';
export type { VolumeView } from '../apps/volumes/api.ts';
export type { AuditView } from '../cluster/accounts/api/audit.ts';
export type { CreatedKeyView, KeyView } from '../cluster/accounts/api/keys.ts';
export type { LoginView } from '../cluster/accounts/api/logins.ts';
export type {
  IdentityView,
  SessionView,
  SigninLinkView,
} from '../cluster/accounts/api/sessions.ts';
export type { UserView } from '../cluster/accounts/api/users.ts';
export type { EventView } from '../cluster/events/api.ts';
export type { ExecutableView } from '../cluster/install/api.ts';
export type {
  DiscoveredNodeView,
  DiscoveryView,
  NetworkInterfaceView,
  NetworkView,
  UnknownPeerView,
} from '../cluster/membership/discovery/api.ts';
export type {
  ControllerView,
  InvitationView,
  JoinCodeView,
  JoinRequestView,
} from '../cluster/membership/enrolment/api.ts';
export type { MemberView } from '../cluster/membership/gossip/api.ts';
export type { CaView } from '../cluster/membership/pki/api.ts';
export type { ControllerStateView, ControllersView } from '../core/high-availability/api.ts';
export type { BackupView, LeaveView, ShutdownView } from '../core/nodes/api/local-node.ts';
export type {
  GpuView,
  HistoryView,
  LendingView,
  NodeDetailView,
  NodeMetricsView,
  NodeView,
} from '../core/nodes/api/nodes.ts';
export type {
  InventoryGpuView,
  InventoryNodeView,
  ListedGpuView,
  ListedNodeView,
  NodeListTotals,
} from '../core/nodes/inventory/api.ts';
export type { PolicyTestView, PolicyView } from '../core/policy/api.ts';
export type { PoolView } from '../core/pools/api.ts';
export type {
  FailureEventView,
  LogEventView,
  OutputStreamName,
  StateEventView,
} from '../core/tasks/api/logs.ts';
export type {
  AttemptView,
  ExplanationView,
  LiveJobTotals,
  LiveJobView,
  LiveTaskTotals,
  LiveTaskView,
  TaskView,
} from '../core/tasks/api/tasks.ts';
export type {
  JobArrayActivityView,
  JobArrayElementView,
  JobArrayResultView,
  JobArrayView,
} from '../core/tasks/arrays/api.ts';
export type { GraphNodeView, GraphView, UsageSampleView } from '../core/tasks/insights/api.ts';
export type { ComparisonView, ReceiptView } from '../core/tasks/receipts/api.ts';
export type { ScheduleView } from '../core/tasks/schedules/api.ts';
export type { SweepTableView } from '../core/tasks/sweeps/api.ts';
export type { UsageReportView } from '../core/tasks/usage/api.ts';
export type { LendingChange } from '../domain/nodes/lending-change.ts';
export type { LendingRules } from '../domain/nodes/lending-rules.ts';
export type { ApiRole } from '../domain/roles.ts';
export type { FileRef, RequestedSpec as TaskSpec } from '../domain/tasks/spec.ts';
export { type ErrorCode, MusterError } from '../lib/errors.ts';
export type { LogLineView } from '../lib/log-line.ts';
export type {
  AlertChannelView,
  AlertRuleView,
  AlertTestResultView,
  SilenceView,
} from '../observability/alerts/api.ts';
export type { AlertView } from '../observability/alerts/model/alert.ts';
export type { RequestEntryView, RequestRecordsView } from '../observability/requests/api.ts';
export type { ClusterView, StatusView } from '../observability/status/api.ts';
export type {
  ErrorEnvelope,
  PaginationView,
  SuccessEnvelope,
} from '../platform/http/api/envelope.ts';
export type {
  LiveListEvent,
  TableSnapshot,
  TableUpdate,
} from '../platform/http/model/live-table.ts';
export type { InputOf, ItemOf, ListRoute, OutputOf, Route } from './api.ts';
export { type ConnectOptions, connect } from './connect.ts';
export {
  type Downloaded,
  type DownloadOptions,
  downloadOutputs,
} from './delivery/download-outputs.ts';
export { describeFile, type OnBytes, uploadFile } from './files.ts';
export type { FollowedEvent, FollowOptions, NodeLogQuery } from './follow.ts';
export type { FollowedNodes } from './follow-nodes.ts';
export { type CallOptions, RemoteError } from './functions.ts';
export type {
  LogQuery,
  MusterClient,
  SubmitOptions,
} from './muster-client.ts';
export type { BatchOperation } from './remote-memory.ts';
export { type SyncOptions, type SyncResult, syncDirectory } from './sync/sync-directory.ts';
export { TableMirror } from './table-mirror.ts';
export { type TaskOptions, taskSpec } from './task-options.ts';
export type { ListPage } from './transport.ts';
export { findConnectableTask } from './workloads.ts';
