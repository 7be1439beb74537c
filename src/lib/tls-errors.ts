/** Converts TLS handshake failures to actionable errors. */
import { type ErrorCode, MusterError } from './errors.ts';

type ErrorMapping = readonly [code: ErrorCode, message: string, suggestion: string];

const notYetValid: ErrorMapping = [
  'UNAUTHENTICATED',
  'a certificate is not valid yet: the clocks of the two machines disagree',
  'compare `date -u` on both machines; if the clocks are right now, join the cluster again: muster join',
];
const expired: ErrorMapping = [
  'UNAUTHENTICATED',
  'a certificate has expired, or the clock of a machine is ahead',
  'compare `date -u` on both machines; if the clocks are right, join the cluster again: muster join',
];
const foreignAuthority: ErrorMapping = [
  'UNAUTHENTICATED',
  'the remote machine does not belong to this cluster',
  "check the address; if the cluster's CA was replaced, join again (muster leave --force, then muster join) or create a new API key",
];
const rejectedByPeer: ErrorMapping = [
  'UNAUTHENTICATED',
  "the peer rejected this machine's certificate",
  'if this node was removed from the cluster, run: muster join --new-identity; otherwise compare the clocks',
];
const notTls: ErrorMapping = [
  'UNAVAILABLE',
  'the server at this address is not a Muster TLS endpoint',
  'check the address and the port',
];

/** Maps OpenSSL verification codes, Node.js error codes and TLS alerts from the peer. */
const mappings: Readonly<Record<string, ErrorMapping>> = {
  CERT_NOT_YET_VALID: notYetValid,
  CERT_HAS_EXPIRED: expired,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: foreignAuthority,
  UNABLE_TO_GET_ISSUER_CERT: foreignAuthority,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: foreignAuthority,
  DEPTH_ZERO_SELF_SIGNED_CERT: foreignAuthority,
  SELF_SIGNED_CERT_IN_CHAIN: foreignAuthority,
  CERT_SIGNATURE_FAILURE: foreignAuthority,
  CERT_UNTRUSTED: foreignAuthority,
  CERT_REJECTED: foreignAuthority,
  INVALID_CA: foreignAuthority,
  INVALID_PURPOSE: foreignAuthority,
  ERR_TLS_CERT_ALTNAME_INVALID: [
    'UNAUTHENTICATED',
    "the server's certificate does not match this address",
    'use one of its names or addresses in `muster nodes list`, or its node name with the domain',
  ],
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED: expired,
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA: rejectedByPeer,
  ERR_SSL_SSLV3_ALERT_BAD_CERTIFICATE: rejectedByPeer,
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_UNKNOWN: rejectedByPeer,
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_REVOKED: rejectedByPeer,
  ERR_SSL_TLSV1_ALERT_ACCESS_DENIED: rejectedByPeer,
  ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED: rejectedByPeer,
  ERR_SSL_WRONG_VERSION_NUMBER: notTls,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: notTls,
};

/**
 * Converts a TLS handshake failure to a `MusterError`.
 * @param failure The socket's error, or the value of `TLSSocket.authorizationError`.
 * @returns Undefined if it is not a known TLS failure. `toMusterError` handles network errors.
 */
export function tlsError(failure: unknown): MusterError | undefined {
  if (failure instanceof MusterError) return failure;
  const text = failure instanceof Error ? failure.message : String(failure);
  const code = failure instanceof Error && 'code' in failure ? String(failure.code) : text;
  const mapping = Object.hasOwn(mappings, code) ? mappings[code] : undefined;
  if (!mapping) return undefined;
  const [musterCode, message, suggestion] = mapping;
  const details = text === code ? code : `${code}: ${text}`;
  return new MusterError(musterCode, message, { details, suggestion, cause: failure });
}
