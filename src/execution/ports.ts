/** The interfaces through which a worker runs attempts, and manages their images, volumes and terminals. */

import type { Duplex, Readable, Writable } from 'node:stream';
import type { DiskFailure } from '../domain/nodes/disk-failure.ts';
import type { ShareIdentity, ShareUser } from '../domain/nodes/share-identity.ts';
import type { Writers } from '../domain/nodes/shares.ts';
import type { BuildOptions } from '../domain/runtimes/build-options.ts';
import type { ContainerOptions } from '../domain/runtimes/container-options.ts';
import type { GatewayHosts } from '../domain/runtimes/gateway-hosts.ts';
import type { ImageCheck } from '../domain/runtimes/image-check.ts';
import type { IsolationLevel } from '../domain/runtimes/isolation.ts';
import type { Limitation } from '../domain/runtimes/limitation.ts';
import type { MicrovmMode } from '../domain/runtimes/microvm.ts';
import type { NetworkFeature, NetworkMode } from '../domain/runtimes/network-mode.ts';
import type { OciFeature } from '../domain/runtimes/oci-features.ts';
import type { ProjectNetwork } from '../domain/runtimes/project-network.ts';
import type { StorageTest } from '../domain/runtimes/self-test.ts';
import type { ExecSettings } from '../domain/tasks/exec-settings.ts';
import type { Peers } from '../domain/tasks/multi-node.ts';
import type { Usage } from '../domain/tasks/outcome.ts';
import type { OutputLoss } from '../domain/tasks/output-loss.ts';
import type { InputVersion, KnownService, ReplicaVolume } from '../domain/tasks/replica-files.ts';
import type { SeedAttributes } from '../domain/tasks/spec.ts';
import type { HeldImage, SentImage } from '../platform/link/ports.ts';
import type { GpuBind } from './gpu/model.ts';
import type { SmallInput } from './model/small-files.ts';
import type { EndedAttempts } from './mounts/nfs/model.ts';
import type { NodeRoutes } from './network/projects/model/topology.ts';
import type { EntryMode, Pty, TerminalCommand, TerminalSize } from './pty/ports.ts';
import type { VolumeJob } from './volumes/model/jobs.ts';

/** An attempt's identity on its node. */
export interface AttemptKey {
  readonly taskId: string;
  /** The attempt number, starting at 1. It also serves as the fencing token. */
  readonly attempt: number;
}

/** The features that the driver's self-test found to work on this machine. */
export interface DriverCapabilities {
  readonly driver: string;
  /** Isolation levels, from weakest to strongest. */
  readonly isolationLevels: readonly IsolationLevel[];
  /** Whether each concurrent attempt runs under its own unprivileged uid. */
  readonly ownUid: boolean;
  /** Whether `Launch.confinement` works. It is tested only on a machine without a sandbox. */
  readonly canConfine?: boolean;
  /** The host's directories and links that a sandbox sees. */
  readonly systemView?:
    | {
        readonly directories: readonly string[];
        readonly links: readonly { readonly path: string }[];
      }
    | undefined;
  /** The mechanism that enforces memory, CPU and process limits. */
  readonly limits: 'cgroup-v2' | 'cgroup-v1' | 'rlimit' | 'none';
  /**
   * The features available to a sandbox with its own network namespace. Absent: only a loopback
   * device.
   */
  readonly networkFeatures?: readonly NetworkFeature[];
  /** Whether attempts are paused and killed through cgroup v2. Absent: with signals. */
  readonly hasFreezer?: boolean;
  /** Whether a project can use Docker's networks. */
  readonly hasEngineNetworks?: boolean;
  /** See `lacks_engine_egress` and `lacks_uptime` in `NodePolicy`. */
  readonly lacksEngineEgress?: boolean;
  readonly lacksUptime?: boolean;
  /** Whether attempts can mount the shares of other nodes. */
  readonly hasRemoteMounts?: boolean;
  /** Absent: at the sandbox level, images run in bubblewrap, without container settings. */
  readonly ociFeatures?: readonly OciFeature[];
  /** Absent: the node runs no microVMs. */
  readonly microvm?: MicrovmMode;
  /** Why an installed runtime fails its test. The driver repeats that test with backoff. */
  readonly fault?: string;
  readonly limitations: readonly Limitation[];
}

