/** A node's keys and TLS credentials. */

/**
 * A node's keys: an Ed25519 identity key, from which its id is derived, and an ECDSA P-256 TLS key.
 */
export interface NodeIdentity {
  readonly nodeId: string;
  /** Raw Ed25519 public key, 32 bytes. */
  readonly publicKey: Uint8Array;
  /** Ed25519 signature (64 bytes) by the identity key. */
  sign(message: Uint8Array): Uint8Array;
  /** PKCS#8 PEM, for `tls.createSecureContext`. Secret. */
  readonly tlsKeyPem: string;
}

export interface CertificateRequest {
  /** PKCS#10. */
  readonly pem: string;
  /** SHA-256 of its DER. */
  readonly digest: Uint8Array;
}

/** Creates a certificate signing request for a TLS key (PKCS#8 PEM). */
export type MakeCertificateRequest = (tlsKeyPem: string) => Promise<CertificateRequest>;

/**
 * The credentials of a TLS endpoint. They are replaced at run time when the certificate is renewed.
 */
export interface TlsCredentials {
  /** PKCS#8 PEM. Secret. */
  readonly keyPem: string;
  /** The leaf certificate, optionally followed by a chain to a CA that peers trust. */
  readonly certificatePem: string;
  /**
   * An alternative certificate that is served only when the client requests one of `names` by SNI.
   * It is not the default, because some clients would reject it.
   */
  readonly named?: { readonly names: readonly string[]; readonly certificatePem: string };
  /** The only trusted CAs: the cluster CA and, during a rotation, the previous one. */
  readonly caPem: string;
  /** Ids of removed nodes. Their certificates may still verify, but must not be accepted. */
  readonly removedNodes?: readonly string[];
  /** Ids of untrusted nodes. A node that has lost trust may still have a certificate for servers. */
  readonly untrustedNodes?: readonly string[];
}
