/**
 * What `import … from 'musterd'` gives: a typed client of a cluster.
 *
 *     const client = await connect({ server: 'https://192.168.1.10:7443', apiKey });
 *     const task = await client.submitTask({ command: ['uname', '-a'] });
 *     for await (const event of client.followLog(task.id)) …
 */

export type {
  AlertChannelView,
  AlertRuleView,
  AlertTrialView,
  SilenceView,
} from '../api/alerts.ts';
export type { At, InputAt, ItemAt, ListAt, OutputAt } from '../api/all.ts';
export type { AuditView } from '../api/audit.ts';
export type { CaView } from '../api/ca.ts';
export type { ClusterView, ControllerView, StatusView } from '../api/cluster.ts';
export type { DeviceGpuView, DeviceView, LiveGpuView } from '../api/devices.ts';
export type { ErrorEnvelope, PaginationView, SuccessEnvelope } from '../api/envelope.ts';
export type { EventView } from '../api/events.ts';
export type { GroupResultView, GroupView } from '../api/groups.ts';
export type { BackupView, LeaveView, ShutdownView } from '../api/host.ts';
export type { JoinCodeView, JoinRequestView, OpenJoinCodeView } from '../api/joining.ts';
export type { CreatedKeyView, KeyView } from '../api/keys.ts';
export type { LogEventView, OutputStreamName, StateEventView } from '../api/logs.ts';
export type { MemberView } from '../api/members.ts';
export type { MemoryAccessView, NodeMemoryView } from '../api/memory.ts';
export type {
  DiscoveryView,
  HeardNodeView,
  NetworkInterfaceView,
  NetworkView,
  StrangerView,
} from '../api/network.ts';
export type {
  GpuView,
  HistoryView,
  LendingView,
  LocalRoleView,
  NodeDetailView,
  NodeMetricsView,
  NodeView,
  TrendView,
} from '../api/nodes.ts';
export type { ProgramView } from '../api/programs.ts';
export type { ScheduleView } from '../api/schedules.ts';
export type { SecretView } from '../api/secrets.ts';
export type { ServiceView } from '../api/services.ts';
export type { SessionView, SigninLinkView, WhoView } from '../api/sessions.ts';
export type {
  AttemptView,
  ExplanationView,
  LiveTaskTotals,
  LiveTaskView,
  TaskView,
} from '../api/tasks.ts';
export type { UserView } from '../api/users.ts';
export type { VolumeView } from '../api/volumes.ts';
export type { AlertView } from '../core/alerts/alert.ts';
export { type ErrorCode, MusterError } from '../core/base/errors.ts';
export type { LendingChange, LendingRules } from '../core/lending/rules.ts';
export type { LiveListEvent, TableSnapshot, TableUpdate } from '../core/live/live-table.ts';
export type { LogLineView } from '../core/node-log.ts';
export type { FileRef, TaskSpec } from '../core/tasks/spec.ts';
export type { ApiRole } from '../core/trust/roles.ts';
export { type ConnectOptions, connect } from './connect.ts';
export { describeFile, type OnBytes, saveOutput, uploadFile } from './files.ts';
export type { FollowedEvent, FollowOptions, NodeLogQuery } from './follow.ts';
export type { FollowedDevices } from './follow-devices.ts';
export { type CallOptions, RemoteError } from './functions.ts';
export type {
  LogQuery,
  MusterClient,
  SubmitOptions,
} from './muster-client.ts';
export { TableMirror } from './table-mirror.ts';
export type { ListPage } from './transport.ts';
