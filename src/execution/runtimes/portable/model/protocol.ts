/** The messages between the portable driver and a runner, and the files that a runner writes. */

export type AttemptSignal = 'SIGTERM' | 'SIGKILL' | 'SIGINT' | 'SIGHUP' | 'SIGUSR1' | 'SIGUSR2';

/** Written before the command starts, so an attempt without this file has never run. */
export const claimFile = 'supervisor.json';
/** Written when every process has exited and the logs are complete. */
export const exitFile = 'exit.json';

export interface Claim {
  /** The runner's process id. */
  readonly pid: number;
  /** Unix time in milliseconds. */
  readonly startedAt: number;
}

/** It contains secrets, so it is sent over the runner's socket and never stored. */
export interface RunnerLaunch {
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly hasStdin: boolean;
  readonly outputBytes: number;
  readonly diskBytes: number | null;
  /** Null if the attempt has no lease. */
  readonly leaseMs: number | null;
}

export type Request =
  | { readonly kind: 'launch'; readonly launch: RunnerLaunch }
  | { readonly kind: 'adopt' | 'measure' | 'endStdin' }
  | { readonly kind: 'signal'; readonly signal: AttemptSignal }
  | { readonly kind: 'pause'; readonly isPaused: boolean }
  | { readonly kind: 'lease'; readonly remainingMs: number }
  | { readonly kind: 'stdin'; readonly base64: string };

export interface Response {
  readonly id: number;
  /** For `launch` and `adopt`, if the command is running. */
  readonly started?: { readonly startedAt: number; readonly ageMs: number };
  /** For `measure`. */
  readonly usage?: {
    readonly cpuMs: number;
    readonly memoryBytes: number;
    readonly memoryPeakBytes: number;
  };
  /** For `stdin`: the command has closed its standard input. */
  readonly isClosed?: boolean;
}
