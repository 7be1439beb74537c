/** The progress reports that a starting daemon sends to its parent. */
import type { ErrorData } from '../../lib/errors.ts';

/**
 * Delivered through a callback in the same process, or as one JSON object per line on the file
 * descriptor in `MUSTER_READY_FD`. On that descriptor, `ready` or `error` is the last report;
 * further information is available on the local socket.
 */
export type DaemonReport =
  /**
   * The node's join request awaits approval. The approver compares these six verification digits.
   */
  | { readonly digits: string; readonly cluster: string }
  /**
   * Another machine has requested to join, and displays these verification digits. Sent after
   * `ready`.
   */
  | {
      readonly request: {
        readonly name: string;
        readonly address: string;
        readonly digits: string;
      };
    }
  /**
   * `created`: this start created a new cluster. `node`: the node's name. `warning`: a message for
   * its owner.
   */
  | {
      readonly ready: true;
      readonly created: boolean;
      readonly node: string;
      readonly warning?: string;
    }
  | { readonly error: ErrorData };
