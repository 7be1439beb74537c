/** Bounds of what is read from the network. Past any of them a message is refused as malformed. */
export const wireLimits = {
  /** Maps and arrays inside each other; the deepest real message (Serf's push/pull) has 5. */
  depthMax: 8,
  /** Entries of one map or array. memberlist allows 2^20 nodes in one push/pull. */
  countMax: 1 << 20,
  /** Compressed, compound and checksummed wrappings inside each other; real packets have 3. */
  wrapDepthMax: 4,
  /** Messages in one packet, over all compounds in it. */
  packetMessagesMax: 1024,
  /** One datagram, after decompression. */
  packetBytesMax: 1 << 16,
  /** One message on a stream, encrypted or decompressed (memberlist: 20 MiB). */
  streamBytesMax: 20 << 20,
  /** Bytes of the label that keeps clusters on one network apart. */
  labelBytesMax: 255,
} as const;

/** Every bound of the membership plane, with what happens at it. */
export const swimLimits = {
  /** Members known at once. Past it, unknown nodes are not taken in; `counters.tooManyMembers` tells. */
  membersMax: 10_000,
  /** Length of a member's name in characters. Messages about longer ones are dropped. */
  nameLengthMax: 256,
  /** Tags of one member as bytes (memberlist's MetaMaxSize). More is refused when set, dropped when read. */
  metaBytesMax: 512,
  /**
   * How far others may raise the incarnation of a member at once. What is beyond is not believed: its 32 bits
   * would soon be at their end, and the member could contradict nobody any more.
   */
  incarnationLeapMax: 2 ** 20,
  /** How fast it may be raised beyond that. */
  incarnationLeapPerSecond: 256,
  /** Messages that wait to be gossiped, per queue. Past it those sent most often go first. */
  broadcastsMax: 4096,
  /** Pings on behalf of others that wait for their answer. Past it further ones are not done. */
  relayedPingsMax: 1024,
  /** Exchanges of states that wait for their answer. Past it no new ones are begun. */
  exchangesMax: 256,
  /** One datagram, so that it passes without fragmentation, unless larger user events are allowed. */
  packetBytesMax: 1400,
  /** Messages taken from one queue for one packet: a packet holds 255, from four queues and its own. */
  takenMax: 60,
} as const;

/** Every bound of the Serf layer, with what happens at it. */
export const serfLimits = {
  /** A user event as encoded, by default. A larger one is refused when sent. */
  userEventBytesDefault: 512,
  /** The largest a cluster may allow for user events. */
  userEventBytesMax: 9 * 1024,
  /** A query as encoded. A larger one is refused when sent. */
  queryBytesMax: 1024,
  /** A response to a query as encoded. A larger one is refused when sent. */
  queryResponseBytesMax: 1024,
  /** Lamport times of which events (and queries) are remembered, so that none is taken twice. */
  recentTimes: 512,
  /** Events or queries remembered per Lamport time; more are dropped. */
  recentPerTime: 64,
  /**
   * How far others may move a Lamport clock at once. Messages from beyond are dropped while the clock
   * follows: it is with the others within a minute, and at its end in 17 years.
   */
  clockLeapMax: 2 ** 30,
  /** How fast the clock follows beyond that. */
  clockLeapPerSecond: 2 ** 24,
  /** Queries of ours that are open at once. Past it: RESOURCE_EXHAUSTED. */
  openQueriesMax: 256,
  /** Intents remembered of nodes that are not known yet. Past it the oldest is forgotten. */
  intentsMax: 4096,
  /** Keys named in one answer to `list-keys`; each takes up to 44 characters. */
  listedKeysMax: 16,
  /** Filters of one query; one with more is not for us. */
  filtersMax: 16,
  /** Instructions of one compiled tag expression; a longer one matches nothing. */
  expressionSizeMax: 2000,
  /** A relayed message is refused when its query asks for more copies. */
  relayFactorMax: 255,
} as const;
