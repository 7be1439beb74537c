/**
 * The operations that the privileged process offers to the daemon, and the calls that it makes back.
 *
 * The privileged process assumes that the daemon is compromised. These schemas are the first check of a
 * request, and server/owner-rules.ts is the second.
 */

import type { HostAuthResult } from '../cluster/accounts/ports.ts';
import type { MachineIds } from '../cluster/membership/identity/model/machine-ids.ts';
import type { SharedPath } from '../core/nodes/inventory/ports.ts';
import { evictionPressures } from '../core/task-files/model/trees.ts';
import type {
  ExitSummary,
  FileProcessFacts,
  RetainedAttempt,
  UnfinishedAttempt,
} from '../core/task-files/ports/attempt-directories.ts';
import type { DiskEntry } from '../core/task-files/ports/disk-usage.ts';
import type { FileSystemUsage } from '../domain/nodes/inventory.ts';
import { ShareIdentity, ShareUser } from '../domain/nodes/share-identity.ts';
import { type PathFacts, unixOwnerPattern } from '../domain/nodes/shares.ts';
import { BuildOptions } from '../domain/runtimes/build-options.ts';
import { ContainerOptions } from '../domain/runtimes/container-options.ts';
import { GatewayHosts } from '../domain/runtimes/gateway-hosts.ts';
import type { ImageCheck } from '../domain/runtimes/image-check.ts';
import { type IsolationLevel, isolationNames } from '../domain/runtimes/isolation.ts';
import { networkModes } from '../domain/runtimes/network-mode.ts';
import { ProjectNetwork, ProjectRoutes } from '../domain/runtimes/project-network.ts';
import type { StorageTest } from '../domain/runtimes/self-test.ts';
import type { Assignment } from '../domain/tasks/assignment.ts';
import { ExecSettings } from '../domain/tasks/exec-settings.ts';
import { taskLimits } from '../domain/tasks/limits.ts';
import { logNames } from '../domain/tasks/log-times.ts';
import type { Usage } from '../domain/tasks/outcome.ts';
import { KnownService, type ReplicaVolume } from '../domain/tasks/replica-files.ts';
import { Digest } from '../execution/images/model/documents.ts';
import { exportIdPattern } from '../execution/mounts/model.ts';
import type {
  AttemptKey,
  DriverCapabilities,
  DriverExit,
  DriverLoad,
  ExportedPath,
  ExportSummary,
  Launch,
} from '../execution/ports.ts';
import type { PtyExit } from '../execution/pty/ports.ts';
import { VolumeJob } from '../execution/volumes/model/jobs.ts';
import type { LogFields, LogLevel } from '../lib/ports/log.ts';
import { operation, operationWithBody, type WithBody } from '../lib/rpc/operations.ts';
import { Count, nullable, optional, type TSchema, Type } from '../lib/schema.ts';
import type { ConfigSources } from '../platform/config/model/config.ts';
import { secretFileSettings } from '../platform/config/secret-file.ts';
import type { HeldImage } from '../platform/link/ports.ts';

const fields = <const Fields extends Record<string, TSchema>>(properties: Fields) =>
  Type.Object(properties, { additionalProperties: false });
const matching = (pattern: string) => Type.String({ pattern });
const Flag = Type.Boolean();
const Amount = Type.Number({ minimum: 0 });
const Text = matching('^[^\\u0000]*$');
const Texts = Type.Array(Text);
const AbsolutePath = matching('^/[^\\u0000]*$');
/** Safe as a file name and as a command-line argument. */
const Name = matching('^[A-Za-z0-9][A-Za-z0-9._-]*$');
const Port = Type.Integer({ minimum: 0, maximum: 65_535 });
const Nothing = fields({});

const TaskId = matching('^[A-Za-z0-9_-]{1,64}$');
const key = fields({ taskId: TaskId, attempt: Count });
/** The handlers check that this is an attempt directory. */
const directory = AbsolutePath;
const isolationLevel = Type.Enum([...isolationNames]);
const stream = Type.Enum([...logNames]);
/** The tag of a socket that the daemon has offered; see socket-handover.ts. */
const socket = Count;

const image = matching('^[A-Za-z0-9][A-Za-z0-9:._-]*$');
const upTo = (maximum: number) => Type.Integer({ minimum: 0, maximum });
const SeedAttributes = Type.Array(
  fields({ path: Text, ...optional({ uid: upTo(65_535), gid: upTo(65_535), mode: upTo(0o3777) }) }),
);