/**
 * Receives the progress of an image pull, as text for people.
 * @param isWarning The text stays relevant after the pull, such as a list of omitted files.
 */
export type OnPullProgress = (progress: string, isWarning?: boolean) => void;

/** An image that is identified by its digest. */
export interface ImageContent {
  /** The digest of its config, manifest or index. */
  readonly digest: string;
  /**
   * Selects a separate copy, which knowing the digest does not unlock. `holder` is an account, or `public`
   * for an anonymous download.
   */
  readonly scope?: { readonly repository: string; readonly holder: string };
}

/** An image for a driver. With neither `archive` nor `content`, a container engine pulls the name. */
export interface ImageSource {
  readonly name: string;
  /** The isolation level at which the image will run. */
  readonly isolationLevel: IsolationLevel;
  /** Set if the image is an archive file. */
  readonly archive?: {
    readonly sha256: string;
    /** Opens the archive. Called only if the driver lacks the image. */
    fetch(): Promise<Readable>;
  };
  readonly content?: ImageContent & {
    /** Names the registry or node in errors. */
    readonly sender: string;
    /** Opens an archive in `docker save` format, which the driver verifies against the digest. */
    fetch(): Promise<Readable>;
  };
  /** Reject with NOT_FOUND unless the driver already has the image. */
  readonly isOffline?: boolean;
  /** The images that must not be deleted to make room for this one. See `KeptImages.ids`. */
  readonly keptIds?: readonly string[];
  /** Set if `archive` is a build context, which only a container engine can build. */
  readonly build?: BuildOptions;
  /** Aborted when the attempt is to be stopped. A download has no other time limit. */
  readonly abort?: AbortSignal;
}

/** The image that a task specifies, and the ways to obtain it. */
export interface ImageRequest extends Omit<ImageSource, 'content' | 'isOffline'> {
  /**
   * Set if the task may use neither the machine's registry credentials nor an image that is present for
   * another reason, even if the task names its digest.
   */
  readonly isPublicOnly?: boolean;
  /** The account's own `USER:PASSWORD`. What it downloads is available only to that account. */
  readonly login?: string | undefined;
  /**
   * Requests the image from another node after the registry has failed. A string result explains
   * why no node can supply it.
   */
  fetchFromPeerNode?(): Promise<SentImage | string>;
  /** The account that owns the task. An image from another node is trusted only for this account. */
  readonly account?: string;
  /** Set for the containers of an admin's project, which pull a tag only if the machine lacks it. */
  readonly prefersLocal?: boolean;
  /** With `prefersLocal`, the service whose replica this is. The node records its image. */
  readonly service?: string | undefined;
  /**
   * Set if the replica belongs to a version that may never run, so that the node does not record the image as
   * the service's. The tag is resolved as it would be after `renewTag` with `renewal`.
   */
  readonly prefetch?: { readonly renewal: TagRenewal | undefined };
}

export interface TaggedImage {
  readonly digest: string;
  /**
   * - `engine`: the engine has the image under the tag.
   * - `retagged`: the same, but the tag has moved since the service got its image, as after `docker pull`.
   * - `service`: the service last ran the image, and the engine's tag is older or missing.
   */
  readonly source: 'engine' | 'retagged' | 'service';
  /** With `retagged`, the digest of the image that the service still runs. */
  readonly previous?: string;
}

/** Where a tag is resolved again, or the digest that it meant at the time of a backup. */
export type TagRenewal = 'machine' | 'registry' | { readonly digest: string };

/** Resolves image names, downloads images for the driver, and serves them to other nodes. */
export interface NodeImages {
  /** See `RuntimeImages.pullImage`. */
  pull(request: ImageRequest, onProgress: OnPullProgress): Promise<string>;
  /** Returns the image that a tag means for a service on this machine, without using a registry. */
  resolveTag(service: string, name: string): Promise<TaggedImage | null>;
  /** Makes the service's next replica resolve the tag again, if it has no digest. */
  renewTag(service: string, name: string, source: TagRenewal): Promise<void>;
  /** Replaces the list of images that later pulls must not delete, however long they have been unused. */
  keep(needed: readonly NeededImage[]): void;
  /** Looks up an image that another node can verify against its digest. Null if there is none. */
  find(name: string): Promise<HeldImage | null>;
  /** Streams that image in `docker save` format. Rejects with NOT_FOUND. */
  pack(name: string): Promise<Readable>;
  /** The name under which an image with this id was downloaded, if that is known. */
  nameOf(id: string): Promise<string | undefined>;
  /**
   * Deletes the downloads of all other images. Later pulls wait until it has finished.
   * @param remove Deletes the drivers' copies.
   */
  prune(needed: readonly NeededImage[], remove: (kept: KeptImages) => Promise<void>): Promise<void>;
}

