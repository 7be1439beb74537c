/**
 * Ports through which a node inspects its host: metrics, GPUs, user activity and lending settings.
 */

import type { Gpu, MachineProfile, SystemMetrics } from '../../../domain/nodes/inventory.ts';
import type { LendingRules } from '../../../domain/nodes/lending-rules.ts';
import type { ShareIdentity, ShareUser } from '../../../domain/nodes/share-identity.ts';
import { type PathFacts, type Shares } from '../../../domain/nodes/shares.ts';
import type { GpuRuntime } from '../../../domain/runtimes/gpu-runtimes.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { SelfTest } from '../../../domain/runtimes/self-test.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';

/** Reads the host's hardware profile and metrics. Started and stopped once. */
export interface Probe {
  /** Reads the hardware profile. */
  start(): Promise<void>;
  /** Idempotent. */
  stop(): void;
  deviceInfo(): Omit<DataOf<'register'>['device_info'], 'role' | 'version'>;
  /** When a program or library was last installed, in milliseconds since 1970. 0 if unknown. */
  softwareChangedAt(): Promise<number>;
  /** Returns the profile that `start` read. */
  machine(): MachineProfile;
  /** Returns the free space on the disk that tasks use. */
  diskFreeBytes(): Promise<number>;
  /** Reads the CPU quota of the node's own cgroup, in CPUs. Infinity if there is none. */
  cpuQuota?(): number;
  /** Reads the memory now, and the machine's OOM kills since its boot. Only Linux provides this. */
  memory?():
    | { readonly totalBytes: number; readonly availableBytes: number; readonly oomKills: number }
    | undefined;
  /** Samples the current metrics. Rates cover the time since the previous sample. */
  metrics(): Promise<SystemMetrics>;
}

/** Detects whether a person is using this machine. */
export interface Presence {
  /**
   * Returns the time since the last detected user activity, or undefined if it cannot be detected.
   */
  idleMs(): Promise<number | undefined>;
}

/** The machine's own record of whether it is managed or lent. */
export interface MachineMode {
  /** Whether the node was started as root. If it is also lent, only root can write its lending rules. */
  readonly hasRoot: boolean;
  isLent(this: void): boolean;
  markLent(): Promise<void>;
}

/** Stores the lending rules that the machine's owner has set. */
export interface LendingFile {
  /**
   * Returns the rules that override the defaults. Rejects with INVALID_CONFIG if the file is
   * invalid.
   */
  read(): Promise<Partial<LendingRules>>;
  /** Resolves once the rules are on disk. */
  write(rules: Partial<LendingRules>): Promise<void>;
}

/** A host path or a path in a shared file system, as in a spec's `mounts`. */
export interface SharedPathRequest {
  readonly source: string;
  readonly writable: boolean;
  readonly create: boolean;
  readonly project?: string;
  readonly user?: ShareUser;
}

export interface SharedPath {
  /** The path without symbolic links. With `create`, its last components may not exist yet. */
  readonly path: string;
  /** The outermost directory around it that is shared for writing. For a project, the nearest directory. */
  readonly share?: string;
  /** Present together with `share`. */
  readonly identity?: ShareIdentity;
}

/** Validates the host directories that the machine's owner shares with tasks. */
export interface SharedDirectories {
  /**
   * Returns the real path of a directory. Rejects with INVALID_ARGUMENT if it must not be shared.
   * @param owner The `USER[:GROUP]` that gets a writable directory if root owns it.
   */
  shareable(path: string, isWritable: boolean, owner?: string): Promise<string>;
  /** @param forgetsMounts Accept that the file system which held the path is no longer mounted. */
  inspect(path: string, forgetsMounts?: boolean): Promise<PathFacts>;
  /**
   * Resolves a directory or file that is shared or inside a shared directory. Otherwise rejects with
   * INVALID_ARGUMENT.
   * @param isForEngine Set when a container engine will mount the path. In a read-only share, it must then
   *   have no mounts below it, and other users must not be able to replace any part of it.
   */
  find(mount: SharedPathRequest, shares: Shares, isForEngine: boolean): Promise<SharedPath>;
}

/** Gives a process access to its reserved GPUs and no others. */
export interface GpuAccess {
  /** Device files that the sandbox must expose. */
  readonly devices: readonly string[];
  /** Environment variables that select the GPUs for the vendor libraries. */
  readonly env: Readonly<Record<string, string>>;
  /** The memory of the largest of the GPUs. Absent if it is unknown. */
  readonly memoryBytes?: number;
}

export interface GpuTestListener {
  /** The isolation levels that tasks may use now. */
  levels(): readonly IsolationLevel[];
  /** Whether Landlock restricts tasks at the level `limits`. */
  confinesTasks(): boolean;
  changed(): void;
}

/** Tests each GPU in each runtime, in the background. */
export interface GpuTests {
  /** Call this once the driver has started. */
  begin(listener: GpuTestListener): void;
  /** Starts no more tests, and waits for the running one. */
  end(): Promise<void>;
  results(): NonNullable<SelfTest['gpus']>;
  /** Waits for pending tests, and rejects with UNAVAILABLE if one has failed. */
  assertPassed(uuids: readonly string[], runtime: GpuRuntime): Promise<void>;
}

/** Discovers and monitors the host's GPUs. Started and stopped once. */
export interface GpuProbe {
  /** Absent on Windows and macOS. */
  readonly tests?: GpuTests;
  /** Resolves when the GPUs have been discovered, or after a timeout of a few seconds. */
  start(): Promise<void>;
  /** Stops monitoring. Idempotent. */
  stop(): Promise<void>;
  /** Returns the latest sample of every GPU, including lost ones, sorted by index. */
  gpus(): Promise<readonly Gpu[]>;
  /** Sets the sampling interval. */
  setSampleInterval(intervalMs: number): void;
  /**
   * Returns the access settings for the GPUs with these UUIDs. An empty list hides all GPUs.
   * @param isSandboxed Whether the process can see only the device files that it is given.
   * @throws UNAVAILABLE if one of the GPUs is no longer present.
   */
  access(uuids: readonly string[], isSandboxed: boolean): GpuAccess;
}

/**
 * The kernel counts CPU time in steps of 10 ms, so a shorter interval gives a false rate. Such intervals
 * occur when a heartbeat closely follows a live update. The previous rate is then reported again.
 */
export const rateIntervalMsMin = 500;
