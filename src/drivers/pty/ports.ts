import type { Readable, Writable } from 'node:stream';

/** Size of a terminal in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** What a command finds open besides its terminal. */
export type CommandDescriptor =
  /** Reading it yields the text, once. */
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'file'; readonly path: string }
  /** The parent of a process's user namespace. */
  | { readonly kind: 'parent-user-namespace'; readonly pid: number };

/** A program to run on a terminal of its own. */
export interface TerminalCommand {
  /** Program and arguments. */
  readonly argv: readonly [string, ...string[]];
  /** Its environment, complete. */
  readonly env: Readonly<Record<string, string>>;
  readonly directory: string;
  /** Descriptors 3, 4, …; every other one is closed. */
  readonly descriptors?: readonly CommandDescriptor[];
  /** Its terminal is one of the sandbox that this process is in, so that it has a name there: see tty(1). */
  readonly within?: { readonly pid: number; readonly uid: number };
  /** It is what its attempt is for: see `Launch.terminal`. */
  readonly isWhole?: boolean;
}

export interface PtyExit {
  /** 0–255; null: ended by a signal. */
  readonly exitCode: number | null;
  readonly signal: string | null;
}

/** A command on a terminal. */
export interface Pty {
  /** What the terminal shows. While nobody reads, the command waits in its next write. */
  readonly output: Readable;
  /** What is typed. */
  readonly input: Writable;
  resize(size: TerminalSize): void;
  /** Resolves when the command and all that it started are gone. */
  readonly ended: Promise<PtyExit>;
  /** Hangs up: every process that was started on the terminal is ended. Idempotent. */
  close(): Promise<void>;
}

export interface PtyOpener {
  /** Resolves when the command runs. Rejects with UNAVAILABLE (no terminal can be had here). */
  open(command: TerminalCommand, size: TerminalSize): Promise<Pty>;
}