const launch = fields({
  key,
  directory,
  command: Texts,
  /** The drivers validate the names. */
  env: Type.Record(matching('^[^=\\s\\u0000]+$'), Text),
  stdin: Flag,
  isolationLevel,
  network: Type.Enum([...networkModes]),
  outputBytes: Amount,
  leased: Flag,
  ...optional({
    account: Text,
    shareRights: Text,
    trees: Type.Array(Name, { minItems: 1, maxItems: 64 }),
    watchedTree: Name,
    packageTree: Name,
    installsPackages: Flag,
    confinement: Type.Enum(['online', 'offline']),
    hidesLocalEtc: Flag,
    hasProgram: Flag,
    series: Text,
    bundle: Text,
    bundleWaitMs: Amount,
    inputs: Type.Array(
      fields({
        path: Text,
        mode: upTo(0o777),
        ...optional({
          base64: Type.String({ maxLength: 2 * taskLimits.smallFilesBytesMax }),
          sizeBytes: upTo(taskLimits.itemInputBytesMax),
          modifiedAt: Type.Number(),
        }),
      }),
      { maxItems: taskLimits.smallFilesMax },
    ),
    /** The tag of the descriptors for the `inputs` that have `sizeBytes`, in their order. */
    passedFiles: socket,
    entrypoint: Texts,
    container: ContainerOptions,
    privileged: Flag,
    hasHostAccess: Flag,
    cluster: fields({ caPem: Type.String(), ...optional({ serviceHosts: GatewayHosts }) }),
    login: fields({ name: Text, home: Text, isTrusted: Flag }),
    peers: fields({
      hostname: Name,
      hosts: Type.Record(Name, Text),
      ...optional({ admitted: Texts }),
    }),
    image,
    secrets: Type.Record(
      matching('^([A-Za-z_][A-Za-z0-9_]*|/run/secrets/[A-Za-z0-9][A-Za-z0-9._-]*)$'),
      Type.String(),
    ),
    volumes: Type.Record(AbsolutePath, Name),
    existingVolumes: Type.Array(Name),
    keepsImageVolumes: Flag,
    containerId: Name,
    replica: fields({
      service: Name,
      version: Name,
      ignored: Texts,
      inputs: Type.Array(fields({ path: Text, version: Name })),
      ...optional({ volume: Name }),
    }),
    hasRelativeCheckpoint: Flag,
    mounts: Type.Record(AbsolutePath, AbsolutePath),
    mountOptions: Type.Record(
      AbsolutePath,
      fields({
        ...optional({ readOnly: Flag, subpath: Text, noCopy: Flag, seed: Name }),
        ...optional({ seedAttributes: SeedAttributes, unlocked: Type.Array(AbsolutePath) }),
        ...optional({ writable: Flag, create: Flag, share: AbsolutePath, project: Name }),
        ...optional({ user: ShareUser, identity: ShareIdentity }),
        ...optional({
          remote: fields({
            id: matching(exportIdPattern),
            subpath: Text,
            isFile: Flag,
            allowsSetgid: Flag,
            nodeId: Text,
            gateway: Text,
            title: Text,
            ...optional({ isOptional: Flag, hostPath: AbsolutePath }),
          }),
        }),
      }),
    ),
    files: Type.Array(AbsolutePath),
    caches: Type.Record(AbsolutePath, Name),
    workdir: AbsolutePath,
    terminal: Flag,
    ports: Type.Array(fields({ host: Port, container: Port, ...optional({ name: Name }) })),
    listeners: Type.Array(fields({ port: Port, protocol: Type.Enum(['tcp', 'udp']) })),
    links: Type.Record(Name, Port),
    project: ProjectNetwork,
    devices: Type.Array(AbsolutePath),
    // A container engine rounds a fraction down, and treats 0 as no limit.
    memoryBytes: Count,
    cpus: Amount,
    pids: Type.Integer({ minimum: 1 }),
    fileSizeBytes: Amount,
    isService: Flag,
    diskBytes: Amount,
    leaseMs: Amount,
  }),
  // The daemon must not choose a namespace to join, files of the host, or the owner's caps.
} satisfies Record<
  Exclude<
    keyof Launch | 'passedFiles',
    | 'joinedNetwork'
    | 'joinNetwork'
    | 'gpuBinds'
    | 'totalLimits'
    | 'onInputsPlaced'
    | 'restoreWorkdir'
  >,
  TSchema
>);

/** The privileged process stores an assignment for the next daemon, and reads only its key. */
const assignment = Type.Unsafe<Assignment>(Type.Object({ taskId: TaskId, attempt: Count }));

