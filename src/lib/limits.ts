/** Resource limits of shared code. Each feature has its own `limits.ts`. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const limits = {
  /**
   * Inbound gossip streams. At the limit, the oldest stream from the address with the most streams
   * is closed.
   */
  gossipStreamsMax: 256,
  /**
   * Total size of incomplete messages on inbound gossip streams. At the limit, the oldest stream
   * from the address that sent the most is closed.
   */
  gossipUnreadBytesMax: 24 << 20,
  /**
   * Disk space that task files must leave free on a controller (5% of the disk if that is less).
   * Files that would use this space are rejected.
   */
  blobsKeepFreeBytes: 16 << 20,
  /**
   * Free disk space that a controller needs to build the standalone executable. With less space, it
   * does not build one.
   */
  programFreeBytesMin: 512 << 20,
  /** Size of one terminal input or output message. A larger message closes the connection. */
  terminalMessageBytesMax: 1 << 20,
} as const;
