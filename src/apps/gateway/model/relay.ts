/**
 * The relay protocol, with which the leader connects two gateways that cannot connect to each other.
 *
 * Both nodes connect to the leader's HTTPS port with mutual TLS and send one line. The initiator sends
 * `to NODE_ID`. The leader sends that node a `relay_request`, which sends `accept RELAY_ID`. The leader
 * replies `+` to both, and then copies bytes. These bytes are an ordinary tunnel, which it cannot decrypt.
 */

/** The ALPN name. */
export const relayProtocol = 'muster-relay/1';
export const relayConnectedLine = '+\n';
export const relayLineBytesMax = 80;
/** Timeout for each step, which may cross the internet. */
export const relayTimeoutMs = 10_000;
/** Stands for the gateway address of an outbound-only node in the routing table. */
export const relayedGateway = 'relay';
