/** The control link message for a node's disk usage. */
import { BuildOptions } from '../../../domain/runtimes/build-options.ts';
import { Sha256 } from '../../../domain/tasks/spec.ts';
import { nullable, optional, Type } from '../../../lib/schema.ts';
import { defineMessages, SafeCount, text } from '../../../platform/link/model/define-messages.ts';

/** A node reports only its largest entries, so that the response fits on a line. */
export const diskEntriesMax = 2000;

/** The messages by type. */
export const diskMessages = defineMessages({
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
          entries: Type.Array(
            Type.Object({ path: text(512), bytes: SafeCount, name: Type.Optional(text(4096)) }),
            { maxItems: diskEntriesMax },
          ),
        }),
      ),
    }),
  },
});