const terminalRequest = {
  /** Absent: a shell on the node itself. */
  attempt: Type.Optional(key),
  command: Texts,
  settings: Type.Optional(ExecSettings),
  isConsole: Type.Optional(Flag),
  hasPipes: Type.Optional(Flag),
};
const size = fields({ columns: Count, rows: Count });
const account = matching('^[^\\u0000-][^\\u0000]*$');

/** What the daemon needs at startup and cannot read without root. */
export interface NodeFacts {
  readonly configFile: ConfigSources['file'];
  readonly machineIds: MachineIds;
  readonly attemptsDirectory: string;
  /** The PATH for tasks. */
  readonly taskPath: string;
}

/**
 * The operations of the privileged process. Each group mirrors the interface that is named above
 * it; see that interface for documentation.
 */
export const privilegedOperations = {
  'node.describe': operation(Nothing).returns<NodeFacts>(),
  'node.readSecretSetting': operation(fields({ name: Type.Enum(secretFileSettings) })).returns<
    string | null
  >(),
  /** Reads the configuration file as it is now. This process keeps its settings until it is replaced. */
  'node.readConfigFile': operation(Nothing).returns<ConfigSources['file']>(),
  /** No operation reverses this. */
  'node.markLent': operation(Nothing).returns<void>(),
  /** Runs `worker.suspend_command`, if root has allowed the machine to sleep. */
  'node.suspend': operation(Nothing).returns<void>(),
  /** `OfferVirtualIp`. The address comes from root's configuration. */
  'node.offerVirtualIp': operation(Nothing).returns<boolean>(),
  /** Applies root's `controllers.write_cache_max` to the disk of the data directory. */
  'node.limitWriteCache': operation(
    Type.Object({ isSlow: Type.Optional(Type.Boolean()) }, { additionalProperties: false }),
  ).returns<void>(),
  /** See `StartRegistryProcess`. */
  'node.startRegistryProcess': operation(
    fields({ name: Text, login: Type.Optional(nullable(Text)), socket }),
  ).returns<void>(),
  /** Opens these ports in the firewall while the gateway listens on them, if the owner has allowed that. */
  'node.setPublishedPorts': operation(
    fields({ tcp: Type.Array(Port), udp: Type.Array(Port) }),
  ).returns<void>(),
  /** Kills attempts that hold ports of the node, and returns their names. */
  'node.reclaimPorts': operation(fields({ ports: Type.Array(Port) })).returns<readonly string[]>(),

  // Remote upgrades
  'upgrade.obstacle': operation(Nothing).returns<string | null>(),
  /** Installs the executable in the body, if it is signed with the pinned key and is not older. */
  'upgrade.install': operationWithBody(Nothing).returns<void>(),
  /** Replaces the privileged process with one that runs the installed executable. */
  'upgrade.restart': operation(Nothing).returns<void>(),

  // `UnprivilegedServers`
  /** `listeners` are tags from `offerSocket`. */
  'server.start': operation(
    fields({
      kind: Type.Enum(['gw', 'mem', 'gpu']),
      listeners: Type.Array(Count, { maxItems: 2 }),
    }),
  ).returns<number>(),
  'server.wake': operation(fields({ pid: Count })).returns<void>(),
  'server.hasRegionFiles': operation(Nothing).returns<boolean>(),
  'server.removeRegions': operation(Nothing).returns<void>(),

  // `Driver`
  'driver.start': operation(Nothing).returns<DriverCapabilities>(),
  'driver.stop': operation(Nothing).returns<void>(),
  'driver.launch': operation(launch).returns<void>(),
  'driver.testGpu': operation(
    fields({
      isolationLevel,
      devices: Type.Array(AbsolutePath),
      cudaDevice: Text,
      ...optional({ image, confinement: Type.Enum(['online', 'offline']) }),
    }),
  ).returns<string | null>(),
  'driver.adopt': operation(fields({ key, directory, ...optional({ bundle: Text }) })).returns<
    'running' | 'unknown'
  >(),
  'driver.stdin': operationWithBody(fields({ key })).returns<void>(),
  /** Also gives back an attempt that waits in its bundle. Without `signal`, that is the only effect. */
  'driver.signal': operation(
    fields({
      key,
      ...optional({
        signal: Type.Enum(['SIGTERM', 'SIGKILL', 'SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2']),
      }),
    }),
  ).returns<void>(),
  'driver.setPaused': operation(fields({ key, isPaused: Flag })).returns<void>(),
  'driver.renewLease': operation(fields({ key, remainingMs: Type.Number() })).returns<void>(),
  'driver.usage': operation(fields({ key })).returns<Usage>(),
  'driver.load': operation(fields({ key })).returns<DriverLoad>(),
  'driver.imageCheck': operation(fields({ key })).returns<ImageCheck | null>(),
  'driver.check': operation(fields({ key, command: Texts, timeoutMs: Amount })).returns<
    string | null
  >(),
  'driver.setProjectRoutes': operation(
    fields({ nodeId: Text, routes: ProjectRoutes }),
  ).returns<void>(),
  'driver.ownerOf': operation(fields({ pid: Count })).returns<AttemptKey | undefined>(),
  'driver.removeVolume': operation(fields({ name: Name })).returns<void>(),
  /** `VolumeJobs.run`. The privileged process finds the job's identities itself. */
  'driver.runVolumeJob': operationWithBody(fields({ job: VolumeJob })).returns<WithBody>(),
  'driver.testStorage': operation(Nothing).returns<StorageTest[]>(),
  'driver.containerLevel': operation(fields({ id: Name })).returns<IsolationLevel | null>(),
  'driver.pruneContainers': operation(
    fields({ kept: Type.Array(Name), ...optional({ services: Type.Array(Name) }) }),
  ).returns<boolean>(),
  /** With `services`, it first calls `setServices`. */
  'driver.replicaVolumes': operation(
    fields({ after: Type.Integer(), ...optional({ services: Type.Array(KnownService) }) }),
  ).returns<{
    revision: number;
    volumes: ReplicaVolume[];
  }>(),
  'driver.removeCache': operation(fields({ name: Name })).returns<void>(),
  /** `pull` identifies this call in the `image.*` callbacks. */
  'driver.pullImage': operation(
    fields({
      pull: Count,
      name: matching('^[^\\u0000-][^\\u0000]*$'),
      isolationLevel,
      ...optional({
        isOffline: Flag,
        keptIds: Texts,
        archiveSha256: matching('^[0-9a-f]{64}$'),
        content: fields({
          digest: Digest,
          sender: Text,
          ...optional({ scope: fields({ repository: Text, holder: Text }) }),
        }),
        build: BuildOptions,
      }),
    }),
  ).returns<string>(),
  'driver.findImage': operation(fields({ name: Text })).returns<HeldImage | null>(),
  'driver.packImage': operation(fields({ name: Text })).returns<WithBody>(),

  // `AttemptDirectories`
  'files.start': operation(Nothing).returns<void>(),
  'files.reclaimSpace': operation(Nothing).returns<{ hasRoom: boolean; isWritable: boolean }>(),
  'files.headroomBytes': operation(Nothing).returns<number | null>(),
  'files.create': operation(fields({ assignment })).returns<string>(),
  'files.unfinished': operation(Nothing).returns<readonly UnfinishedAttempt[]>(),
  'files.savePauses': operation(
    fields({
      directory,
      pauses: fields({
        totalMs: Amount,
        ranMs: nullable(Amount),
        extendedTimeoutMs: Type.Optional(Amount),
      }),
    }),
  ).returns<void>(),
  'files.saveEnding': operation(
    fields({
      directory,
      ending: fields({
        status: Type.Enum([
          'completed',
          'failed',
          'cancelled',
          'timeout',
          'lost',
          'returned',
          'preempted',
        ]),
        reason: Type.String({ maxLength: 4096 }),
        setupMs: Type.Optional(Amount),
      }),
    }),
  ).returns<void>(),
  'files.progressOf': operation(fields({ directory })).returns<string | null>(),
  'files.locate': operation(fields({ key })).returns<string | undefined>(),
  'files.beginSetup': operation(fields({ directory })).returns<void>(),
  'files.startProcess': operation(fields({ account: Text, socket })).returns<FileProcessFacts>(),
  'files.lendWork': operation(fields({ key })).returns<void>(),
  'files.startSnapshot': operation(
    fields({
      directory,
      socket,
      query: fields({ pattern: Type.String({ maxLength: 4096 }), isCheckpoint: Flag }),
    }),
  ).returns<void>(),
  'files.evictTrees': operation(
    fields({ pressure: Type.Enum([...evictionPressures]), keep: Texts }),
  ).returns<void>(),
  /** Only needed if `driver.exited` had no summary. */
  'files.summarize': operation(fields({ directory })).returns<ExitSummary>(),
  /**
   * Sends a read-only descriptor over the socket: of a log, or of a file that an item has written. The body
   * is `LogFile.changes`.
   */
  'files.open': operation(
    fields({
      file: Type.Union([
        fields({ directory, stream, isFollowed: Flag }),
        fields({ key, path: Text }),
      ]),
      socket,
    }),
  ).returns<(Partial<WithBody> & { readonly startBytes: number }) | undefined>(),
  'files.clearWork': operation(fields({ directory })).returns<void>(),
  'files.retire': operation(
    fields({
      keys: Type.Array(key),
      keep: fields({
        output: Flag,
        work: Flag,
        undeclaredBytes: Type.Optional(Amount),
        isOnlyCopy: Type.Optional(Flag),
      }),
    }),
  ).returns<void>(),
  'files.findRetained': operation(fields({ key })).returns<RetainedAttempt>(),
  'files.onlyCopies': operation(Nothing).returns<readonly AttemptKey[]>(),
  'files.releaseOnlyCopy': operation(fields({ key })).returns<void>(),
  'files.delete': operation(fields({ key })).returns<void>(),

  // `DiskUsage`
  'files.measure': operation(Nothing).returns<readonly DiskEntry[]>(),
  'files.fileSystems': operation(fields({ paths: Texts })).returns<readonly FileSystemUsage[]>(),
  'files.pruneImages': operation(fields({ ids: Texts, names: Texts })).returns<void>(),

  // `Terminals`. The body of the input is the keyboard, and the body of the output is the screen.
  'terminal.isMainCommand': operation(fields(terminalRequest)).returns<boolean>(),
  'terminal.open': operationWithBody(fields({ ...terminalRequest, size })).returns<
    WithBody & { readonly id: number; readonly name: string }
  >(),
  'terminal.connect': operationWithBody(
    fields({ key, port: Type.Integer({ minimum: 1, maximum: 65_535 }) }),
  ).returns<WithBody>(),
  'terminal.resize': operation(fields({ id: Count, size })).returns<void>(),
  'terminal.wait': operation(fields({ id: Count })).returns<PtyExit>(),
  'terminal.close': operation(fields({ id: Count })).returns<void>(),

  // `SharedDirectories`
  /** With `share`, rejects unless the path can be shared in that way. */
  'shares.inspect': operation(
    fields({
      path: AbsolutePath,
      ...optional({
        share: fields({ isWritable: Flag, ...optional({ owner: matching(unixOwnerPattern) }) }),
      }),
    }),
  ).returns<PathFacts>(),
  /** Reads the shares itself. `source` must be a host path. */
  'shares.find': operation(
    fields({
      source: AbsolutePath,
      writable: Flag,
      create: Flag,
      isForEngine: Flag,
      ...optional({ project: Name, user: ShareUser }),
    }),
  ).returns<SharedPath>(),
  /** Both methods of `ShareExports`, for the directories that root has shared with `--serve`. */
  'shares.serve': operation(
    fields({
      settled: Texts,
      abandoned: Texts,
      ...optional({
        add: fields({
          nodeId: Text,
          attempt: Text,
          account: Text,
          directory: AbsolutePath,
          source: AbsolutePath,
          writable: Flag,
          create: Flag,
          ...optional({ user: ShareUser }),
        }),
      }),
    }),
  ).returns<ExportSummary & { added?: ExportedPath }>(),

  // `HostAccounts`
  'accounts.isLockedOrExpired': operation(fields({ account })).returns<boolean>(),
  'accounts.verify': operation(
    fields({ account, password: Type.String(), remoteHost: Text }),
  ).returns<HostAuthResult>(),
};

