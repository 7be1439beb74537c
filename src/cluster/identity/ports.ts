import type { Validity } from '../pki/model/certificates.ts';

/** The keys of this node: an identity key (Ed25519) that is its name, a TLS key (ECDSA P-256). */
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

/** Makes the certificate request for a TLS key (PKCS#8 PEM). */
export type MakeCertificateRequest = (tlsKeyPem: string) => Promise<CertificateRequest>;

/** What a TLS door needs. Replaced while running when the certificate is renewed. */
export interface TlsCredentials {
  /** PKCS#8 PEM. Secret. */
  readonly keyPem: string;
  /** Perhaps followed by what leads to a CA that others know. */
  readonly certificatePem: string;
  /** What is shown instead to those who ask for one of these names, which not all clients would accept. */
  readonly named?: { readonly names: readonly string[]; readonly certificatePem: string };
  /** The cluster CA, and while it replaces another, that too: none else is trusted. */
  readonly caPem: string;
  /** Ids of nodes that are no members any more: what they show may hold, and means nothing. */
  readonly removedNodes?: readonly string[];
}

/** What a certificate says of a node, or of a service. */
export interface CertificateSubject {
  /** Null: it is of a service, by which nobody is known as a node. */
  readonly nodeId: string | null;
  /** Its DNS name in the certificate is `<name>.<domain>`. */
  readonly name: string;
  /** Further DNS names; those that the CA may not vouch for are left out. */
  readonly names?: readonly string[];
  /** IP addresses; those that the CA may not vouch for (public ones) are left out. */
  readonly addresses: readonly string[];
}

export interface IssuedCertificate extends Validity {
  /** Perhaps followed by what leads from its CA to one that others know. */
  readonly pem: string;
  /** As `normalSerial` writes it. */
  readonly serial: string;
}

/** The cluster CA. It exists only on controllers. */
export interface Authority {
  readonly certificatePem: string;
  /** SHA-256 of its certificate (DER), lower-case hex. */
  readonly fingerprint: string;
  /** The domain it may issue names in. */
  readonly domain: string;
  /**
   * Checks the form, the key and the self-signature of a PKCS#10 request (PEM).
   * Resolves with the SHA-256 of its DER; rejects with INVALID_ARGUMENT.
   */
  checkRequest(requestPem: string): Promise<Uint8Array>;
  /**
   * A certificate for the key in the request; nothing else is taken from it. Rejects with
   * INVALID_ARGUMENT as `checkRequest` does.
   */
  issue(requestPem: string, subject: CertificateSubject): Promise<IssuedCertificate>;
}

/** A CA that can hand over to another. */
export interface SigningAuthority extends Authority {
  /** A certificate for the key of another CA (PEM): leads to it who knows only this one. */
  vouchFor(certificatePem: string): Promise<string>;
}

/** The CAs whose keys this controller has. Which of them signs, the store knows. */
export interface AuthorityKeys {
  /** Makes a CA for the cluster; its key is on stable storage when this resolves. */
  create(): Promise<SigningAuthority>;
  /** Destroys the keys of all others. Repeating it does no harm. */
  keepOnly(fingerprint: string): Promise<void>;
}

/** What a controller keeps of a CA. */
export interface AuthorityFiles {
  /** PKCS#8 PEM. Secret; never leaves the controllers. */
  readonly keyPem: string;
  readonly certificatePem: string;
}

/** Encrypts texts with a key that stands in no store. */
export interface SecretBox {
  /** @param name of what it is: it cannot be opened under another one */
  seal(name: string, text: string): string;
  /** Null: it was not sealed under this name with this key. */
  open(name: string, sealed: string): string | null;
}
