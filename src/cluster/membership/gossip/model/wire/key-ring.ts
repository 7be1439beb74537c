/** The gossip keyring, and memberlist's AES-GCM payload encryption. */
import { concatBytes, copyOf } from '../../../../../lib/bytes.ts';

const keySizes: readonly number[] = [16, 24, 32];
/** Maximum keyring size. It bounds the work per packet, because decryption may try every key. */
const keysMax = 16;

interface RingKey {
  readonly bytes: Uint8Array;
  readonly cipher: CipherKey;
}

/**
 * The set of gossip encryption keys. The primary key encrypts, and any key may decrypt. Operations
 * return undefined on success or an error message on failure. The messages use memberlist's
 * wording, because they are sent to other nodes, which may be Serf agents.
 */
export class KeyRing {
  #keys: readonly RingKey[] = [];
  #ciphers: readonly CipherKey[] = [];
  readonly #makeKey: MakeCipherKey;

  constructor(makeKey: MakeCipherKey) {
    this.#makeKey = makeKey;
  }

  /** The installed secret keys, primary key first. */
  list(): readonly Uint8Array[] {
    return this.#keys.map(({ bytes }) => bytes);
  }

  get primary(): CipherKey | undefined {
    return this.#keys[0]?.cipher;
  }

  get ciphers(): readonly CipherKey[] {
    return this.#ciphers;
  }

  #install(keys: readonly RingKey[]): void {
    this.#keys = keys;
    this.#ciphers = keys.map(({ cipher }) => cipher);
  }

  /**
   * Installs a key, unless it is already installed. The first key becomes primary. Returns an error
   * message if the key is invalid.
   */
  add(bytes: Uint8Array): string | undefined {
    if (!keySizes.includes(bytes.length)) return 'key size must be 16, 24 or 32 bytes';
    if (this.#find(bytes) !== undefined) return undefined;
    if (this.#keys.length >= keysMax) return `a keyring holds at most ${keysMax} keys`;
    const copy = copyOf(bytes);
    this.#install([...this.#keys, { bytes: copy, cipher: this.#makeKey(copy) }]);
    return undefined;
  }

  /** Makes an installed key the primary one. */
  use(bytes: Uint8Array): string | undefined {
    const key = this.#find(bytes);
    if (key === undefined) return 'requested key is not in the keyring';
    this.#install([key, ...this.#keys.filter((other) => other !== key)]);
    return undefined;
  }

  /** Removes a key other than the primary one. Does nothing if the key is not installed. */
  remove(bytes: Uint8Array): string | undefined {
    const key = this.#find(bytes);
    if (key === undefined) return undefined;
    if (key === this.#keys[0]) return 'removing the primary key is not allowed';
    this.#install(this.#keys.filter((other) => other !== key));
    return undefined;
  }

  #find(bytes: Uint8Array): RingKey | undefined {
    return this.#keys.find(
      (key) =>
        key.bytes.length === bytes.length && key.bytes.every((byte, at) => byte === bytes[at]),
    );
  }
}

/** Decodes a base64 key. */
export function keyBytes(key: string): Uint8Array {
  return new Uint8Array(Buffer.from(key, 'base64'));
}

/** The installed secret keys in base64, primary key first. */
export function keyTexts(ring: KeyRing | null): readonly string[] {
  return (ring?.list() ?? []).map((key) => Buffer.from(key).toString('base64'));
}

/**
 * Replaces the keys of a live keyring. The first becomes primary. Does nothing if `keys` is empty.
 */
export function replaceKeys(ring: KeyRing, keys: readonly string[]): void {
  const [primary] = keys;
  if (primary === undefined) return;
  for (const key of keys) ring.add(keyBytes(key));
  ring.use(keyBytes(primary));
  for (const key of keyTexts(ring)) if (!keys.includes(key)) ring.remove(keyBytes(key));
}

/** An AES-GCM key, used with 12-byte nonces and 16-byte tags. */
export interface CipherKey {
  /** Encrypts. In a message, the tag follows the ciphertext. */
  seal(
    nonce: Uint8Array,
    plain: Uint8Array,
    authData: Uint8Array,
  ): readonly [ciphertext: Uint8Array, tag: Uint8Array];
  /** Decrypts. Returns undefined if the key is wrong or the data was modified. */
  open(nonce: Uint8Array, sealed: Uint8Array, authData: Uint8Array): Uint8Array | undefined;
}

/** Creates a cipher from a key of 16, 24 or 32 bytes (AES-128, AES-192 or AES-256). */
export type MakeCipherKey = (key: Uint8Array) => CipherKey;

const nonceBytes = 12;
const tagBytes = 16;
const blockBytes = 16;
const versionHeaders = [new Uint8Array([0]), new Uint8Array([1])] as const;

/**
 * memberlist's encryption format. Version 0 uses PKCS#7 padding and belongs to protocol version 1.
 * Version 1 has no padding. Incoming messages may use either.
 */
export type EncryptionVersion = 0 | 1;

/** The maximum number of bytes that encryption adds to a message. */
export function encryptionOverheadBytes(version: EncryptionVersion): number {
  return 1 + nonceBytes + tagBytes + (version === 0 ? blockBytes : 0);
}

/** The exact length of an encrypted message. */
export function encryptedLength(version: EncryptionVersion, plainBytes: number): number {
  const padding = version === 0 ? blockBytes - (plainBytes % blockBytes) : 0;
  return 1 + nonceBytes + plainBytes + padding + tagBytes;
}

/**
 * Encrypts with the primary key. The output is the version, nonce, ciphertext and tag.
 * @param options.nonce 12 bytes that have never been used with this key.
 */
export function encryptPayload(
  ring: KeyRing,
  plain: Uint8Array,
  options: { version: EncryptionVersion; nonce: Uint8Array; authData: Uint8Array },
): Uint8Array {
  const { primary } = ring;
  if (primary === undefined) return plain;
  const { version, nonce, authData } = options;
  const [ciphertext, tag] = primary.seal(nonce, version === 0 ? pad(plain) : plain, authData);
  return concatBytes(versionHeaders[version], nonce, ciphertext, tag);
}

/** Decrypts a message. Returns undefined if no installed key can decrypt it. */
export function decryptPayload(
  ring: KeyRing,
  message: Uint8Array,
  authData: Uint8Array,
): Uint8Array | undefined {
  const version = message[0];
  if ((version !== 0 && version !== 1) || message.length < encryptedLength(version, 0)) {
    return undefined;
  }
  const nonce = message.subarray(1, 1 + nonceBytes);
  const sealed = message.subarray(1 + nonceBytes);
  for (const key of ring.ciphers) {
    const plain = key.open(nonce, sealed, authData);
    if (plain !== undefined) return version === 0 ? unpad(plain) : plain;
  }
  return undefined;
}

function pad(plain: Uint8Array): Uint8Array {
  const padding = blockBytes - (plain.length % blockBytes);
  return concatBytes(plain, new Uint8Array(padding).fill(padding));
}

function unpad(padded: Uint8Array): Uint8Array | undefined {
  const padding = padded.at(-1) ?? 0;
  if (padding < 1 || padding > blockBytes || padding > padded.length) return undefined;
  return padded.subarray(0, padded.length - padding);
}
