/** The control link messages for a node's disk usage. */
import { FileSystems } from '../../../domain/nodes/inventory.ts';
import { BuildOptions } from '../../../domain/runtimes/build-options.ts';
import { Sha256 } from '../../../domain/tasks/spec.ts';
import { nullable, optional, Type } from '../../../lib/schema.ts';
import { defineMessages, SafeCount, text } from '../../../platform/link/model/define-messages.ts';

/** A node reports only its largest entries, so that the response fits on a line. */
export const diskEntriesMax = 2000;

/** The paths whose file systems one node measures. It ignores further ones. */
export const dataPathsMax = 200;

/** The messages by type. */
export const diskMessages = defineMessages({
  /** The node's paths that stored work writes to. Sent when a control link opens and on every change. */
  data_paths: {
    data: { paths: Type.Array(text(4096), { maxItems: dataPathsMax }) },
    isResentOnRegister: true,
  },

  /** Starts a measurement, unless one is running. The request is repeated while `usage` is null. */
  disk_request: {
    data: optional({
      /** If present, the node first deletes its cached files and all images except these. */
      prune_except: Type.Array(
        Type.Object({
          name: text(4096),
          account: text(512),
          ...optional({ archive: Sha256, build: BuildOptions }),
        }),
      ),
    }),
    response: Type.Object({
      usage: nullable(
        Type.Object({
          total_bytes: SafeCount,
          free_bytes: SafeCount,
          file_systems: FileSystems,
          entries: Type.Array(
            Type.Object({ path: text(512), bytes: SafeCount, name: Type.Optional(text(4096)) }),
            { maxItems: diskEntriesMax },
          ),
        }),
      ),
    }),
  },
});
