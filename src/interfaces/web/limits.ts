/** Resource limits of the web feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const webLimits = {
  /**
   * Concurrent `/api/v1/commands` commands per controller. Further requests are rejected with HTTP
   * 429.
   */
  commandsMax: 16,
  /** Concurrent `/api/v1/commands` commands per caller. */
  commandsPerCallerMax: 8,
  /** Resident memory of the process of an `/api/v1/commands` command. A larger one is killed. */
  commandMemoryBytesMax: 256 << 20,
  /** Time after which an `/api/v1/commands` command is interrupted. */
  commandMs: 3_600_000,
  /** Arguments in an `/api/v1/commands` command. */
  commandArgumentsMax: 256,
  /** Length of one argument of an `/api/v1/commands` command. */
  commandArgumentLengthMax: 4096,
  /**
   * Characters of output from an `/api/v1/commands` command. A command that prints more is
   * terminated.
   */
  commandOutputLengthMax: 32 << 20,
} as const;