export type PrivilegedOperations = typeof privilegedOperations;

/** See `DriverEvents.started`. */
export interface AttemptStart {
  readonly startedAt: number;
  readonly ageMs: number;
}

/** The daemon trusts the privileged process, so these inputs have types but no validation. */
const trusted = <Input>() => Type.Unsafe<Input>(Type.Unknown());

export const daemonOperations = {
  log: operation(
    trusted<{ level: LogLevel; message: string; fields: LogFields }>(),
  ).returns<void>(),

  // `DriverEvents`
  'driver.started': operation(trusted<{ key: AttemptKey } & AttemptStart>()).returns<void>(),
  /** Has everything that the result needs, and the start if that has not been reported yet. */
  'driver.exited': operation(
    trusted<{
      key: AttemptKey;
      exit: DriverExit;
      start?: AttemptStart | undefined;
      summary?: ExitSummary | undefined;
    }>(),
  ).returns<void>(),
  'driver.changed': operation(trusted<DriverCapabilities>()).returns<void>(),

  // `ImageSource`
  'image.progress': operation(
    trusted<{ pull: number; progress: string; isWarning?: boolean | undefined }>(),
  ).returns<void>(),
  'image.archive': operation(trusted<{ pull: number }>()).returns<WithBody>(),
};

export type DaemonOperations = typeof daemonOperations;
