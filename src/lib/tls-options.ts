/** The TLS settings shared by all servers that accept TLS 1.2: the API, the gateway and remote memory. */

/** TLS 1.2 suites with forward secrecy and AEAD. All TLS 1.3 suites have both and need no list. */
const ciphers = [
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  // Custom certificates for services can have RSA keys.
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':');

/** Returns the options for `tls.createSecureContext` or `tls.createServer`. */
export function tlsServerOptions(credentials: {
  readonly keyPem: string;
  readonly certificatePem: string;
  readonly caPem: string;
}) {
  const { keyPem: key, certificatePem: cert, caPem: ca } = credentials;
  return { key, cert, ca, minVersion: 'TLSv1.2', ciphers } as const;
}
