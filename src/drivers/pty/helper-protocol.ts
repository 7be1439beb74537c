import type { PtyExit, TerminalCommand, TerminalSize } from './ports.ts';

/**
 * What a daemon and the helper of one terminal tell each other by messages between processes. The helper's
 * stdin and stdout are what is typed and shown.
 */
export type ToHelper =
  | {
      readonly kind: 'run';
      readonly command: TerminalCommand;
      readonly size: TerminalSize;
      readonly mark: string;
    }
  | { readonly kind: 'resize'; readonly size: TerminalSize };

export type FromHelper =
  /** `terminal`: its name, `pts/5`. */
  | { readonly kind: 'started'; readonly terminal: string }
  | { readonly kind: 'failed'; readonly problem: string }
  | { readonly kind: 'ended'; readonly exit: PtyExit };

/** The variable by which processes of a terminal are found again, wherever they went. */
export const terminalVariable = 'MUSTER_TERMINAL';
