/**
 * IPC messages between the daemon and a terminal's helper process. The helper's stdin and stdout
 * carry the terminal's input and output.
 */
import type { PtyExit, TerminalCommand, TerminalSize } from './ports.ts';

export type ToHelper =
  | {
      readonly kind: 'run';
      readonly command: TerminalCommand;
      readonly size: TerminalSize;
      readonly mark: string;
    }
  | { readonly kind: 'resize'; readonly size: TerminalSize };

export type FromHelper =
  /** `terminal` is the device name, such as `pts/5`. */
  | { readonly kind: 'started'; readonly terminal: string }
  | { readonly kind: 'failed'; readonly problem: string }
  | { readonly kind: 'ended'; readonly exit: PtyExit };

/** The environment variable that identifies a terminal's processes, even after they detach. */
export const terminalVariable = 'MUSTER_TERMINAL';