/** An image that stored work refers to. */
export interface NeededImage {
  readonly name: string;
  readonly account: string;
  /** The SHA-256 of its archive or build context. */
  readonly archive?: string;
  readonly build?: BuildOptions;
}

export interface KeptImages {
  /** As `downloadOf` and `buildId` return them. */
  readonly ids: readonly string[];
  /** For the images that an engine has pulled itself. */
  readonly names: readonly string[];
}

/**
 * Starts the process that communicates with the registry of an image's repository. It serves
 * `registryOperations` on the socket until that closes. `login` is a Base64 `USER:PASSWORD`.
 * Null means none, and absent means the machine's.
 */
export type StartRegistryProcess = (
  repository: { readonly name: string; readonly login?: string | null },
  socket: number,
  abort: AbortSignal | undefined,
) => Promise<void>;

/** How one entry of `Launch.volumes` or `Launch.mounts` is mounted. */
export interface MountOptions {
  /** For a volume, which is writable by default. */
  readonly readOnly?: boolean;
  /** The directory or file in the volume to mount. A missing directory is created. */
  readonly subpath?: string;
  /** Do not copy the image's files into an empty volume. */
  readonly noCopy?: boolean;
  /** The subdirectory of `uploadsDirectory` with which an empty volume is filled. */
  readonly seed?: string;
  readonly seedAttributes?: SeedAttributes;
  /** For a host path, which is read-only by default. Requires `identity`. */
  readonly writable?: boolean;
  /** Create a missing host directory. Requires `identity`. */
  readonly create?: boolean;
  /** The outermost directory around the host path that is shared for writing, if there is one. */
  readonly share?: string;
  readonly user?: ShareUser;
  /** Only `SharedDirectories.find` decides it, from `user`. Absent: the permissions of "others". */
  readonly identity?: ShareIdentity;
  /** The owner's choice for the host path, which applies only if it needs bindfs. */
  readonly writers?: Writers;
  /** The project for which an admin has approved the host path. */
  readonly project?: string;
  /** With `project`: see `HostPathTerms.unlocked`. */
  readonly unlocked?: readonly string[];
  /** Set if the files are mounted through NFS. The host path is then ignored. */
  readonly remote?: RemoteSource;
}

/** A path in an export of a served share. */
export interface ExportedPath {
  /** The export's id. */
  readonly id: string;
  /** Relative to the share, and without symbolic links. */
  readonly subpath: string;
  readonly isFile: boolean;
  /** Whether the served directory is setgid, or is the home of its only user. Never for a grantee. */
  readonly allowsSetgid: boolean;
}

export interface RemoteSource extends ExportedPath {
  /** The serving node and the address of its gateway, or `localNode`. */
  readonly nodeId: string;
  readonly gateway: string;
  /** Names the share and its node in errors. */
  readonly title: string;
  /** Whether the attempt survives the loss of this read-only mount. */
  readonly isOptional?: boolean;
  /** Set on the serving node, where a consistent copy of this path pauses the attempt. */
  readonly hostPath?: string;
}

export interface ExportRequest {
  /** The node that mounts the share, or `localNode`. */
  readonly nodeId: string;
  /** `TASK/ATTEMPT`. */
  readonly attempt: string;
  readonly account: string;
  /** The served directory, and the host path in it. */
  readonly directory: string;
  readonly source: string;
  readonly writable: boolean;
  readonly create: boolean;
  readonly user?: ShareUser;
}

export interface ExportSummary {
  readonly ids: readonly string[];
  /** The attempts that use an export, as `TASK/ATTEMPT`. */
  readonly attempts: readonly string[];
  /** Whether this node has NFS mounts, which need its gateway. */
  readonly hasMounts: boolean;
}

/** Serves this node's shares. Only a node that runs as root has one. */
export interface ShareExports {
  /** Adds an attempt to the export for its node, share, mode and identity, which is created if necessary. */
  add(request: ExportRequest): Promise<ExportedPath>;
  /** Applies `reviewExport`. When it resolves, the clients of revoked exports can no longer write. */
  review(ended: EndedAttempts): Promise<ExportSummary>;
}

