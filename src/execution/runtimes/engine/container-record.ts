/** The record of an attempt that runs in an engine's container. */

import { Directory } from '../../../lib/linux/directory.ts';
import type { ProcessIdentity } from '../../../lib/system/process-table.ts';
import type { LaunchRecord } from '../../exec-driver/launch/launch-record.ts';
import type { Launch } from '../../ports.ts';

/** Limit on the size of `container.json`. */
const recordBytesMax = 1 << 20;

/**
 * The state that a later daemon needs to adopt the attempt. Stored as `container.json` in its
 * directory.
 */
export interface ContainerRecord
  extends Pick<
    LaunchRecord,
    | 'stdin'
    | 'terminal'
    | 'layer'
    | 'outputBytes'
    | 'isService'
    | 'memoryBytes'
    | 'secretsDirectory'
    | 'stopSignal'
    | 'imageCheck'
  > {
  readonly name: string;
  /** The client process that copies the output and outlives the daemon, or else `noClient`. */
  readonly client: ProcessIdentity;
  readonly startedAt: number;
  readonly links?: Readonly<Record<string, number>>;
  readonly ports?: Launch['ports'];
  /** The container's address in its project network. */
  readonly address?: string;
  /**
   * The image's architecture, if it differs from the host's. Some hosts can run it under emulation.
   */
  readonly madeFor?: string;
  /** Whether every command in the container must run as `readerId`. */
  readonly hasFixedUser?: boolean;
  /** See `workdirToKeep` and `replicaWorkdirOf`. */
  readonly workdir?: string;
  /** Names of volumes. */
  readonly volumes?: readonly string[];
  /** See `PreparedMounts`. */
  readonly writable?: readonly string[];
}

/**
 * Selects the launch options that are saved in the `ContainerRecord`, because they are needed after
 * launch.
 */
export function persistentOptionsOf({
  isService,
  links,
  ports,
  terminal,
  joinedNetwork,
}: Launch): Pick<ContainerRecord, 'address' | 'isService' | 'links' | 'ports' | 'terminal'> {
  return {
    ...(ports && { ports }),
    ...(joinedNetwork && { address: joinedNetwork.address }),
    ...(isService && { isService }),
    ...(links && { links }),
    ...(terminal && { terminal }),
  };
}

export async function writeRecord({
  directory,
  record,
}: {
  readonly directory: string;
  readonly record: ContainerRecord;
}): Promise<void> {
  using files = Directory.open(directory);
  await files.replaceFile('container.json', JSON.stringify(record), 0o600);
}

/** Resolves with undefined if the attempt was never recorded. */
export async function readRecord(directory: string): Promise<ContainerRecord | undefined> {
  using files = Directory.find(directory);
  const text = String((await files?.read('container.json', recordBytesMax))?.bytes ?? '');
  // `writeRecord` wrote this file, in a directory that the daemon owns.
  return text === '' ? undefined : (JSON.parse(text) as ContainerRecord);
}
