/** Resource limits of package installations. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const packageLimits = {
  /** Time for one installation, without pauses. The node then stops it. */
  installMsMax: 3_600_000,
  /** Time for choosing the versions of conda packages. The node then stops the solver. */
  solveMsMax: 600_000,
  /** Time for which a node waits for another node's solver. It then runs its own. */
  remoteSolveMsMax: 120_000,
  /** An account's installations that run or wait on one node. The tasks of further ones go to other nodes. */
  pendingInstallationsMax: 32,
  /**
   * Memory from which a node solves for itself and runs two installations of an account at once. A smaller
   * node runs one, and the largest node solves for it.
   */
  largeNodeMemoryBytesMin: 4 * 2 ** 30,
  /** An installer may use half of the memory that its node lends, but at least this much. */
  installerMemoryBytesMin: 512 << 20,
  /** Time for which the tasks that need a failed installation get its error, without a new try. */
  failedInstallationMs: 10_000,
  /** Time for which a node repeats an installation while a mirror responds with temporary errors. */
  mirrorOutageMsMax: 300_000,
  /** The same time for a mirror that does not respond, which a wrong address causes as well. */
  mirrorUnreachableMsMax: 40_000,
  /** Dependency files of one task, including those that they include. More are rejected. */
  dependencyFilesMax: 200,
  /** Total size of those files. More is rejected. */
  dependencyFilesBytesMax: 8 << 20,
  /** Requirements in those files. More are rejected. */
  requirementsMax: 10_000,
  /** Facts about local paths that the Python client sends for its dependency files. More are rejected. */
  fileQueriesMax: 10_000,
  /** Locks that nodes may read at one time. At the limit, the node of the oldest must request it again. */
  lockGrantsMax: 10_000,
  /** Size of an environment.yml. A larger one is rejected. */
  environmentFileBytesMax: 256 << 10,
  /** Size of one list of chosen versions. A larger list is not shared between nodes. */
  lockBytesMax: 256 << 10,
  /**
   * Size of the lists of chosen versions that the controller keeps for an account. The oldest are deleted.
   */
  accountLocksBytesMax: 2 << 20,
} as const;
