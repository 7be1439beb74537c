/** Resource limits of the API server, control link and store. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const platformLimits = {
  /**
   * Pending requests from one node. Further requests are rejected, and the control link is closed
   * if they continue.
   */
  linkPendingRequestsMax: 2000,
  /**
   * Send backlog of one control link. Above the limit, the node is assigned no work until the
   * backlog drains.
   */
  linkBacklogBytesMax: 4 << 20,
  /**
   * Authenticated control links. At the limit, the oldest link of the node with the most links is
   * closed.
   */
  linksMax: 20_000,
  /**
   * Control links per node. A node normally has one, or two during renewal. At the limit, its
   * oldest link is closed.
   */
  linksPerNodeMax: 8,
  /**
   * Milliseconds per second that a controller spends processing one node's messages, after an
   * initial burst. Above this rate, the node's links are paused so that other nodes are served.
   * Messages are delayed, not lost.
   */
  linkProcessingMsPerSecond: 500,
  /** Burst allowance, in milliseconds, for `linkProcessingMsPerSecond`. */
  linkProcessingBurstMs: 50,
  /**
   * Total size of the JSON request bodies that one API server is receiving. At the limit, the
   * oldest request of the client that is sending the most is aborted.
   */
  inFlightRequestBytesMax: 256 << 20,
  /** Size of a request body on endpoints that need no authentication, such as sign-in and join. */
  unauthenticatedRequestBytesMax: 64 << 10,
  /**
   * Attempts retained in a task's history; the oldest are deleted first. Services restart
   * indefinitely, so they can reach this limit.
   */
  retainedAttemptsMax: 200,
  /**
   * Attempt deletion messages queued for disconnected nodes. At the limit, the oldest is dropped.
   */
  offlineNodeMessagesMax: 10_000,
  /** Length of a service name, which is a DNS label. */
  serviceNameLengthMax: 63,
  /** Entries in a gateway's access log. The oldest are dropped first. */
  accessLogEntriesMax: 1000,
  /** Maximum password length in characters. */
  passwordLengthMax: 256,
  /**
   * Connections per HTTPS server. At the limit, the oldest connection from the address with the
   * most connections is closed.
   */
  httpConnectionsMax: 4096,
  /** Concurrent requests on one HTTP/2 connection. Further requests wait in the client. */
  http2StreamsMax: 128,
  /**
   * Concurrent HTTP/2 requests across all connections of one API server or gateway. At the limit,
   * the oldest request from the address with the most requests is aborted.
   */
  http2RequestsMax: 4096,
  /**
   * Pipelined requests queued on one HTTP/1.1 connection. Above the limit, the connection is
   * closed.
   */
  pipelinedRequestsMax: 16,
  /**
   * Concurrent API requests that a node forwards to a controller (half of `httpConnectionsMax`). At
   * the limit, the oldest request from the address with the most requests is aborted.
   */
  forwardedCallsMax: 2048,
  /**
   * HTTP/2 body data that an API server or gateway buffers for slow receivers. At the limit, the
   * oldest request from the address with the most buffered data is aborted.
   */
  http2BodyBytesMax: 128 << 20,
  /** HTTP/2 body data buffered for one address. See `http2BodyBytesMax`. */
  http2BodyBytesPerAddressMax: 64 << 20,
  /** Writes queued for the controller's disk. Further writes are rejected with HTTP 429. */
  queuedWritesMax: 250_000,
  /**
   * Disk space that a controller reserves (5% of the disk if that is less) so that it can still
   * start, store results and delete data when the disk is full. New tasks are rejected when only
   * the reserve is left.
   */
  storeReserveBytes: 8 << 20,
} as const;
