/** Converts options with the names of the flags of `muster run` to a task spec. */
import { gpuMemoryFields } from '../domain/tasks/gpu-memory.ts';
import { parseMount, parseVolume } from '../domain/tasks/mount-options.ts';
import type { RequestedSpec } from '../domain/tasks/spec.ts';
import { parseDuration } from '../lib/duration.ts';
import { parseSize } from '../lib/size.ts';
import type { MusterClient } from './muster-client.ts';
import { syncDirectory } from './sync/sync-directory.ts';

/** Sizes and durations are written as on the command line: `512m`, `1h30m`. Spec fields are also accepted. */
export interface TaskOptions extends Omit<RequestedSpec, 'command' | 'sync'> {
  readonly on?: string;
  readonly cpus?: number;
  readonly memory?: string;
  readonly disk?: string;
  readonly gpus?: number;
  /** A size, or `auto`. */
  readonly gpuMemory?: string;
  readonly timeout?: string;
  readonly grace?: string;
  readonly retries?: number;
  /** `NAME:PATH` */
  readonly volume?: readonly string[];
  readonly mount?: readonly string[];
  readonly cache?: readonly string[];
  readonly output?: readonly string[];
  /** Sends this directory, or the current one if true. */
  readonly sync?: boolean | string;
}

/** Returns a spec for `submitTask`, `submitArray` or a service. Throws like `syncDirectory`. */
export async function taskSpec(
  client: MusterClient,
  command: readonly string[],
  options: TaskOptions = {},
): Promise<RequestedSpec> {
  const {
    on,
    cpus,
    memory,
    disk,
    gpus,
    gpuMemory,
    timeout,
    grace,
    retries,
    volume,
    mount,
    cache,
    output,
    sync,
    ...spec
  } = options;
  const onSkipped = (paths: readonly string[]) =>
    // oxlint-disable-next-line eslint/no-restricted-properties -- the program decides how warnings appear
    process.emitWarning(`not synced: ${paths.join(', ')}`);
  return {
    ...spec,
    command: [...command],
    resources: {
      ...spec.resources,
      ...(cpus !== undefined && { cpus }),
      ...(gpus !== undefined && { gpus }),
      ...(memory !== undefined && { memory_bytes: parseSize(memory) }),
      ...(disk !== undefined && { disk_bytes: parseSize(disk) }),
      ...gpuMemoryFields(
        gpuMemory === undefined || gpuMemory === 'auto' ? gpuMemory : parseSize(gpuMemory),
      ),
    },
    ...(on !== undefined && { requirements: { ...spec.requirements, node: on } }),
    ...(timeout !== undefined && { timeout_ms: parseDuration(timeout) }),
    ...(grace !== undefined && { grace_ms: parseDuration(grace) }),
    ...(retries !== undefined && { max_retries: retries }),
    ...(volume && { volumes: volume.map(parseVolume) }),
    ...(mount && { mounts: mount.map(parseMount) }),
    ...(cache && { caches: [...cache] }),
    ...(output && { outputs: [...output] }),
    ...(sync && {
      sync: (await syncDirectory(client, sync === true ? '.' : sync, { onSkipped })).sync,
    }),
  };
}