/** A network namespace that was prepared for an attempt. Its DNS resolver is `projectResolver`. */
export interface JoinedNetwork {
  /** A process in the namespace. */
  readonly pid: number;
  /** The address of its interface. */
  readonly address: string;
  /** The Docker container that owns the namespace, if there is one. */
  readonly container?: string;
  /** The path of the container's user namespace, if that owns the network namespace. */
  readonly userNamespace?: string;
}

/** Makes a sandbox resemble a login session. The account is only a name, and grants no access. */
export interface Login {
  readonly name: string;
  readonly home: string;
  /** Whether the work belongs to an admin of a managed node. See `namespacesOf`. */
  readonly isTrusted: boolean;
}

/** What an attempt needs to call the cluster's services by their URLs. */
export interface ClusterAccess {
  /** The content of `clusterCaPath`. */
  readonly caPem: string;
  readonly serviceHosts?: GatewayHosts;
}

/** The directory that receives what a replica writes to the working directory of its image. */
export interface ImageWorkdir {
  /** The directory of the container's layer. Default: that of the attempt. */
  readonly base?: string | undefined;
  /** Relative to `base`. It must exist. */
  readonly path: string;
  /** The paths in it that are not kept. */
  readonly ignored: readonly string[];
  /** Returns the new owner of a restored entry. Without root, it is absent. */
  readonly ownerOf?: ((earlier: Owner) => Owner) | undefined;
}

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

