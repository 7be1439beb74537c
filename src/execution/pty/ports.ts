/** Interfaces for running commands on pseudo-terminals. */

import type { Readable, Writable } from 'node:stream';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';

/** Size of a terminal in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** An extra file descriptor that a command inherits. */
export type CommandDescriptor =
  /** A pipe from which the text can be read once. */
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'file'; readonly path: string }
  /** The parent of a process's user namespace. */
  | { readonly kind: 'parent-user-namespace'; readonly pid: number };

/** What the standard streams of a command in an attempt are connected to. `check` is a health check. */
export type EntryMode = 'terminal' | 'pipes' | 'check';

/** A request to run a command in an attempt. See `Driver.enter`. */
export interface Entry extends ExecSettings {
  readonly command: readonly string[];
  readonly mode: EntryMode;
}

/** A program to run on a terminal of its own, or with pipes. */
export interface TerminalCommand {
  /** Program and arguments. */
  readonly argv: readonly [string, ...string[]];
  /** The complete environment. */
  readonly env: Readonly<Record<string, string>>;
  readonly directory: string;
  /**
   * Replaces the terminal with three pipes. The end of `Pty.input` is then the end of stdin, and
   * `Pty.output` has the format of output-frames.ts.
   */
  readonly hasPipes?: boolean;
  /** Background processes outlive the session, as under sshd, because they end with their attempt. */
  readonly isInAttempt?: boolean;
  /** Descriptors 3, 4 and so on. All others are closed. */
  readonly descriptors?: readonly CommandDescriptor[];
  /**
   * Allocates the terminal in the sandbox that contains process `pid`, and gives it to `uid`. The
   * terminal then has a device name in that sandbox, as tty(1) requires.
   */
  readonly within?: { readonly pid: number; readonly uid: number };
  /** Whether this is the attempt's main command. See `Launch.terminal`. */
  readonly isMainCommand?: boolean;
}

export interface PtyExit {
  /** 0–255, or null if the command was killed by a signal. */
  readonly exitCode: number | null;
  readonly signal: string | null;
}

/** A command on a terminal. */
export interface Pty {
  /** The terminal's name below /dev, such as `pts/5`. Empty for pipes. */
  readonly name: string;
  /** The terminal's output. If it is not read, the command blocks on its next write. */
  readonly output: Readable;
  /** The terminal's keyboard input. */
  readonly input: Writable;
  resize(size: TerminalSize): void;
  /** Resolves when the session has ended. */
  readonly ended: Promise<PtyExit>;
  /** Hangs up and terminates the session's processes; see `TerminalCommand.isInAttempt`. Idempotent. */
  close(): Promise<void>;
}

export interface PtyOpener {
  /**
   * Resolves when the command is running. Rejects with UNAVAILABLE if no terminal can be opened.
   */
  open(command: TerminalCommand, size: TerminalSize): Promise<Pty>;
}
