/** The response headers and timing with which a client continues across a change of leader. */

/**
 * Set to `true` on an UNAVAILABLE response that a change of leader may have caused. The client should
 * repeat the request if it is idempotent. The header is absent if the cluster has one controller, or
 * if the request has already waited for a leader.
 */
export const shouldRetryHeader = 'muster-should-retry';

/**
 * The comma-separated `host:port` addresses of all controllers. Set on responses to authenticated
 * callers if the cluster has several controllers, and on every response of a worker's HTTPS port.
 */
export const controllersHeader = 'muster-controllers';

/** How long a node holds a request for a leader, and a client retries. A failover takes less than 20 s. */
export const failoverMsMax = 25_000;
