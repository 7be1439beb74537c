import { Audit, auditOperations, conductWith } from '../../accounts/controller/audit.ts';
import type { HostSignins } from '../../accounts/controller/host-signins.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import { type Keys, keyOperations } from '../../accounts/controller/keys.ts';
import { type Sessions, sessionOperations } from '../../accounts/controller/sessions.ts';
import { SigninOperations } from '../../accounts/controller/signin.ts';
import { type Users, userOperations } from '../../accounts/controller/users.ts';
import { nouns } from '../../api.ts';
import type { ControllerView } from '../../cluster/api.ts';
import { clusterOperations, type ThisNode } from '../../cluster/controller.ts';
import type { Enrolment } from '../../cluster/enrolment/controller/enrolment.ts';
import {
  JoinOperations,
  joiningOperations,
} from '../../cluster/enrolment/controller/operations.ts';
import type { ClusterRecord } from '../../cluster/identity/model/node-record.ts';
import { DeviceOperations } from '../../cluster/inventory/controller.ts';
import { leaveCluster, type NodeMetrics, nodeOperations } from '../../cluster/nodes/controller.ts';
import { type ClusterCa, caOperations } from '../../cluster/pki/controller.ts';
import type { Certificates } from '../../gateway/controller/certificates.ts';
import type { Gateways } from '../../gateway/controller/reports.ts';
import { ProgramOperations } from '../../install/controller.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import type { CommandLine, OwnProcess, ProgramFiles } from '../../lib/ports/process.ts';
import type { Memory } from '../../memory/controller/memory.ts';
import { type Alerts, alertOperations } from '../../observability/alerts/controller/alerts.ts';
import { EventOperations, type Events } from '../../observability/events/controller.ts';
import { NodeLogOperations } from '../../observability/logs/controller.ts';
import { type Counts, PrometheusOperations } from '../../observability/metrics/controller.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import { Answers } from '../../platform/http/api/handlers.ts';
import { Places } from '../../platform/http/controller/caller-quota.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { Store } from '../../platform/store/ports.ts';
import { type ImageByDigest, ServiceOperations } from '../../services/controller/operations.ts';
import type { Services } from '../../services/controller/services.ts';
import { type Secrets, secretOperations } from '../../services/secrets/controller.ts';
import { type Volumes, volumeOperations } from '../../services/volumes/controller.ts';
import type { Groups } from '../../tasks/arrays/controller/arrays.ts';
import { GroupOperations } from '../../tasks/arrays/controller/operations.ts';
import { FileOperations } from '../../tasks/controller/files.ts';
import { Images } from '../../tasks/controller/images.ts';
import { LiveTaskOperations } from '../../tasks/controller/live-tasks.ts';
import { LogOperations, type Logs } from '../../tasks/controller/logs/logs.ts';
import type { Notices } from '../../tasks/controller/notifications.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { Retention } from '../../tasks/controller/retention.ts';
import type { StdinSpool } from '../../tasks/controller/stdin-spool.ts';
import { TaskOperations } from '../../tasks/controller/tasks.ts';
import type { Uploads } from '../../tasks/controller/uploads.ts';
import type { Blobs } from '../../tasks/ports/blobs.ts';
import { type Schedules, scheduleOperations } from '../../tasks/schedules/controller.ts';
import {
  ConnectionOperations,
  TerminalOperations,
  type Terminals,
} from '../../tasks/terminals/controller.ts';
import { CommandOperations } from '../../web/controller/commands.ts';

/** What a controller's operations are made of. */
export interface OperationsParts {
  readonly store: Store;
  readonly clock: Clock;
  readonly queue: Queue;
  readonly services: Services;
  imageByDigest: ImageByDigest;
  readonly groups: Groups;
  readonly notices: Notices;
  readonly schedules: Schedules;
  readonly secrets: Secrets;
  readonly volumes: Volumes;
  readonly memory: Memory;
  readonly blobs: Blobs;
  readonly uploads: Uploads;
  readonly retention: Retention;
  readonly programs: ProgramFiles;
  readonly stdin: StdinSpool;
  readonly logs: Logs;
  readonly terminals: Terminals;
  readonly commandLine: CommandLine;
  readonly metrics: NodeMetrics;
  readonly links: Links;
  readonly keys: Keys;
  readonly sessions: Sessions;
  readonly users: Users;
  /** Accounts of the machine; null: they may not sign in. */
  readonly hostSignins: HostSignins | null;
  readonly identities: Identities;
  readonly enrolment: Enrolment;
  readonly ca: ClusterCa;
  readonly events: Events;
  readonly alerts: Alerts;
  /** Of the daemon that answers. */
  readonly nodeLog: NodeLog;
  readonly cluster: ClusterRecord;
  /** The node that answers. */
  node(): ThisNode;
  /** Where the controllers are reached now. */
  controllers(): readonly ControllerView[];
  /** What the gossip of this node counts; empty while it takes no part. */
  gossipCounts(): Counts;
  readonly gateways: Gateways;
  readonly certificates: Certificates;
  /** Messages refused on links, by kind. */
  linkCounts(): Counts;
  readonly ownProcess: OwnProcess;
  /** Where people reach the console, e.g. `https://192.168.1.5:7443`. */
  consoleOrigin(): string;
}