export interface Launch {
  readonly key: AttemptKey;
  /**
   * The attempt directory, which is private to the daemon's user. It exists unless the attempt is
   * in the `ItemLedger`. Its `work/`
   * subdirectory holds the inputs and is the working directory. The driver creates stdin (a FIFO),
   * stdout, stderr and its own state files. An attempt with its own uid cannot replace any of them.
   */
  readonly directory: string;
  /**
   * The owning account; absent if unknown. Accounts share no uid and no runner.
   */
  readonly account?: string;
  /**
   * Attempts of one account share uids only while this value is the same. A descriptor of a share works for
   * the uid that mounted it, so a later attempt with that uid could use it after access was revoked.
   */
  readonly shareRights?: string;
  /** New limits for all attempts together, from the lending rules. Absent: they stay as they are. */
  readonly totalLimits?: { readonly cpus?: number; readonly memoryBytes?: number };
  /**
   * Cached trees of the account, topmost first, to mount below the files in `work/`. Requires a runtime
   * with `mountsTrees`, and `FileProcessFacts.canMountTrees`.
   */
  readonly trees?: readonly string[];
  /** One of `trees`, or the tree that is among `inputs`, for which `DriverExit.openedPaths` is wanted. */
  readonly watchedTree?: string;
  /**
   * A cached tree of the account to mount read-only at `packagesMountPoint`, in a sandbox without an image.
   * With `confinement` and without root, the tree is used at its real path, where an installation also works.
   */
  readonly packageTree?: string;
  /** Mounts the working directory at `packagesMountPoint` too. */
  readonly installsPackages?: boolean;
  /**
   * Set for the items of a job array that may run one after another in one sandbox, and equal for those of
   * one array. The driver may report such an attempt's start up to 50 ms late.
   */
  readonly series?: string;
  /**
   * Launches with the same value run one at a time; see bundle-step.ts. One that is signalled while it waits,
   * or waits too long, rejects with the reason `given_back`. An exit may be reported without a start.
   */
  readonly bundle?: string;
  /** Default: `taskLimits.bundleWaitMsMax`. */
  readonly bundleWaitMs?: number;
  /** Files to create in the working directory. Requires the level `sandbox`, and no image. */
  readonly inputs?: readonly SmallInput[];
  /** Called when `inputs` have been written. Only `workDirectoriesStep` sets it. */
  readonly onInputsPlaced?: () => void;
  /** May be empty if there is an image, in which case the image's default command runs. */
  readonly command: readonly string[];
  /** Overrides the image's entrypoint. */
  readonly entrypoint?: readonly string[];
  /** The image id returned by `RuntimeImages.pullImage`. Absent: the attempt uses the host file system. */
  readonly image?: string;
  /** Requires an image, and a container engine or `DriverCapabilities.ociFeatures`. */
  readonly container?: ContainerOptions;
  /** Run the container as root on the host, even if no setting in `container` requires that. */
  readonly privileged?: boolean;
  /** Set for a service of a Compose project that has privileges or paths of the host. */
  readonly hasHostAccess?: boolean;
  /** Requires the level `sandbox`, and no image. */
  readonly login?: Login;
  /** Of /etc, a sandbox sees only the settings of common programs and the unchanged files of packages. */
  readonly hidesLocalEtc?: boolean;
  /** Sets `MUSTER_EXECUTABLE` to a shell command that runs Muster. Requires no image. */
  readonly hasProgram?: boolean;
  /** Set for a rank of a multi-node job. It overrides the node's /etc/hosts, except without a sandbox. */
  readonly peers?: Peers;
  /** Set if the attempt has a sandbox and network access. */
  readonly cluster?: ClusterAccess;
  readonly env: Readonly<Record<string, string>>;
  /**
   * Secret values, keyed by environment variable name or by a file path under /run/secrets (which
   * requires a sandbox). They must not be exposed anywhere else.
   */
  readonly secrets?: Readonly<Record<string, string>>;
  /** Persistent volumes, as mount path → volume name. Requires a sandbox. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** The names in `volumes` that must already exist. See `VolumeDirectories.assertExist`. */
  readonly existingVolumes?: readonly string[];
  /** Refuse to start unless every `VOLUME` of the image has a mount. See `checkDeclaredVolumes`. */
  readonly keepsImageVolumes?: boolean;
  /**
   * Under runc or an engine, continue with the files that the last container with this id and image wrote
   * outside its mounts. Unless it has `replica`, such a container has no mount at /work.
   */
  readonly containerId?: string;
  /**
   * Continue with the files in `volume`, or else with those that the last replica of this service and version
   * wrote to its working directory. The `ignored` paths are not kept.
   */
  readonly replica?: {
    readonly service: string;
    readonly version: string;
    readonly ignored: readonly string[];
    readonly inputs: readonly InputVersion[];
    readonly volume?: string;
  };
  /**
   * Set for a replica. A runtime calls it before the start if the command starts in a directory of its image.
   * Resolves with whether it has moved the files of an earlier replica there.
   */
  restoreWorkdir?(this: void, workdir: ImageWorkdir): Promise<boolean>;
  /** The command may expect its checkpoint below the directory in which it starts. */
  readonly hasRelativeCheckpoint?: boolean;
  /** Host directories and files, as mount path → host path without links. Requires a sandbox. */
  readonly mounts?: Readonly<Record<string, string>>;
  /** Options for `volumes` and `mounts`, by mount path. */
  readonly mountOptions?: Readonly<Record<string, MountOptions>>;
  /** The mount paths of read-only files. Entry N is the input `file-N` in `uploadsDirectory`. */
  readonly files?: readonly string[];
  /**
   * Cache directories that may be reused between attempts, as mount path → cache id (owner and
   * name).
   */
  readonly caches?: Readonly<Record<string, string>>;
  /**
   * Working directory inside the sandbox. Absent: the work directory, or the image's working
   * directory.
   */
  readonly workdir?: string;
  /**
   * Whether stdin is a stream, which the daemon writes through `Driver.stdin`. Otherwise it is
   * /dev/null.
   */
  readonly stdin: boolean;
  /**
   * Whether the command runs on a terminal. If so, the driver launches only a placeholder process,
   * and `Driver.enter` with an empty command returns the command line that starts the real command.
   * The placeholder reads two lines from stdin: one when the command has started, and one with its
   * exit status.
   */
  readonly terminal?: boolean;
  /** One of the levels in `DriverCapabilities.isolationLevels`. */
  readonly isolationLevel: IsolationLevel;
  /**
   * Restricts a command at the level `limits` with Landlock. An `offline` command can connect only to
   * its own processes. Requires `DriverCapabilities.canConfine`.
   */
  readonly confinement?: 'online' | 'offline';
  /**
   * The network mode. If it is unavailable, the driver never falls back to `host`. Ignored without
   * a sandbox.
   */
  readonly network: NetworkMode;
  /**
   * Port mappings for an attempt with its own network: the port on the node, and the port the
   * program listens on.
   */
  readonly ports?: readonly {
    readonly host: number;
    readonly container: number;
  }[];
  /** The ports on which the program in a microVM listens. QEMU forwards them to the guest. */
  readonly listeners?: readonly { readonly port: number; readonly protocol: 'tcp' | 'udp' }[];
  /** Services reachable from the attempt's network, as service name → port. */
  readonly links?: Readonly<Record<string, number>>;
  /** The project networks that the attempt joins. Requires a sandbox. */
  readonly project?: ProjectNetwork;
  /** The namespace to run in, which replaces `network`. Only `projectNetworksStep` sets it. */
  readonly joinedNetwork?: JoinedNetwork;
  /** Set instead of `joinedNetwork` if the driver creates the namespace. Returns the completed launch. */
  readonly joinNetwork?: (created: { pid: number; userNamespace: string }) => Promise<Launch>;
  /** The files of the GPUs' driver, to mount read-only. Only `gpuStep` sets it. */
  readonly gpuBinds?: readonly GpuBind[];
  /** Device files, such as those of GPUs, to expose in the sandbox. */
  readonly devices?: readonly string[];
  /** Hard limits; absent means none beyond the node's own. */
  readonly memoryBytes?: number;
  readonly cpus?: number;
  readonly pids?: number;
  readonly fileSizeBytes?: number;
  /** Size limit that applies separately to stdout and stderr. */
  readonly outputBytes: number;
  /**
   * Whether the attempt is a replica of a service. At the output limit, it loses its oldest lines instead of
   * being killed. Signals and bindfs's locking also differ from those of a batch task.
   */
  readonly isService?: boolean;
  /**
   * Disk usage limit for the attempt directory, checked periodically. Absent: half of the space
   * that is free at launch.
   */
  readonly diskBytes?: number;
  /**
   * True under `on_disconnect: exclusive`. The runner kills the attempt when its lease expires
   * (see `Driver.renewLease`), even if the daemon is dead.
   */
  readonly leased: boolean;
  /** Time remaining on the lease at launch. Absent: the driver's default. */
  readonly leaseMs?: number;
}

