import { type ErrorCode, MusterError } from './errors.ts';

type Meaning = readonly [code: ErrorCode, message: string, suggestion: string];

const notYetValid: Meaning = [
  'UNAUTHENTICATED',
  'a certificate is not valid yet: the clocks of the two machines disagree',
  'compare `date -u` on both machines; if the clocks are right now, join the cluster again: muster join',
];
const expired: Meaning = [
  'UNAUTHENTICATED',
  'a certificate has expired, or the clock of a machine is ahead',
  'compare `date -u` on both machines; if the clocks are right, join the cluster again: muster join',
];
const foreignAuthority: Meaning = [
  'UNAUTHENTICATED',
  'the machine that answers does not belong to this cluster',
  'check the address; if its CA was replaced meanwhile, join again (muster leave --force, then muster join) or make a new API key',
];
const refusedOurs: Meaning = [
  'UNAUTHENTICATED',
  'the other side refused the certificate of this machine',
  'was this node removed from the cluster? then: muster join --new-identity; else compare the clocks',
];
const notTls: Meaning = [
  'UNAVAILABLE',
  'something else than Muster answers at this address',
  'check the address and the port',
];

/** Codes of OpenSSL's verification, of Node, and of alerts sent by the peer. */
const meanings: Readonly<Record<string, Meaning>> = {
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
    'the certificate of the machine that answers is for another address',
    'use one of its names or addresses in `muster nodes list`, or its node name with the domain',
  ],
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED: expired,
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA: refusedOurs,
  ERR_SSL_SSLV3_ALERT_BAD_CERTIFICATE: refusedOurs,
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_UNKNOWN: refusedOurs,
  ERR_SSL_SSLV3_ALERT_CERTIFICATE_REVOKED: refusedOurs,
  ERR_SSL_TLSV1_ALERT_ACCESS_DENIED: refusedOurs,
  ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED: refusedOurs,
  ERR_SSL_WRONG_VERSION_NUMBER: notTls,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: notTls,
};

/**
 * What a failed TLS handshake means to a person.
 * @param failure the error of the socket, or what `TLSSocket.authorizationError` holds
 * @returns undefined when it is not about trust; `toMusterError` knows the codes of the network
 */
export function tlsError(failure: unknown): MusterError | undefined {
  if (failure instanceof MusterError) return failure;
  const text = failure instanceof Error ? failure.message : String(failure);
  const code = failure instanceof Error && 'code' in failure ? String(failure.code) : text;
  const meaning = Object.hasOwn(meanings, code) ? meanings[code] : undefined;
  if (!meaning) return undefined;
  const [ours, message, suggestion] = meaning;
  const details = text === code ? code : `${code}: ${text}`;
  return new MusterError(ours, message, { details, suggestion, cause: failure });
}
