import { Audit, auditOperations, conductWith } from '../../accounts/controller/audit.ts';
import type { HostSignins } from '../../accounts/controller/host-signins.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import { type Keys, keyOperations } from '../../accounts/controller/keys.ts';
import { type Sessions, sessionOperations } from '../../accounts/controller/sessions.ts';
import { SigninOperations } from '../../accounts/controller/signin.ts';
import { type Users, userOperations } from '../../accounts/controller/users.ts';
import { apiResources } from '../../api.ts';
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
import { EndpointHandlers } from '../../platform/http/api/handlers.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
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
export interface OperationsDeps {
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
export function createOperations(deps: OperationsDeps) {
  const audit = new Audit(deps.store, deps.clock);
  const cluster = clusterOperations(deps);
  const tasks = new TaskOperations(deps);
  const files = new FileOperations({
    ...deps,
    tasks,
    places: new CallerQuota(limits.keptReadersMax),
  });
  const groups = new GroupOperations({ ...deps, tasks });
  const programs = new ProgramOperations(deps.programs, deps.clock);
  const logPlaces = new CallerQuota(limits.logFollowersMax);
  const devices = new DeviceOperations({ ...deps, boot: deps.events.boot });
  const events = new EventOperations(deps.events);
  const liveTasks = new LiveTaskOperations({
    ...deps,
    read: (filter, page) => tasks.read(filter, page),
  });
  const answers = new EndpointHandlers(conductWith(audit))
    .add(apiResources.alerts, alertOperations(deps))
    .add(apiResources.audit, auditOperations(deps.store))
    .add(apiResources.ca, caOperations(deps))
    .add(apiResources.certificates, deps.certificates.endpoints)
    .add(apiResources.cluster, cluster)
    .add(apiResources.events, events.endpoints)
    .add(apiResources.files, files.endpoints)
    .add(apiResources.groups, groups.endpoints)
    .add(apiResources.joining, joiningOperations(deps))
    .add(apiResources.keys, keyOperations(deps))
    .add(apiResources.nodes, nodeOperations(deps))
    .add(apiResources.programs, programs.endpoints)
    .add(apiResources.schedules, scheduleOperations({ ...deps, tasks }))
    .add(apiResources.secrets, secretOperations({ ...deps, tasks }))
    .add(apiResources.services, new ServiceOperations({ ...deps, tasks }).endpoints)
    .add(apiResources.sessions, sessionOperations(deps))
    .add(apiResources.tasks, tasks.endpoints)
    .add(apiResources.users, userOperations(deps))
    .add(apiResources.memory, deps.memory.operations())
    .add(apiResources.volumes, volumeOperations({ ...deps, tasks }));
  return {
    /** The verbs of `src/api` but those of a node, which it adds itself: see `src/daemon/node/host.ts`. */
    answers,
    // What waits, streams, uploads, or is for those who are not signed in.
    commands: new CommandOperations(deps.commandLine, deps.clock),
    connections: new ConnectionOperations({ ...deps, audit, tasks }),
    devices,
    events,
    files,
    groups,
    images: new Images({ ...deps, tasks, record: (nodeId) => deps.enrolment.node(nodeId) }),
    join: new JoinOperations(deps.enrolment, programs),
    liveTasks,
    logs: new LogOperations(deps.logs, tasks, logPlaces),
    nodeLogs: new NodeLogOperations({ ...deps, places: logPlaces }),
    programs,
    prometheus: new PrometheusOperations({
      ...deps,
      status: async () => await cluster.status({}, {}),
      live: { devices: devices.counts, tasks: liveTasks.counts },
    }),
    signin: new SigninOperations({ ...deps, audit }),
    tasks,
    terminals: new TerminalOperations({ ...deps, audit, tasks }),
    running: runningSince(deps),
    /** A node leaves the cluster by itself. */
    leave: (caller: Caller) => leaveCluster(caller, { ...deps, audit }),
  };
}

/** Which start of the controller this is, and since when: who runs with its identity elsewhere asks. */
function runningSince({ events: { boot }, clock }: OperationsDeps) {
  const startedMs = clock.now();
  return () => ({ boot, uptime_ms: Math.round(clock.now() - startedMs) });
}