export interface GpuTestRequest extends Pick<Launch, 'isolationLevel' | 'image' | 'confinement'> {
  readonly devices: readonly string[];
  /** The value of CUDA_VISIBLE_DEVICES. */
  readonly cudaDevice: string;
}

/** Current resource usage, summed over an attempt's processes. An absent field was not measured. */
export interface DriverLoad {
  /** CPU time since the attempt started. */
  readonly cpuMs?: number;
  /** When `cpuMs` was measured (monotonic ms). Absent if it was measured for this call. */
  readonly cpuSampledAtMs?: number;
  readonly memoryBytes?: number;
  /** Set for a service from a failed write to its log until the log is writable again. */
  readonly outputLoss?: OutputLoss;
  /** The mount points of a service whose host directory is no longer the one at its path. */
  readonly replacedMounts?: readonly string[];
  /** A mount point of a service whose file system has failed. */
  readonly failedMount?: { readonly target: string; readonly failure: DiskFailure };
}

export interface DriverExit {
  /** Exit status 0–255, or null if the process was killed by a signal or never started. */
  readonly exitCode: number | null;
  readonly signal?: string;
  /** Set if the attempt exceeded a limit or could not start: `OOM killed: …`, `output limit …`. */
  readonly reason?: string;
  /** The command was never executed, because it does not exist or is not executable. */
  readonly neverRan?: boolean;
  /** A mount of a served share was abandoned, so some writes may still be in transit. */
  readonly hasLostShare?: boolean;
  /** The runner was killed or the machine restarted, so the real exit status is unknown. */
  readonly interrupted: boolean;
  /** Unix time in milliseconds. */
  readonly startedAt: number;
  readonly endedAt: number;
  readonly usage: Usage;
  readonly isolationLevel: IsolationLevel;
  /** Other attempts of the same `Launch.series` may have used the sandbox. */
  readonly isSandboxShared?: boolean;
  /** The files that were opened, and the directories with a final slash. Absent in case of doubt. */
  readonly openedPaths?: readonly string[];
  /** See `Launch.confinement`. */
  readonly isConfined?: boolean;
  /** Set if `usage.oom_kills` is exact even for an attempt without a memory limit. */
  readonly countsOomKills?: boolean;
  /** The process exited before any `signal`, although the report may have been held until after one. */
  readonly wasUnsignalled?: boolean;
  /** It was still waiting in its bundle when the driver's process crashed. */
  readonly isGivenBack?: boolean;
  /** The writable mounts of a task that has succeeded. `flushStep` consumes this field. */
  readonly writes?: {
    readonly paths: readonly string[];
    /** The boot in which the task ran. */
    readonly bootId: string;
    /** See `Launch.directory`. */
    readonly directory: string;
  };
}

