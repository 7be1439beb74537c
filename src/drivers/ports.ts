import type { Readable, Writable } from 'node:stream';
import type { Usage } from '../tasks/model/outcome.ts';
import type { TerminalCommand } from './pty/ports.ts';

/** An attempt's identity on its node. */
export interface AttemptKey {
  readonly taskId: string;
  /** The fencing epoch, from 1. */
  readonly attempt: number;
}

/** What a self-test has just seen working on this machine. */
export interface DriverCapabilities {
  readonly driver: string;
  /** Isolation levels, ascending, e.g. [0, 1, 2]. */
  readonly isolationLevels: readonly number[];
  /** Does each concurrent attempt run as its own unprivileged uid? */
  readonly ownUid: boolean;
  /** What enforces memory, CPU and pids: a control group, or rlimits only. */
  readonly limits: 'cgroup-v2' | 'cgroup-v1' | 'rlimit';
  /**
   * Which of the attempts that listen have a network of their own in a sandbox: all, or those that need no
   * way out of it. Absent: none, and they share this machine's.
   */
  readonly ownNetworks?: 'all' | 'offline';
  /** For people: why a level is missing, e.g. `sandbox: bubblewrap is not installed`. */
  readonly notes: readonly string[];
}

/** An image that is on a machine, for others of its cluster. */
export interface HeldImage {
  /** Of a document that names all parts of it: its configuration, or a manifest that leads there. */
  readonly digest: string;
  /** About that much is sent. */
  readonly sizeBytes: number;
}

/** An image that another machine of the cluster sends: whoever reads it compares it with its digest. */
export interface SentImage extends HeldImage {
  /** Name of that machine. */
  readonly node: string;
  /** An archive, as `docker save` writes it. */
  readonly body: Readable;
}

/** A container image as a task names it. */
export interface ImageSource {
  readonly name: string;
  /** The level at which it is going to run. */
  readonly isolationLevel: number;
  /** It is a file; absent: it is in a registry. */
  readonly archive?: {
    readonly sha256: string;
    /** Brings the file here, and resolves with its path; for who does not have the image yet. */
    fetch(): Promise<string>;
  };
  /** Has another machine of the cluster send it, when no registry does. A text says why none does. */
  fromMember?(): Promise<SentImage | string>;
  /** Whose task it is for: what a tag means, a machine may say for its own people alone. */
  readonly account?: string;
  /** Aborted when the attempt that it is for is to end: it may come for ever. */
  readonly abort?: AbortSignal;
}

export interface Launch {
  readonly key: AttemptKey;
  /**
   * The attempt's folder; exists and is private to the daemon's user. `work/` in it holds the
   * inputs and is the working directory. The driver creates stdin (FIFO), stdout, stderr and its own
   * notes; the attempt can replace none of them where it has a uid of its own.
   */
  readonly directory: string;
  /** Whose it is; absent: nobody knows. What ran one attempt below the sandbox runs none of somebody else. */
  readonly account?: string;
  /** With an image it may be empty: then the image's own. */
  readonly command: readonly string[];
  /** Stands before the command, instead of what the image has for that. */
  readonly entrypoint?: readonly string[];
  /** What it runs in, as `Driver.bring` has called it; absent: this machine's own files. */
  readonly image?: string;
  readonly env: Readonly<Record<string, string>>;
  /**
   * Values that stand nowhere but where the command finds them: in the variable of that name, or in a file
   * below /run/secrets, which takes a sandbox.
   */
  readonly secrets?: Readonly<Record<string, string>>;
  /** Folders that outlive the attempt, by where the command finds them: names. They take a sandbox. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** Folders of this machine that it may read, by where the command finds them. They take a sandbox. */
  readonly mounts?: Readonly<Record<string, string>>;
  /** Folders that it may find again, by where the command finds them: whose they are, and their names. */
  readonly caches?: Readonly<Record<string, string>>;
  /** Where the command begins, in a sandbox; absent: in its work folder, or where its image says. */
  readonly workdir?: string;
  /** Is stdin a stream? Then the daemon feeds it with `Driver.stdin`; else it is /dev/null. */
  readonly stdin: boolean;
  /**
   * Does its command run on a terminal? Then `Driver.enter` without a command says how; the attempt itself
   * only waits on stdin for a line when that has begun, and for its exit status.
   */
  readonly terminal?: boolean;
  /** Level to run at, one of the declared ones. */
  readonly isolationLevel: number;
  readonly network: boolean;
  /** Of what has a network of its own: ports as this node calls them, and where the program listens. */
  readonly ports?: readonly { readonly host: number; readonly container: number }[];
  /** Services that it reaches there, each at this port. */
  readonly links?: Readonly<Record<string, number>>;
  /** UUIDs of the GPUs that it has. */
  readonly gpus?: readonly string[];
  /** Device files, such as those of GPUs, that a sandbox must show. */
  readonly devices?: readonly string[];
  /** Hard limits; absent means none beyond the node's own. */
  readonly memoryBytes?: number;
  readonly cpus?: number;
  readonly pids?: number;
  readonly fileSizeBytes?: number;
  /** Bound of stdout and of stderr each. */
  readonly outputBytes: number;
  /** What prints more loses its oldest lines; absent: it is ended. */
  readonly losesOldest?: boolean;
  /**
   * What all of its folder may take of the disk, as measured from time to time; absent: half of what is free
   * at its start.
   */
  readonly diskBytes?: number;
  /**
   * True under `on_disconnect: exclusive`: the supervisor ends the attempt by itself when its lease
   * (see `Driver.renewLease`) runs out, even when the daemon is dead.
   */
  readonly leased: boolean;
  /** What is left of that lease at the launch; absent: the driver's default. */
  readonly leaseMs?: number;
}

