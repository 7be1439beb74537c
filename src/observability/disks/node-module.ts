/** Node module that measures and frees disk space. Both can take longer than a request may. */

import type { DiskUsage } from '../../core/task-files/ports/disk-usage.ts';
import type { FileSystemUsage } from '../../domain/nodes/inventory.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { writtenHostPathsOf } from '../../domain/tasks/storage-spec.ts';
import type { NeededImage, NodeImages } from '../../execution/ports.ts';
import { errorText, MusterError, succeeds } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { classify } from './model/kinds.ts';
import { dataPathsMax, diskEntriesMax } from './model/link-messages.ts';

/** How long a request waits for the result, and a result for its request. It is below the link's timeout. */
const waitMs = 5000;
const fileSystemsIntervalMs = 20_000;

export interface DiskAdapters {
  readonly images: NodeImages;
  /** Absent on Windows and macOS. */
  readonly diskUsage?: DiskUsage;
  /** Describes the file system of the attempts directory. */
  diskSpace(this: void): Promise<{ readonly total_bytes: number; readonly free_bytes: number }>;
}

interface DisksDeps {
  pruneCachedFiles(this: void): Promise<void>;
  shares(this: void): Shares;
  /** The specs of the node's attempts. */
  specs(this: void): readonly TaskSpec[];
}

export function disksModule(
  { clock, log }: NodeContext,
  { images, diskUsage, diskSpace }: DiskAdapters,
  { pruneCachedFiles, shares, specs }: DisksDeps,
) {
  /** See `data_paths`. */
  let storedPaths: readonly string[] = [];
  let fileSystems: readonly FileSystemUsage[] = [];
  let measurements: Repeater | undefined;

  async function measureFileSystems(): Promise<readonly FileSystemUsage[]> {
    const written = specs().flatMap(writtenHostPathsOf);
    const paths = new Set([...(shares().directories ?? []), ...storedPaths, ...written]);
    fileSystems = (await diskUsage?.fileSystems([...paths].slice(0, dataPathsMax))) ?? [];
    return fileSystems;
  }

  async function run(needed: readonly NeededImage[] | undefined) {
    // Nothing may be awaited before `prune`, which holds back the pulls of tasks that `needed` omits.
    if (needed)
      await Promise.all([
        images.prune(needed, async (kept) => await diskUsage?.pruneImages(kept)),
        pruneCachedFiles(),
      ]);
    const largest = ((await diskUsage?.measure()) ?? [])
      .toSorted((a, b) => b.bytes - a.bytes)
      .slice(0, diskEntriesMax);
    const entries = largest.map(async ({ path, bytes, name: given }) => {
      const { kind, id } = classify(path);
      const name = given ?? (kind === 'image' ? await images.nameOf(id) : undefined);
      return { path, bytes, ...(name && { name }) };
    });
    return {
      entries: await Promise.all(entries),
      ...(await diskSpace()),
      file_systems: [...(await measureFileSystems())],
    };
  }

  /** The work that is running, or whose result no request has collected. */
  let current: ReturnType<typeof run> | undefined;
  let isPruning = false;
  const forget = (work: typeof current) => {
    if (current === work) [current, isPruning] = [undefined, false];
  };

  const module: NodeModule = {
    async start() {
      if (diskUsage === undefined) return;
      measurements = repeat(
        clock,
        () => measureFileSystems().then(() => fileSystemsIntervalMs),
        (error) => {
          log.warn('cannot measure the file systems', { problem: errorText(error) });
          return fileSystemsIntervalMs;
        },
      );
    },
    stop: async () => await measurements?.stop(),
    linkHandlers: {
      data_paths({ paths }) {
        storedPaths = paths;
        measurements?.wake();
      },
      async disk_request({ prune_except: needed }) {
        if (needed && isPruning)
          throw new MusterError('CONFLICT', 'the node is already being pruned');
        if (needed || !current) {
          const started = run(needed);
          [current, isPruning] = [started, needed !== undefined];
          void succeeds(started).then(() => clock.after(waitMs, () => forget(started)));
        }
        const work = current;
        const late = Promise.withResolvers<null>();
        const cancel = clock.after(waitMs, () => late.resolve(null));
        const outcome = await Promise.race([succeeds(work), late.promise]).finally(cancel);
        if (outcome === null) return { usage: null };
        forget(work);
        return { usage: await work };
      },
    },
  };
  return { ...module, fileSystems: () => fileSystems };
}
