/** Resource limits of the drivers feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const driverLimits = {
  /** Disk space reserved for each of an attempt's stdout and stderr when it starts. */
  logReserveBytes: 4 << 10,
  /**
   * Default limit on an attempt's processes and threads, for each CPU of its node, up to a quarter of the
   * kernel's limit. Applies in a sandbox and on nodes that run as root.
   */
  processesPerCpuDefault: 2048,
  /** Memory of a task in a microVM that sets no memory limit. */
  microvmMemoryBytesDefault: 512 << 20,
  /** Memory that a microVM gets for its kernel, in addition to its task's memory and 1/32 of that. */
  microvmKernelBytes: 152 << 20,
  /** Memory that is reserved for QEMU, in addition to the memory of its microVM. */
  microvmProcessBytes: 128 << 20,
  /** Without cgroups, memory that QEMU may allocate in addition. It is mostly for stacks that stay unused. */
  microvmUnusedBytes: 2 * 2 ** 30,
  /** Virtual CPUs of one microVM. A task that requests more is rejected. */
  microvmCpusMax: 64,
  /** Time for a microVM to boot. Its task then fails. */
  microvmBootMsMax: 300_000,
  /** Time for the test boot with KVM. If it takes longer, the node uses emulation. */
  microvmKvmBootMsMax: 15_000,
  /** Time without a response after which a microVM counts as hung. Its task then fails. */
  microvmSilenceMsMax: 60_000,
  /** Host names of one member of a project network. */
  networkNamesPerTaskMax: 32,
  /** Networks of a project that one task can join. */
  networksPerTaskMax: 16,
  /** Total length of a task's project name, host names and network names. */
  networkNamesLengthMax: 800,
  /**
   * Replicas of one service that are connected to the members of its project on other nodes. The limit is
   * also at most 1,000 divided by the number of services in all projects.
   */
  projectReplicasMax: 256,
  /** Files and directories in one container image. An image with more is rejected. */
  imageFilesMax: 2_000_000,
  /** Total size of the files in one container image. A larger image is rejected. */
  imageBytesMax: 64 * 2 ** 30,
  /** Images that a node unpacks at the same time. Others wait. Downloads do not count. */
  concurrentUnpacksMax: 4,
  /** Time to verify and unpack a downloaded image. */
  imageUnpackMsMax: 2 * 3_600_000,
  /** Memory of a process that downloads, unpacks or copies an image. Above it, the process is killed. */
  imageProcessBytesMax: 1 << 30,
  /** Repositories from which a node downloads images at the same time. Others wait. */
  concurrentRepositoriesMax: 16,
  /** Size of an image manifest, index or configuration. */
  imageDocumentBytesMax: 4 << 20,
  /**
   * Images in a node's container engine for which the node stores the documents that prove their
   * digests to other nodes. The oldest are deleted first.
   */
  retainedImageManifestsMax: 1000,
  /**
   * Files that a task can always create. Above this number, a task is terminated if it has created
   * more files than the disk has free inodes.
   */
  diskFilesMin: 10_000,
  /** Days after which a node deletes an unused cache. */
  cacheDaysMax: 30,
  /**
   * Fraction of a node's disk that caches must leave free. Below it, the least recently used caches
   * are deleted.
   */
  cachesFreeFractionMin: 0.1,
  /**
   * Disk space that a running task with a cache must leave free. Below it, the task is terminated.
   */
  cachesFreeBytesMin: 256 << 20,
  /** Characters in the command of an image's `HEALTHCHECK`. A longer check always fails. */
  imageCheckLengthMax: 16_384,
  /** Exports, imports and backups that run on one node at a time. Further ones are rejected. */
  volumeJobsMax: 16,
  /** The highest `--max-pause` of a consistent copy. At its limit, the writers resume and the copy fails. */
  copyPauseMsMax: 60_000,
  /** Disk space that a consistent copy leaves free. Below it, the copy fails and its files are deleted. */
  copyFreeBytesMin: 256 << 20,
  /** Run time of a pre-backup command, after which the backup fails. */
  preBackupCommandMsMax: 3_600_000,
} as const;
