/** The settings shared by the packet and stream encodings. */
import type { EncryptionVersion, KeyRing } from './key-ring.ts';

/** Framing settings. The label and keys must match across the cluster. */
export interface WireSettings {
  /**
   * A name that is sent with every message, so that clusters on one network ignore each other.
   * Empty means none.
   */
  readonly label: Uint8Array;
  /** Null disables encryption. */
  readonly keyRing: KeyRing | null;
  readonly encryptionVersion: EncryptionVersion;
  /**
   * Compress outgoing messages if that makes them smaller. Incoming ones are always decompressed.
   */
  readonly compress: boolean;
  /** Returns 12 random bytes. */
  readonly makeNonce: () => Uint8Array;
}