export interface DriverEvents {
  /**
   * The process is running.
   * @param startedAt Wall-clock time in ms, for display.
   * @param ageMs How long it has been running, independent of clock changes. Positive for an
   *   adopted attempt.
   */
  started(key: AttemptKey, startedAt: number, ageMs: number): void;
  /**
   * The whole process tree has exited and the output files are complete. Called once per attempt.
   */
  exited(key: AttemptKey, exit: DriverExit): void;
  /** An isolation level became available or unavailable after `start`. */
  changed?(capabilities: DriverCapabilities): void;
}

/** Executes attempts. Lifecycle: start → launch/adopt … → stop. */
export interface Driver {
  readonly name: string;
  /** Runs the self-test and resolves when the driver is ready. */
  start(events: DriverEvents): Promise<DriverCapabilities>;
  /** Releases all resources. Running attempts continue and can be adopted later. Idempotent. */
  stop(): Promise<void>;
  /**
   * Adopts an attempt that an earlier daemon launched. Resolves with `running` if events will
   * follow as for a normal launch (including `exited` if it has already ended), or `unknown` if it
   * was never started.
   * @param bundle See `Launch.bundle`.
   */
  adopt(key: AttemptKey, directory: string, bundle?: string): Promise<'running' | 'unknown'>;
  /**
   * Resolves once the launch has begun. Later failures are reported through `exited`, with a
   * reason. If it rejects, the command never runs.
   */
  launch(launch: Launch): Promise<void>;
  /** Returns the stream for the attempt's stdin. Ending the stream closes the process's stdin. */
  stdin(key: AttemptKey): Promise<Writable>;
  /** Sends a signal to every process of the attempt. A no-op if it has ended. */
  signal(
    key: AttemptKey,
    signal: 'SIGTERM' | 'SIGKILL' | 'SIGINT' | 'SIGHUP' | 'SIGUSR1' | 'SIGUSR2',
  ): Promise<void>;
  /** Like `signal` for an attempt that waits in its bundle, and otherwise a no-op. Needs `bundleStep`. */
  giveBack?(key: AttemptKey): Promise<void>;
  /** Pauses or resumes all processes of the attempt, or rejects. A no-op if it has ended. */
  setPaused(key: AttemptKey, isPaused: boolean): Promise<void>;
  /** Sets the lease of a leased attempt to expire `remainingMs` from now. */
  renewLease(key: AttemptKey, remainingMs: number): Promise<void>;
  usage(key: AttemptKey): Promise<Usage>;
  /** Resolves with an empty object if the attempt has ended. */
  load(key: AttemptKey): Promise<DriverLoad>;
  /**
   * Returns a command line that runs `command` inside the attempt, like `docker exec`: with the
   * same user, limits, sandbox and environment. It does not outlive the attempt. Rejects with
   * NOT_FOUND if the attempt is not running, or UNSATISFIABLE if this machine does not support it.
   * @param command If empty, a shell, or the attempt's own command (see `Launch.terminal`).
   * @param mode Default: `terminal`.
   */
  enter(
    key: AttemptKey,
    command: readonly string[],
    mode?: EntryMode,
    settings?: ExecSettings,
  ): Promise<TerminalCommand>;
  /** Like `enter`, for the serial console of a microVM. Absent if the driver runs no microVMs. */
  enterConsole?(key: AttemptKey): Promise<TerminalCommand>;
  /** The pid of a process in the attempt's namespaces, or undefined if its command is not running. */
  commandPid?(key: AttemptKey): Promise<number | undefined>;
  /**
   * Runs a command inside the attempt, as for `enter` but without a terminal. Resolves with null if
   * it exits with status 0, otherwise with a human-readable reason. Never rejects.
   */
  check(key: AttemptKey, command: readonly string[], timeoutMs: number): Promise<string | null>;
  /**
   * The `HEALTHCHECK` of the attempt's image, or null if there is none. Rejects with NOT_FOUND if the
   * attempt is not running.
   */
  imageCheck(key: AttemptKey): Promise<ImageCheck | null>;
  /** Returns the attempt that a host process belongs to, if any. */
  ownerOf(pid: number): Promise<AttemptKey | undefined>;
  /** At least the topmost processes of the attempt with this name. Only volume jobs need it. */
  pidsOf?(name: string): Promise<readonly number[]>;
}

