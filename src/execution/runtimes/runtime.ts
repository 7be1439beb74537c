/**
 * The interface between the exec driver and a runtime. The driver owns what all attempts share: the runner,
 * the directory, the cgroup, the output and the lease. A runtime supplies the command that the runner
 * executes, and knows the processes that result from it.
 *
 * A runtime keeps no state for an attempt, because a later daemon must be able to adopt it. All methods run
 * within one call or event of the driver, so a runtime adds no message to the privileged process.
 */

import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import type { AttemptGroup } from '../../lib/linux/cgroups.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ProcessStat } from '../../lib/system/process-table.ts';
import type { Attempt } from '../exec-driver/attempt.ts';
import type { ExecHost } from '../exec-driver/host/host-types.ts';
import type { DriverUnderTest, Support } from '../exec-driver/host/self-test.ts';
import type { LaunchRecord } from '../exec-driver/launch/launch-record.ts';
import type { LaunchSettings } from '../exec-driver/launch/launch-script.ts';
import type { SecretFormat } from '../exec-driver/launch/secret-files.ts';
import type { Runner } from '../exec-driver/runner/runner.ts';
import type { AttemptSignal } from '../exec-driver/signal-attempt.ts';
import type { ImageStore } from '../images/image-store.ts';
import type { Launch } from '../ports.ts';
import type { Entry, TerminalCommand } from '../pty/ports.ts';
import type { VolumeDirectories } from '../volumes/volumes.ts';
import type { RuntimeTraits } from './model/runtime-traits.ts';

export interface RuntimeContext {
  readonly host: ExecHost;
  readonly clock: Clock;
  /** Runs the probes of the self-test. */
  readonly driver: DriverUnderTest;
  /** The highest isolation level that the node's owner allows. */
  readonly levelMax: IsolationLevel;
  /** Whether the driver can store the port mappings of attempts. */
  readonly mapsPorts: boolean;
  /** See `ExecDriverOptions`. */
  readonly microvmKernel: string | undefined;
}

export interface Runtime {
  readonly traits: RuntimeTraits;
  readonly secretFormat: SecretFormat;
  /** The runtime is tested only after this level has been found to work. */
  readonly requires?: IsolationLevel;
  /** Absent: the runtime uses the host's image store. */
  readonly images?: ImageStore | undefined;
  /** Absent: every attempt gets a new sandbox. */
  readonly sharing?: SandboxSharing;
  /** Finds out what works on this machine. A test that continues in the background calls `changed`. */
  test(changed: (support: Support) => void): Promise<Support>;
  /** Finds out whether `Launch.confinement` works. */
  testConfinement?(): Promise<Support>;
  /** Waits for a test in the background. Rejects if it has failed. */
  ready?(): Promise<void>;
  /** Ends a test in the background. */
  stop?(): Promise<void>;
  /** Returns the launch with limits that also cover the runtime's own processes. */
  withOverhead?(launch: Launch, hasMemoryCgroup: boolean): Launch;
  prepare(place: Place, launch: Launch): Promise<Invocation>;
  /** The processes of the command, without those that supervise it. */
  processes(attempt: Attempt): Promise<readonly ProcessStat[]>;
  signal(attempt: Attempt, signal: AttemptSignal): Promise<void>;
  /**
   * Finds the cgroup v2 group of a command that has left the attempt's group. With `wait`, it waits for the
   * command to start. Returns undefined instead of a promise if the command stays in the attempt's group.
   */
  ownCgroup?(attempt: Attempt, when: 'now' | 'wait'): Promise<string | undefined> | undefined;
  /** See `Driver.enter`. */
  enter(attempt: Attempt, entry: Entry): Promise<TerminalCommand>;
  enterConsole?(attempt: Attempt): Promise<TerminalCommand>;
  /** Runs when all processes have exited, before the exit is reported. */
  settle?(files: Directory, record: LaunchRecord): Promise<GuestResult | undefined>;
  /** Returns why the command was never executed, or undefined if it was. */
  startProblem(exited: Exited): Promise<string | undefined>;
}

/** How a runtime runs the attempts of one `Launch.series` in one sandbox. See shared-sandbox.ts. */
export interface SandboxSharing {
  /** Returns equal keys for launches that can use one sandbox, or undefined if this one needs its own. */
  keyOf(launch: Launch): Promise<string | undefined>;
  /**
   * Like `Runtime.prepare`, for a sandbox that runs the runner's `item` script on request.
   *
   * @param pipes The name of the runner's `OutputPipes`.
   */
  prepareSandbox(place: Place, launch: Launch, pipes: string): Promise<Invocation>;
  itemScript(launch: Launch, record: LaunchSettings['record']): string;
}

/** What the driver has set up for an attempt. */
export interface Place {
  readonly volumes: VolumeDirectories;
  readonly runner: Runner;
  /** Undefined if the attempt shares the daemon's uid. */
  readonly uid: number | undefined;
  /** See `UidRanges.spareGroupsOf`. */
  readonly spareGroups: readonly number[];
  readonly group: AttemptGroup | undefined;
  /** The attempt directory, relative to the attempts directory. */
  readonly name: string;
  /** The attempt directory as the runner sees it. */
  readonly visibleDirectory: string;
  readonly secretsDirectory: string | undefined;
  /** The directory to mount at /work. Default: `work/` in the attempt directory. */
  readonly workSource?: string | undefined;
}

/** What the runner executes. */
export interface Invocation
  extends Pick<
    LaunchSettings,
    'command' | 'env' | 'wrapper' | 'sandbox' | 'secretsFile' | 'confinement'
  > {
  /** Files to write to the attempt directory, by name. */
  readonly files?: Readonly<Record<string, string>>;
  /** The runtime's part of the record from which a later daemon adopts the attempt. */
  readonly record: Pick<
    LaunchRecord,
    | 'wrapper'
    | 'shortLink'
    | 'stopSignal'
    | 'imageCheck'
    | 'container'
    | 'writable'
    | 'hasNamespaces'
    | 'isConfined'
    | 'unfinishedTree'
  >;
  /** Releases the runtime's resources if the launch fails. */
  abandon?(): void;
}

/** An attempt whose runner has reported an exit. Its files are untrusted. */
export interface Exited {
  readonly files: Directory;
  readonly record: LaunchRecord;
  /** The exit status that the runner saw. */
  readonly status: number;
  /** See `JournalEntry.notes`. */
  readonly notes: string;
  /** Some output could not be written because the disk was full. */
  readonly isOutputLost: boolean;
}

/** What a virtual machine reported about its end. The guest controls the values. */
export interface GuestResult {
  /** Why the guest ended without an exit status, such as a kernel panic. */
  readonly failure: string | undefined;
  /** Why the guest could not start the command. */
  readonly startError: string | undefined;
  readonly oomKills: number;
  readonly forksRefused: number;
}
