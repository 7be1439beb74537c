/** Resource limits of shared code. Each feature has its own `limits.ts`. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const limits = {
  /**
   * Size of a text file that the CLI or a client reads, such as a task file, a dependency file or an ignore
   * file, unless it has a limit of its own. A larger file is rejected.
   */
  textFileBytesMax: 4 << 20,
  /** Size of a task file in JSON or JSON Lines. A larger file is rejected. */
  taskFileBytesMax: 32 << 20,
  /** Time for a TLS handshake on the API, control link and gateway ports. The connection then closes. */
  handshakeMsMax: 10_000,
  /**
   * TLS handshakes in progress on one port. On the memory port, a handshake includes authentication. At
   * the limit, the oldest one from the address with the most handshakes is closed.
   */
  handshakesMax: 1024,
  /**
   * Failed or abandoned TLS handshakes per second from one address on one port. Above this rate, new
   * connections from the address are closed before their handshake.
   */
  failedHandshakesPerSecond: 100,
  /** Failed handshakes from one address before `failedHandshakesPerSecond` applies. */
  failedHandshakesBurst: 500,
  /**
   * Credentials from one address that a memory server checks at once. Further
   * ones wait.
   */
  authChecksPerAddressMax: 10,
  /** Credentials from all addresses that one such server checks at once. Further ones wait. */
  authChecksMax: 250,
  /** Time for which a rejected credential still counts as being checked, which throttles guessing. */
  authFailureDelayMs: 2000,
  /**
   * Addresses per minute for which one listener logs a rejected client. Further addresses share one log
   * entry per minute.
   */
  loggedAddressesMax: 64,
  /**
   * Multicast DNS packets that a gateway reads from one address, plus its unicast responses to that
   * address, per second. Further packets are dropped.
   */
  mdnsPacketsPerSecond: 200,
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
