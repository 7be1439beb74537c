import type { ErrorData } from '../../lib/errors.ts';

/**
 * What a daemon tells whoever started it while it comes up: in the same process through a callback, else
 * as one JSON object per line on the file descriptor that `MUSTER_READY_FD` names. `ready` and `error`
 * are the last there; after `ready` everything else is asked for over the local socket.
 */
export type DaemonReport =
  /** It waits for somebody to approve it, who must see the same six digits. */
  | { readonly digits: string; readonly cluster: string }
  /** A machine asks to be let in; the same six digits are shown there. Comes after `ready`. */
  | {
      readonly request: {
        readonly name: string;
        readonly address: string;
        readonly digits: string;
      };
    }
  /** `created`: this very start made a new cluster. `node`: its name. `warning`: what its owner must know. */
  | {
      readonly ready: true;
      readonly created: boolean;
      readonly node: string;
      readonly warning?: string;
    }
  | { readonly error: ErrorData };
