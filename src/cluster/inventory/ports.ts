import type { DataOf } from '../../platform/link/model/messages.ts';
import type { LendingRules } from '../lending/model/rules.ts';
import type { Gpu, MachineProfile, SystemMetrics } from './model/schemas.ts';

/** What this machine is, and how it is doing. One life cycle: start → … → stop. */
export interface Probe {
  /** Reads what the machine is. */
  start(): Promise<void>;
  /** Idempotent. */
  stop(): void;
  deviceInfo(): Omit<DataOf<'register'>['device_info'], 'role' | 'version'>;
  /** As it was at the start. */
  machine(): MachineProfile;
  /** Free bytes of the disk that tasks use. */
  diskFreeBytes(): Promise<number>;
  /** A look at everything that changes. Rates are since the look before. */
  metrics(): Promise<SystemMetrics>;
}

/** Does somebody use this machine? */
export interface Presence {
  /** For how long nobody has, as far as can be seen; undefined: this machine cannot tell. */
  idleMs(): Promise<number | undefined>;
}

/** Keeps what the owner of this machine has said about lending it. */
export interface LendingFile {
  /** What differs from the defaults. Rejects with INVALID_CONFIG when it cannot be understood. */
  read(): Promise<Partial<LendingRules>>;
  /** Resolves once it is on the disk. */
  write(rules: Partial<LendingRules>): Promise<void>;
}

/** Folders of this machine that its owner lets tasks read. */
export interface SharedDirectories {
  /** Its true path. Rejects with INVALID_ARGUMENT when no task may see it. */
  shareable(path: string): Promise<string>;
  /**
   * The true path of a folder that is one of those shared, or in one. Rejects with INVALID_ARGUMENT.
   * @param isWhole it must be one file system: see `Driver`
   */
  find(path: string, shared: readonly string[], isWhole: boolean): Promise<string>;
}

/** How a process gets at the GPUs that are reserved for it, and at no others. */
export interface GpuAccess {
  /** Device files that a sandbox must show it. */
  readonly devices: readonly string[];
  /** What tells the vendors' libraries which GPUs to use. */
  readonly env: Readonly<Record<string, string>>;
}

/** The GPUs of this machine. One life cycle: start → … → stop. */
export interface GpuProbe {
  /** Resolves when the GPUs that are there have been seen, or after a few seconds. */
  start(): Promise<void>;
  /** Ends what it started. Idempotent. */
  stop(): Promise<void>;
  /** Every GPU as measured last, by number; also those that were there and are lost. */
  gpus(): Promise<readonly Gpu[]>;
  /** How often to measure from now on. */
  setPace(intervalMs: number): void;
  /**
   * For a process that may use the GPUs with these UUIDs; for none of them, it keeps all hidden.
   * @param isSandboxed does it see only the device files that it is given?
   * @throws UNAVAILABLE when one of them is not there any more.
   */
  access(uuids: readonly string[], isSandboxed: boolean): GpuAccess;
}

/** One small text file that grows by lines and is replaced now and then. */
export interface SnapshotFile {
  /** Empty when there is none. */
  read(): Promise<string>;
  append(text: string): Promise<void>;
  /** All or nothing. */
  replace(text: string): Promise<void>;
}