/** What an attempt uses at this moment, all of its processes together. Absent: not measured. */
export interface DriverLoad {
  /** CPU time since its start. */
  readonly cpuMs?: number;
  readonly memoryBytes?: number;
}

export interface DriverExit {
  /** Exit status 0–255, null when ended by a signal or never started. */
  readonly exitCode: number | null;
  readonly signal?: string;
  /** Set when a limit ended it or it could not start: `OOM killed: …`, `output limit …`. */
  readonly reason?: string;
  /** Nothing of it was executed: its command is not there, or may not be executed. */
  readonly neverRan?: boolean;
  /** The supervisor was killed or the machine restarted: the true exit status is not known. */
  readonly interrupted: boolean;
  /** Wall-clock ms since 1970. */
  readonly startedAt: number;
  readonly endedAt: number;
  readonly usage: Usage;
  readonly isolationLevel: number;
}

export interface DriverEvents {
  /**
   * The process is running.
   * @param startedAt wall-clock ms, for people
   * @param ageMs how long it has been running: more than 0 when it was adopted. Whatever the clocks did.
   */
  started(key: AttemptKey, startedAt: number, ageMs: number): void;
  /** The whole process tree is gone and the output files are complete. Once per attempt. */
  exited(key: AttemptKey, exit: DriverExit): void;
  /** A container engine has come or gone since the start. */
  changed?(capabilities: DriverCapabilities): void;
}

/** How attempts are executed. One life cycle: start → launch/adopt … → stop. */
export interface Driver {
  readonly name: string;
  /** Self-test, then ready. */
  start(events: DriverEvents): Promise<DriverCapabilities>;
  /** Lets go of everything; running attempts keep running and can be adopted later. Idempotent. */
  stop(): Promise<void>;
  /**
   * Takes up an attempt launched by an earlier daemon, from its folder. `running`: events follow as
   * if launched here (also `exited` if it ended meanwhile). `unknown`: nothing of it was ever started.
   */
  adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'>;
  /**
   * Has the image ready for a launch, which may take minutes. Resolves with how `Launch.image` calls it;
   * rejects when it cannot be used.
   *
   * @param tell hears for people how far it is
   */
  bring(image: ImageSource, tell: (progress: string) => void): Promise<string>;
  /** What this machine has under this name, and can prove to be what its digest says; null: nothing. */
  findImage(name: string): Promise<HeldImage | null>;
  /** Sends that, as `docker save` writes it. Rejects with NOT_FOUND. */
  packImage(name: string): Promise<Readable>;
  /** Resolves when the start is under way; what goes wrong later comes as `exited` with a reason. */
  launch(launch: Launch): Promise<void>;
  /** Where to write a streamed stdin. The driver ends the process' stdin when the stream ends. */
  stdin(key: AttemptKey): Promise<Writable>;
  /** To every process of the attempt. A no-op when it has ended. */
  signal(
    key: AttemptKey,
    signal: 'SIGTERM' | 'SIGKILL' | 'SIGINT' | 'SIGHUP' | 'SIGUSR1' | 'SIGUSR2',
  ): Promise<void>;
  /** Stops all processes of the attempt where they are, or lets them go on. A no-op when it has ended. */
  setPaused(key: AttemptKey, isPaused: boolean): Promise<void>;
  /** The lease of a leased attempt now ends this many ms from now. */
  renewLease(key: AttemptKey, remainingMs: number): Promise<void>;
  usage(key: AttemptKey): Promise<Usage>;
  /** Nothing when it has ended. */
  load(key: AttemptKey): Promise<DriverLoad>;
  /**
   * How to run a command beside the attempt's own processes: with their user, limits, sandbox and
   * environment. It ends with the attempt at the latest. Rejects with NOT_FOUND (it does not run), or
   * UNSATISFIABLE (this machine cannot).
   * @param command empty: a shell, or what the attempt is for, see `Launch.terminal`
   */
  enter(key: AttemptKey, command: readonly string[]): Promise<TerminalCommand>;
  /**
   * Runs a command beside the attempt's own processes, likewise, without a terminal. Null: it ended with 0;
   * else why not, for people. Never rejects.
   */
  check(key: AttemptKey, command: readonly string[], timeoutMs: number): Promise<string | null>;
  /** Deletes a volume. Rejects with UNAVAILABLE while an attempt uses it. */
  removeVolume(name: string): Promise<void>;
  /** The same of a cache, as `Launch.caches` calls it. */
  removeCache(cache: string): Promise<void>;
  /** The attempt to which a process of this machine belongs; undefined: to none. */
  ownerOf(pid: number): Promise<AttemptKey | undefined>;
}
