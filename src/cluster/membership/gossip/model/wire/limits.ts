/** Size and rate limits of the gossip stack. */

/** Limits on network input. A message that exceeds any of them is rejected as malformed. */
export const wireLimits = {
  /**
   * Nesting depth of maps and arrays. The deepest real message, Serf's push/pull state, has 5
   * levels.
   */
  depthMax: 8,
  /** Entries in one map or array. memberlist allows 2^20 nodes in one push/pull. */
  countMax: 1 << 20,
  /** Nesting depth of compressed, compound and checksummed messages. Real packets have 3 levels. */
  wrapDepthMax: 4,
  /** Messages in one packet, counted across all of its compound messages. */
  packetMessagesMax: 1024,
  /** Size of one datagram after decompression. */
  packetBytesMax: 1 << 16,
  /** Size of one stream message, encrypted or decompressed (20 MiB, as in memberlist). */
  streamBytesMax: 20 << 20,
  /** Size of the label that separates clusters on one network. */
  labelBytesMax: 255,
} as const;

/** Limits of the SWIM layer, and what happens when each is reached. */
export const swimLimits = {
  /**
   * Known members. At the limit, new nodes are ignored and counted in `counters.tooManyMembers`.
   */
  membersMax: 10_000,
  /** Length of a member name in characters. Messages with longer names are dropped. */
  nameLengthMax: 256,
  /**
   * Encoded size of a member's tags (memberlist's MetaMaxSize). Larger tags are rejected when set
   * and dropped when received.
   */
  metaBytesMax: 512,
  /**
   * Largest jump in a member's incarnation that is accepted at once. Larger jumps are ignored,
   * because a member whose 32-bit incarnation is exhausted can no longer refute suspicions.
   */
  incarnationLeapMax: 2 ** 20,
  /** Sustained rate at which a member's incarnation may increase. */
  incarnationLeapPerSecond: 256,
  /** Pending broadcasts per queue. At the limit, the most transmitted message is dropped. */
  broadcastsMax: 4096,
  /** Pending indirect pings on behalf of other nodes. Further requests are ignored. */
  relayedPingsMax: 1024,
  /** Pending outgoing TCP exchanges, such as push/pull. Further exchanges fail immediately. */
  exchangesMax: 256,
  /**
   * Size of an outgoing datagram, chosen to avoid fragmentation. Allowing larger user events raises
   * it.
   */
  packetBytesMax: 1400,
  /**
   * Messages that one packet takes from each broadcast queue. A packet holds at most 255 messages,
   * which must cover its main message and the broadcasts of four queues.
   */
  takenMax: 60,
} as const;

/** Limits of the Serf layer, and what happens when each is reached. */
export const serfLimits = {
  /** Default limit on the encoded size of a user event. Sending a larger one fails. */
  userEventBytesDefault: 512,
  /** The highest value to which the user event size limit can be raised. */
  userEventBytesMax: 9 * 1024,
  /** Encoded size of a query. Sending a larger one fails. */
  queryBytesMax: 1024,
  /** Encoded size of a query response. Sending a larger one fails. */
  queryResponseBytesMax: 1024,
  /** Number of recent Lamport times for which events and queries are retained for deduplication. */
  recentTimes: 512,
  /** Events or queries retained per Lamport time. Further ones are dropped. */
  recentPerTime: 64,
  /**
   * Largest jump of a Lamport clock that is accepted at once. Messages further ahead are dropped
   * while the clock catches up. A clock catches up with its peers within a minute, and takes 17
   * years to overflow.
   */
  clockLeapMax: 2 ** 30,
  /** Sustained rate at which a Lamport clock catches up. */
  clockLeapPerSecond: 2 ** 24,
  /** Concurrent outgoing queries. Further ones fail with RESOURCE_EXHAUSTED. */
  openQueriesMax: 256,
  /** Buffered intents for unknown nodes. At the limit, the oldest is evicted. */
  intentsMax: 4096,
  /** Keys in one `list-keys` response. Each takes up to 44 characters. */
  listedKeysMax: 16,
  /** Filters per query. A query with more filters does not match this node. */
  filtersMax: 16,
  /** Instructions in one compiled tag expression. A longer expression matches nothing. */
  expressionSizeMax: 2000,
  /** Relay factor of an outgoing query. Higher values are reduced to this. */
  relayFactorMax: 255,
} as const;
