/** The interface to the processes of one attempt, which each operating system implements. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import type { AttemptSignal } from './model/protocol.ts';

export interface TreeUsage {
  readonly processes: number;
  readonly cpuMs: number;
  readonly memoryBytes: number;
}

/** A command and all of its descendants. A runner process has exactly one. */
export interface ProcessTree {
  /** A command that cannot be started is reported by the child's `error` event, or by a throw. */
  spawn(
    command: readonly string[],
    workDirectory: string,
    env: Readonly<Record<string, string>>,
  ): ChildProcessWithoutNullStreams;
  /** Signals every process. Returns true if the system has no signals, so they were terminated instead. */
  signal(signal: AttemptSignal): boolean;
  /** The command's full exit code, if the runtime would truncate it. Call this after the command's exit. */
  exitCode?(): number | undefined;
  setPaused(isPaused: boolean): void;
  measure(): TreeUsage;
}
