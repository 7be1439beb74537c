/** Interfaces for the cluster CA and secret encryption. */
import type { Validity } from '../../../domain/cluster/certificates.ts';

/** The subject of a node or service certificate. */
export interface CertificateSubject {
  /** Null for a service certificate, which cannot authenticate as a node. */
  readonly nodeId: string | null;
  /** Marks the daemon's certificate, so that clients send it their credentials. */
  readonly isController?: boolean;
  /** Omits the `serverAuth` key usage, so that no browser accepts an untrusted node as a server. */
  readonly isClientOnly?: boolean;
  /** The certificate's DNS name is `<name>.<domain>`. */
  readonly name: string;
  /** Additional DNS names. Names that the CA may not certify are omitted. */
  readonly names?: readonly string[];
  /** IP addresses. Public addresses, which the CA may not certify, are omitted. */
  readonly addresses: readonly string[];
}

export interface IssuedCertificate extends Validity {
  /** One leaf certificate for each key, optionally followed by a chain to a CA that peers trust. */
  readonly pem: string;
  /** The serial number of the first certificate, in the format of `normalSerial`. */
  readonly serial: string;
}

/** The cluster CA. It exists only on controllers. */
export interface Authority {
  readonly certificatePem: string;
  /** SHA-256 of its certificate (DER), lower-case hex. */
  readonly fingerprint: string;
  /** The domain under which the CA may issue names. */
  readonly domain: string;
  /**
   * Validates the format, key and self-signature of a PKCS#10 request (PEM). Resolves with the
   * SHA-256 of its DER encoding, or rejects with INVALID_ARGUMENT.
   */
  checkRequest(requestPem: string): Promise<Uint8Array>;
  /**
   * Issues a certificate. Only the public keys are taken from the request. Rejects with
   * INVALID_ARGUMENT if `checkRequest` would.
   */
  issue(requestPem: string, subject: CertificateSubject): Promise<IssuedCertificate>;
}

/** A CA that can cross-sign its successor. */
export interface SigningAuthority extends Authority {
  /**
   * Cross-signs another CA's certificate (PEM), so that peers that trust only this CA accept the
   * other.
   */
  crossSign(certificatePem: string): Promise<string>;
}

/** The CA keys on this controller. The store records which CA is active. */
export interface AuthorityKeys {
  /** Creates a cluster CA. Its key is on stable storage when this resolves. */
  create(): Promise<SigningAuthority>;
  /** Destroys the keys of all other CAs. Idempotent. */
  destroyAllExcept(fingerprint: string): Promise<void>;
}

/** The stored key and certificate of a CA. */
export interface AuthorityFiles {
  /** PKCS#8 PEM. Secret; never leaves the controllers. */
  readonly keyPem: string;
  readonly certificatePem: string;
}

/** Encrypts strings with a key that is held outside the store. */
export interface SecretBox {
  /** @param name Bound to the ciphertext. Decrypting under another name fails. */
  seal(name: string, text: string): string;
  /** Returns null unless the text was encrypted under this name with this key. */
  open(name: string, sealed: string): string | null;
  /** Returns a secret for one purpose, which reveals nothing about the key or about other purposes. */
  deriveKey(purpose: string): string;
  /** Like `deriveKey`, but returns a P-256 private key as SEC1 PEM. */
  deriveEcKey(purpose: string): string;
}

/** A running controller, as seen by the detection of clones. */
export interface LocalControllerHandle {
  /** The controller's boot id and uptime. */
  running(): { readonly boot: string; readonly uptime_ms: number };
  /** True if the controller has no active tasks, so that it cannot duplicate a clone's work. */
  readonly isIdle: boolean;
  /** Reports that a newer clone is running at this address and must stop. */
  onCloneDetected(at: string): void;
}
