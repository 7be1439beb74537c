/** Resource limits of the gateway feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const gatewayLimits = {
  /**
   * Services in the cluster. A single owner may use at most half of this limit.
   * Further services are rejected with HTTP 429.
   */
  servicesMax: 500,
  /** Published TCP and UDP ports, which every gateway forwards to services. */
  publishedPortsMax: 1000,
  /** Ports of replicas that one gateway reports as refusing connections. It ignores further ones. */
  reportedRefusalsMax: 200,
  /**
   * UDP sessions per gateway, for its own clients and again for those of other gateways. At the limit,
   * the address with the most sessions loses its longest idle one, preferably one whose client has sent
   * nothing since a reply.
   */
  udpSessionsMax: 1024,
  /** Time after a client's last datagram at which its UDP session ends. */
  udpIdleMsMax: 120_000,
  /** Concurrent DNS queries of a project member for external names. Further ones fail with SERVFAIL. */
  dnsQueriesMax: 64,
  /**
   * Client connections per gateway. At the limit, the oldest connection from the address with the
   * most connections is closed.
   */
  gatewayConnectionsMax: 4000,
  /**
   * Size of the headers of a request to a service, or of its response. The gateway returns HTTP 431
   * for a larger request and HTTP 502 for a larger response.
   */
  gatewayHeadBytesMax: 32 << 10,
  /**
   * Estimated memory of a gateway's requests that have over 4 KiB of headers, that have a body and wait
   * for a sleeping service, or that go to the model endpoint. At the limit, the oldest one from the address
   * that uses the most is aborted. If a body for a model reaches the limit, the newest gets HTTP 503 instead.
   * Such a body counts until its replica has received it.
   */
  gatewayRequestBytesMax: 128 << 20,
  /**
   * Connections to the leader's relay; each relayed tunnel has two. At the limit, the oldest connection of
   * the node that has the most is closed.
   */
  relayConnectionsMax: 2048,
  /** Timeout for receiving request headers at a gateway, which then returns HTTP 408. */
  gatewayHeadMsMax: 30_000,
  /** Idle timeout of a keep-alive connection to a gateway. */
  gatewayIdleMsMax: 120_000,
  /** Time for which a gateway holds a client while a sleeping service starts. It then returns HTTP 503. */
  gatewayHoldMsMax: 5 * 60_000,
  /** Model names that one service declares with `--model`. */
  modelsPerServiceMax: 16,
  /** Size of a request body at the model endpoint, which returns HTTP 413 for a larger one. */
  modelRequestBytesMax: 32 << 20,
  /** Paths of one service that need no sign-in (`--auth-exempt`). */
  exemptPathsMax: 16,
  /** Users and API keys that one service admits by name (`--auth-user`). */
  admittedUsersMax: 16,
  /**
   * API keys and sessions that gateways accept, half of each. At the limit, the oldest ones of the user
   * who has the most are omitted.
   */
  gatewayCredentialsMax: 2400,
  /** Domains given with `--domain`, and separately, certificates obtained by ACME. */
  domainsMax: 100,
  /** Size of a certificate chain from an ACME server. All chains must fit in one control link message. */
  acmeChainBytesMax: 6 << 10,
  /** Custom TLS certificates uploaded for services. Further uploads are rejected with HTTP 429. */
  customCertificatesMax: 16,
  /** Size of a custom certificate chain, and separately of its private key. */
  customCertificateBytesMax: 16 << 10,
  /** Host names in one custom certificate. A certificate with more is rejected with HTTP 400. */
  customCertificateHostsMax: 256,
  /** Characters of the path in an access log entry. A longer path is truncated. */
  accessPathLengthMax: 256,
  /** Characters of the HTTP method in an access log entry. A longer method is truncated. */
  accessMethodLengthMax: 32,
  /** Replicas per service. */
  serviceReplicasMax: 100,
} as const;
