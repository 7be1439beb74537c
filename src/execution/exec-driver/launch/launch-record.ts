/** The launch record: the state that a later daemon needs to adopt an attempt. */

import type { ImageCheck } from '../../../domain/runtimes/image-check.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { AttemptGroup, GroupUsage, UidMeter } from '../../../lib/linux/cgroups.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { ProcessIdentity } from '../../../lib/system/process-table.ts';
import type { StopSignal } from '../../images/model/documents.ts';

export interface LaunchRecord {
  readonly runner: ProcessIdentity;
  /** Where the attempt's lines begin in the runner's journal. */
  readonly journalOffsetBytes: number;
  /** Unix time in ms. */
  readonly launchedAt: number;
  readonly isolationLevel: IsolationLevel;
  readonly stdin: boolean;
  readonly leased: boolean;
  readonly outputBytes: number;
  readonly isService?: boolean;
  /** The size of stderr at launch, if an earlier run of the attempt has written to it. */
  readonly stderrOffsetBytes?: number;
  /** Disk usage limit for the attempt directory. Absent: unlimited. */
  readonly diskBytes?: number;
  readonly memoryBytes?: number;
  readonly pids?: number;
  readonly fileSizeBytes?: number;
  /** Name of the program that executes the command, e.g. setsid; absent when the shell itself does. */
  readonly wrapper?: string;
  /** Whether the sandbox may create user namespaces. */
  readonly hasNamespaces?: boolean;
  /** See `Launch.confinement`. */
  readonly isConfined?: boolean;
  /** Set if the attempt's uid has the rules of rank-firewall.ts. */
  readonly hasRankFirewall?: boolean;
  /** See `createShortLink`. */
  readonly shortLink?: string;
  /** See `unfinishedTreeOf`. */
  readonly unfinishedTree?: string;
  /** See `Launch.terminal`. */
  readonly terminal?: boolean;
  /**
   * Set if the attempt is an OCI container. `launcher` runs it if it is privileged. Otherwise `rootId` is
   * the host id of its root.
   */
  readonly container?: {
    readonly launcher?: ProcessIdentity;
    readonly rootId?: number;
    /** See `keepWorkdirFiles`. */
    readonly workdir?: string;
  };
  /** The sandbox's writable copy of its working directory, relative to the attempt directory. */
  readonly workdirCopy?: string;
  /** The stop signal that the image or the task specifies. */
  readonly stopSignal?: StopSignal;
  /** See `Driver.imageCheck`. */
  readonly imageCheck?: ImageCheck | null;
  /**
   * Name of the attempt's `OutputPipes`, relative to the attempts directory. Absent: it writes
   * directly to files.
   */
  readonly pipes?: string;
  /** The directory that holds the attempt's secrets until it ends. Absent: it has none. */
  readonly secretsDirectory?: string;
  /** Mount path → volume name. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** See `ContainerLayers`. */
  readonly layer?: string;
  /** See `PreparedMounts`. */
  readonly writable?: readonly string[];
  /** The processors that the attempt is pinned to. Absent: not pinned. */
  readonly cpuIds?: readonly number[];
  /** Absent on a node without cgroups. A later daemon may create its own groups elsewhere. */
  readonly group?: Pick<AttemptGroup, 'name' | 'freezer'>;
  /** Set if the attempt runs in a shared sandbox, whose cgroup is named after its first item. */
  readonly sharedSandbox?: {
    readonly groupName: string;
    readonly usageBefore?: GroupUsage | undefined;
    readonly hasTrees?: boolean;
    /** Unlike an attempt's own secrets, these exist until the sandbox ends. */
    readonly secretsDirectory?: string | undefined;
  };
  /** Launch time in ms since boot, if available. */
  readonly uptimeMs?: number;
  /** The cgroup counters of the attempt's uid before the launch, if the uid has any. */
  readonly meteredBefore?: UidMeter;
}

/** The file in the attempt's directory. It exists from the launch on. */
export const launchRecordFile = 'launch.json';
const recordBytesMax = 1 << 20;

export async function writeLaunchRecord(directory: string, record: LaunchRecord): Promise<void> {
  using attempt = Directory.open(directory);
  await attempt.writeFile(launchRecordFile, JSON.stringify(record), 0o600);
}

/** Resolves with undefined if the record is missing, or incomplete after a power cut. */
export async function readLaunchRecord(
  attempt: Directory,
  path = launchRecordFile,
): Promise<LaunchRecord | undefined> {
  try {
    // Only the driver's user can write this file.
    const record = JSON.parse(
      String((await attempt.read(path, recordBytesMax))?.bytes),
    ) as LaunchRecord;
    return typeof record.runner.pid === 'number' ? record : undefined;
  } catch {
    return undefined;
  }
}
