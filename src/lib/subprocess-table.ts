/**
 * The parts of Muster that run as separate processes. After a change, run `npm run docs`, which derives
 * src/entry-points.ts and docs/reference/processes.md from this table. The check of the files that root loads
 * reads it too.
 */

export interface SubprocessDeclaration {
  readonly title: string;
  /** The module to load. It either exports a `SubprocessMain` as `main`, or runs when it is imported. */
  readonly entry: `src/${string}.ts`;
  /**
   * The user on a node that is started as root: root, or a key of `serviceUids`. Such a node never starts a
   * `caller` process, which keeps the user of its parent.
   */
  readonly user:
    | 'root'
    | 'caller'
    | 'daemon'
    | 'gateway'
    | 'memory'
    | 'files'
    | 'output'
    | 'registry'
    | 'shares';
  /** The work that the process does as root despite `user`, apart from dropping its privileges. */
  readonly asRoot?: string;
  readonly purpose: string;
  readonly lifetime: string;
}

/** Returns the exit code, or nothing if the process runs until its event loop is empty. */
export type SubprocessMain = (
  args: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
) => Promise<number | void> | void;

/** Keyed by the first argument with which the program re-executes itself. */
export const subprocesses = {
  __daemon: {
    title: 'Daemon',
    entry: 'src/daemon/process.ts',
    user: 'daemon',
    purpose: 'API server, gossip, discovery, worker and controller',
    lifetime: 'Until the node stops',
  },
  __privileged: {
    title: 'Privileged process',
    entry: 'src/privileged/main.ts',
    user: 'root',
    purpose: 'Drivers, attempt directories, terminals and PAM',
    lifetime: 'While a daemon, gateway or memory process runs',
  },
  __gateway: {
    title: 'Gateway',
    entry: 'src/apps/gateway/main.ts',
    user: 'gateway',
    purpose: 'Reverse proxy for services',
    lifetime: 'Outlives the daemon',
  },
  __memory: {
    title: 'Memory process',
    entry: 'src/interfaces/memory-server/main.ts',
    user: 'memory',
    purpose: 'Holds remote memory regions; GPU memory has a second process',
    lifetime: 'Outlives the daemon',
  },
  __files: {
    title: 'File process',
    entry: 'src/core/task-files/confined/main.ts',
    user: 'files',
    purpose: "Handles one account's cached trees, inputs and outputs, confined to its directory",
    lifetime: 'Until idle',
  },
  __snapshot: {
    title: 'Snapshot process',
    entry: 'src/core/task-files/confined/snapshot-main.ts',
    user: 'files',
    asRoot: 'opens the files',
    purpose: 'Holds the files of a checkpoint or a running task open',
    lifetime: 'One snapshot',
  },
  __output: {
    title: 'Output copier',
    entry: 'src/execution/exec-driver/output/confined-copier.ts',
    user: 'output',
    purpose: 'Copies the output of attempts to files; confined',
    lifetime: 'Outlives the daemon',
  },
  __registry: {
    title: 'Registry client',
    entry: 'src/execution/images/registry-helper.ts',
    user: 'registry',
    purpose: 'Downloads from one image repository',
    lifetime: 'Until idle',
  },
  __image: {
    title: 'Image helper',
    entry: 'src/execution/images/confined/helper.ts',
    user: 'files',
    purpose: "Unpacks an image, or copies it with an attempt's uid; confined",
    lifetime: 'One pull or launch',
  },
  __mounts: {
    title: 'Mount helper',
    entry: 'src/execution/runtimes/runc/mount-helper.ts',
    user: 'root',
    purpose: "Prepares a container's mounts, in a private mount namespace",
    lifetime: 'One launch, or while items follow',
  },
  __share: {
    title: 'Share helper',
    entry: 'src/execution/mounts/nfs/main.ts',
    user: 'shares',
    purpose: 'Connects an NFS mount to the gateway, flushes it, or refuses its calls',
    lifetime: 'One mount or flush; outlives the daemon',
  },
  __terminal: {
    title: 'Terminal helper',
    entry: 'src/execution/pty/helper.ts',
    user: 'root',
    purpose: 'Owns one pseudo-terminal',
    lifetime: 'One terminal',
  },
  __accounts: {
    title: 'PAM helper',
    entry: 'src/cluster/accounts/pam/helper.ts',
    user: 'root',
    purpose: 'Authenticates a host account',
    lifetime: 'One request',
  },
  __upgrade: {
    title: 'Upgrade helper',
    entry: 'src/daemon/upgrade/main.ts',
    user: 'root',
    purpose: 'Verifies and installs a remote upgrade',
    lifetime: 'One step',
  },
  __preflight: {
    title: 'Upgrade check',
    entry: 'src/daemon/upgrade/preflight.ts',
    user: 'root',
    purpose: "Checks the node's settings and data with a new executable",
    lifetime: 'One upgrade',
  },
  __program: {
    title: 'Executable builder',
    entry: 'src/cluster/install/build-executable.ts',
    user: 'daemon',
    asRoot: 'builds a clone that other users cannot read',
    purpose: 'Builds the executable for a platform',
    lifetime: 'One build',
  },
  __scan: {
    title: 'Network scanner',
    entry: 'src/daemon/scan/main.ts',
    user: 'daemon',
    purpose: 'Receives beacons for `muster join` and `muster doctor`',
    lifetime: 'One command',
  },
  __certificates: {
    title: 'Certificate helper',
    entry: 'src/cluster/membership/pki/x509/helper.ts',
    user: 'daemon',
    purpose: 'Creates X.509 certificates',
    lifetime: 'Short-lived',
  },
  __store: {
    title: 'Store copier',
    entry: 'src/core/high-availability/store-migration/main.ts',
    user: 'daemon',
    purpose: 'Copies the store for `muster store migrate`, or to try the migrations of an upgrade',
    lifetime: 'One migration',
  },
  __backup: {
    title: 'Backup helper',
    entry: 'src/core/high-availability/backups/main.ts',
    user: 'daemon',
    purpose: 'Encrypts or decrypts an automatic backup',
    lifetime: 'One backup',
  },
  __command: {
    title: 'Remote command',
    entry: 'src/cli/remote-main.ts',
    user: 'daemon',
    purpose: "Runs a command from the console's terminal, with a memory limit",
    lifetime: 'One command',
  },
  __runner: {
    title: 'Portable runner',
    entry: 'src/execution/runtimes/portable/runner.ts',
    user: 'caller',
    purpose: 'Replaces the runner on Windows and macOS',
    lifetime: 'One attempt',
  },
  __sockets: {
    title: 'Socket helper',
    entry: 'src/execution/network/projects/socket-helper.ts',
    user: 'caller',
    purpose: "Opens sockets in a project's network, on a node without root",
    lifetime: 'Outlives the daemon',
  },
  __connect: {
    title: 'Connection helper',
    entry: 'src/execution/network/connect-inside.ts',
    user: 'caller',
    purpose: "Opens a socket in an attempt's network, on a node without root",
    lifetime: 'One connection',
  },
  __confine: {
    title: 'Confinement helper',
    entry: 'src/execution/runtimes/host/confined-main.ts',
    user: 'caller',
    purpose:
      'Restricts a command with Landlock and seccomp, and supervises its sockets, on a node without a sandbox',
    lifetime: 'One command',
  },
  __gpu: {
    title: 'GPU self-test',
    entry: 'src/execution/gpu/self-test.ts',
    user: 'caller',
    purpose: 'Initialises a GPU inside a runtime, as the user of an attempt',
    lifetime: 'One test',
  },
  __slurm: {
    title: 'Slurm command',
    entry: 'src/cli/slurm/program.ts',
    user: 'caller',
    purpose: 'Runs `sbatch`, `squeue` or another command of Slurm',
    lifetime: 'One command',
  },
  __mpi: {
    title: 'MPI step server',
    entry: 'src/cli/steps/mpi.ts',
    user: 'caller',
    purpose:
      'Passes the command of an MPI daemon from rank 0 to another rank, inside a job with `--mpi`',
    lifetime: 'The start of one job',
  },
  __batch: {
    title: 'Batch coordinator',
    entry: 'src/cli/arrays/share/coordinator.ts',
    user: 'caller',
    purpose: 'Runs `muster map --share` in a sandbox on the node of the share',
    lifetime: 'One batch',
  },
} as const satisfies Record<`__${string}`, SubprocessDeclaration>;

export type Subprocess = keyof typeof subprocesses;

/** The subprocesses that run as one of the service users. */
export type UnprivilegedSubprocess = {
  [Name in Subprocess]: (typeof subprocesses)[Name]['user'] extends 'root' | 'caller'
    ? never
    : Name;
}[Subprocess];
