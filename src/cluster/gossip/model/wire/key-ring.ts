import { concatBytes, copyOf } from '../../../../lib/bytes.ts';

const keySizes: readonly number[] = [16, 24, 32];
/** Keys of one ring. Every one of them is tried on a packet that none opens. */
const keysMax = 16;

interface RingKey {
  readonly bytes: Uint8Array;
  readonly cipher: CipherKey;
}

/**
 * The keys of a cluster: the first one seals, all of them open. What cannot be done is answered with
 * the sentence that memberlist uses, since it travels to the one who asked.
 */
export class KeyRing {
  #keys: readonly RingKey[] = [];
  #ciphers: readonly CipherKey[] = [];
  readonly #makeKey: MakeCipherKey;

  constructor(makeKey: MakeCipherKey) {
    this.#makeKey = makeKey;
  }

  /** Installed keys, the primary one first. Secret. */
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

  /** Adds a key; the first one becomes primary. A no-op when it is there. */
  add(bytes: Uint8Array): string | undefined {
    if (!keySizes.includes(bytes.length)) return 'key size must be 16, 24 or 32 bytes';
    if (this.#find(bytes) !== undefined) return undefined;
    if (this.#keys.length >= keysMax) return `a keyring holds at most ${keysMax} keys`;
    const own = copyOf(bytes);
    this.#install([...this.#keys, { bytes: own, cipher: this.#makeKey(own) }]);
    return undefined;
  }

  /** Makes an installed key the primary one. */
  use(bytes: Uint8Array): string | undefined {
    const key = this.#find(bytes);
    if (key === undefined) return 'requested key is not in the keyring';
    this.#install([key, ...this.#keys.filter((other) => other !== key)]);
    return undefined;
  }

  /** Removes a key that is not the primary one. A no-op when it is not there. */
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

/** A key from its base64. */
export function keyBytes(key: string): Uint8Array {
  return new Uint8Array(Buffer.from(key, 'base64'));
}

/** Installed keys in base64, the primary one first. Secret. */
export function keyTexts(ring: KeyRing | null): readonly string[] {
  return (ring?.list() ?? []).map((key) => Buffer.from(key).toString('base64'));
}

/** Makes these the keys of a running ring, the first one sealing. */
export function replaceKeys(ring: KeyRing, keys: readonly string[]): void {
  const [primary] = keys;
  if (primary === undefined) return;
  for (const key of keys) ring.add(keyBytes(key));
  ring.use(keyBytes(primary));
  for (const key of keyTexts(ring)) if (!keys.includes(key)) ring.remove(keyBytes(key));
}

/** One AES key, ready for use. GCM with 12-byte nonces and 16-byte tags. */
export interface CipherKey {
  /** Ciphertext and tag, which stand one after the other in a message. */
  seal(
    nonce: Uint8Array,
    plain: Uint8Array,
    authData: Uint8Array,
  ): readonly [ciphertext: Uint8Array, tag: Uint8Array];
  /** The plaintext; undefined when the key is another or anything was changed. */
  open(nonce: Uint8Array, sealed: Uint8Array, authData: Uint8Array): Uint8Array | undefined;
}

/** Makes a key of 16, 24 or 32 bytes ready (AES-128, -192, -256). */
export type MakeCipherKey = (key: Uint8Array) => CipherKey;

/** A key of Serf in base64: 16, 24 or 32 bytes. */
const keyPattern = '([A-Za-z0-9+/]{22}==|[A-Za-z0-9+/]{32}|[A-Za-z0-9+/]{43}=)';

/** The same, or empty: gossip is not encrypted. As JSON Schema has it. */
export const gossipKeyPattern = `^${keyPattern}?$`;

const keyExpression = new RegExp(`^${keyPattern}$`);

/** Can it be a key of Serf? */
export function isGossipKey(text: string): boolean {
  return keyExpression.test(text);
}

const nonceBytes = 12;
const tagBytes = 16;
const blockBytes = 16;
const versionHeaders = [new Uint8Array([0]), new Uint8Array([1])] as const;

/** 0 pads to whole blocks (PKCS7) and is used by protocol version 1 only; 1 does not. Both are read. */
export type SealVersion = 0 | 1;

/** What sealing adds to a message, at most. */
export function sealOverheadBytes(version: SealVersion): number {
  return 1 + nonceBytes + tagBytes + (version === 0 ? blockBytes : 0);
}

/** Exactly how long a sealed message is. */
export function sealedBytes(version: SealVersion, plainBytes: number): number {
  const padding = version === 0 ? blockBytes - (plainBytes % blockBytes) : 0;
  return 1 + nonceBytes + plainBytes + padding + tagBytes;
}

/**
 * Version, nonce, ciphertext, tag; with the primary key.
 * @param nonce 12 bytes, never used before with this key
 */
export function seal(
  ring: KeyRing,
  plain: Uint8Array,
  options: { version: SealVersion; nonce: Uint8Array; authData: Uint8Array },
): Uint8Array {
  const { primary } = ring;
  if (primary === undefined) return plain;
  const { version, nonce, authData } = options;
  const [ciphertext, tag] = primary.seal(nonce, version === 0 ? pad(plain) : plain, authData);
  return concatBytes(versionHeaders[version], nonce, ciphertext, tag);
}

/** The plaintext; undefined when no key of the ring opens it. */
export function unseal(
  ring: KeyRing,
  message: Uint8Array,
  authData: Uint8Array,
): Uint8Array | undefined {
  const version = message[0];
  if ((version !== 0 && version !== 1) || message.length < sealedBytes(version, 0)) {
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