/** What a controller does for who asks, as every door calls it. */
export type Operations = ReturnType<typeof createOperations>;

/** Makes them all, on one audit log. */
export function createOperations(parts: OperationsParts) {
  const audit = new Audit(parts.store, parts.clock);
  const cluster = clusterOperations(parts);
  const tasks = new TaskOperations(parts);
  const files = new FileOperations({
    ...parts,
    tasks,
    places: new Places(limits.keptReadersMax),
  });
  const groups = new GroupOperations({ ...parts, tasks });
  const programs = new ProgramOperations(parts.programs, parts.clock);
  const logPlaces = new Places(limits.logFollowersMax);
  const devices = new DeviceOperations({ ...parts, boot: parts.events.boot });
  const events = new EventOperations(parts.events);
  const liveTasks = new LiveTaskOperations({
    ...parts,
    read: (filter, page) => tasks.read(filter, page),
  });
  const answers = new Answers(conductWith(audit))
    .add(nouns.alerts, alertOperations(parts))
    .add(nouns.audit, auditOperations(parts.store))
    .add(nouns.ca, caOperations(parts))
    .add(nouns.certificates, parts.certificates.verbs)
    .add(nouns.cluster, cluster)
    .add(nouns.events, events.verbs)
    .add(nouns.files, files.verbs)
    .add(nouns.groups, groups.verbs)
    .add(nouns.joining, joiningOperations(parts))
    .add(nouns.keys, keyOperations(parts))
    .add(nouns.nodes, nodeOperations(parts))
    .add(nouns.programs, programs.verbs)
    .add(nouns.schedules, scheduleOperations({ ...parts, tasks }))
    .add(nouns.secrets, secretOperations({ ...parts, tasks }))
    .add(nouns.services, new ServiceOperations({ ...parts, tasks }).verbs)
    .add(nouns.sessions, sessionOperations(parts))
    .add(nouns.tasks, tasks.verbs)
    .add(nouns.users, userOperations(parts))
    .add(nouns.memory, parts.memory.operations())
    .add(nouns.volumes, volumeOperations({ ...parts, tasks }));
  return {
    /** The verbs of `src/api` but those of a node, which it adds itself: see `src/daemon/node/host.ts`. */
    answers,
    // What waits, streams, uploads, or is for those who are not signed in.
    commands: new CommandOperations(parts.commandLine, parts.clock),
    connections: new ConnectionOperations({ ...parts, audit, tasks }),
    devices,
    events,
    files,
    groups,
    images: new Images({ ...parts, tasks, record: (nodeId) => parts.enrolment.node(nodeId) }),
    join: new JoinOperations(parts.enrolment, programs),
    liveTasks,
    logs: new LogOperations(parts.logs, tasks, logPlaces),
    nodeLogs: new NodeLogOperations({ ...parts, places: logPlaces }),
    programs,
    prometheus: new PrometheusOperations({
      ...parts,
      status: async () => await cluster.status({}, {}),
      live: { devices: devices.counts, tasks: liveTasks.counts },
    }),
    signin: new SigninOperations({ ...parts, audit }),
    tasks,
    terminals: new TerminalOperations({ ...parts, audit, tasks }),
    running: runningSince(parts),
    /** A node leaves the cluster by itself. */
    leave: (caller: Caller) => leaveCluster(caller, { ...parts, audit }),
  };
}

/** Which start of the controller this is, and since when: who runs with its identity elsewhere asks. */
function runningSince({ events: { boot }, clock }: OperationsParts) {
  const startedMs = clock.now();
  return () => ({ boot, uptime_ms: Math.round(clock.now() - startedMs) });
}
