/** A node's keys and TLS credentials. */

/** The processes of a node that have a TLS key. A certificate names one as its organisational unit. */
export const keyPurposes = ['daemon', 'gateway', 'memory'] as const;
export type KeyPurpose = (typeof keyPurposes)[number];

/** One ECDSA P-256 key for each process, as PKCS#8 PEM. Secret. */
export type ProcessKeys = Readonly<Record<KeyPurpose, string>>;

/** A node's Ed25519 identity key, and the id and TLS keys that are derived from it. */
export interface NodeIdentity {
  readonly nodeId: string;
  /** Raw Ed25519 public key, 32 bytes. */
  readonly publicKey: Uint8Array;
  /** Ed25519 signature (64 bytes) by the identity key. */
  sign(message: Uint8Array): Uint8Array;
  readonly tlsKeys: ProcessKeys;
}

export interface CertificateRequest {
  /** PKCS#10. */
  readonly pem: string;
  /** SHA-256 of its DER. */
  readonly digest: Uint8Array;
}

/** Creates a certificate signing request for one TLS key (PKCS#8 PEM), or for all keys of a node. */
export type MakeCertificateRequest = (keys: string | ProcessKeys) => Promise<CertificateRequest>;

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