/** The images of a node's runtimes. */
export interface RuntimeImages {
  /**
   * Prepares an image for launch, which may take minutes. Resolves with the id for `Launch.image`,
   * and rejects if the image is unusable.
   *
   */
  pullImage(image: ImageSource, onProgress: OnPullProgress): Promise<string>;
  /** Looks up an image in the container engine, and returns the digest of its config. */
  findImage?(name: string): Promise<HeldImage | null>;
  /** Streams that image in `docker save` format. Rejects with NOT_FOUND. */
  packImage?(name: string): Promise<Readable>;
}

/** Manages the files that outlive attempts. */
export interface Housekeeping {
  /** Tries a task, backups, replication and served shares. Unlike the self-test, it runs only on request. */
  testStorage(): Promise<StorageTest[]>;
  /** Deletes a volume. Rejects with UNAVAILABLE while an attempt uses it. */
  removeVolume(name: string): Promise<void>;
  /** The level of the runtime that has the files of this `Launch.containerId`, or null if none has. */
  containerLevel(id: string): Promise<IsolationLevel | null>;
  /**
   * Deletes the files of every other `Launch.containerId` and, if `services` is given, those that the
   * replicas of other services have left outside a volume. Resolves with false if some are still in use.
   */
  pruneContainers(kept: readonly string[], services?: readonly string[]): Promise<boolean>;
  /** Replaces the list of the services for whose replicas the node creates volumes. */
  setServices(services: readonly KnownService[]): Promise<void>;
  /** Lists those volumes. If `after` is the current `revision`, it first waits a while for a change. */
  replicaVolumes(after: number): Promise<{ revision: number; volumes: ReplicaVolume[] }>;
  /** Like `removeVolume`, for a cache id from `Launch.caches`. */
  removeCache(cache: string): Promise<void>;
}

/** Initialises a GPU's driver in an attempt. Resolves with null, or with the reason for the failure. */
export type TestGpu = (request: GpuTestRequest) => Promise<string | null>;

/** Updates the routers of this node's projects. */
export type SetProjectRoutes = (routes: NodeRoutes) => Promise<void>;

/**
 * The part of a driver that the daemon uses. `enter` returns a command that needs the driver's
 * privileges, so the daemon uses `Terminals` instead.
 */
export type WorkerDriver = Omit<Driver, 'enter' | 'enterConsole' | 'commandPid'>;

export interface TerminalRequest {
  /** The attempt to enter. Absent: the command runs on the node itself. */
  readonly attempt?: AttemptKey;
  /** If empty, a shell, or the attempt's own command (see `Launch.terminal`). */
  readonly command: readonly string[];
  readonly settings?: ExecSettings;
  /** Connect to the serial console of the attempt's microVM instead of running a command. */
  readonly isConsole?: boolean;
  /** See `TerminalCommand.hasPipes`. */
  readonly hasPipes?: boolean;
}

/**
 * Runs commands on pseudo-terminals. The methods reject like `Driver.enter`, or with PERMISSION_DENIED
 * if the machine's owner forbids a shell on the node.
 */
export interface Terminals {
  /** Whether the request would start the attempt's main command. See `Launch.terminal`. */
  isMainCommand(request: TerminalRequest): Promise<boolean>;
  /** Resolves when the command is running. Rejects with UNAVAILABLE if no terminal can be opened. */
  open(request: TerminalRequest, size: TerminalSize): Promise<Pty>;
  /**
   * Connects to a loopback port of an attempt that has its own network namespace. Rejects with UNAVAILABLE
   * if nothing is listening.
   */
  connect(attempt: AttemptKey, port: number): Promise<Duplex>;
}

/** Runs jobs on the files of this node's volumes. */
export interface VolumeJobs {
  /**
   * Starts a job and returns its output in the format of volumes/model/jobs.ts, which includes any error.
   * Destroying the output cancels the job.
   * @param identity The job's identity in its repository, if that is a directory. The repository's
   *   location must then contain no symbolic link.
   */
  run(job: VolumeJob, input: Readable, identity?: ShareIdentity): Promise<Readable>;
}
