/** Resource limits of the mcp feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const mcpLimits = {
  /**
   * Characters in one text returned to an MCP client. A longer text is truncated and marked as
   * such.
   */
  mcpTextLengthMax: 50_000,
} as const;
