/**
 * The format of an executable's signature, and the rules for accepting one.
 *
 * An executable consists of its content, a signature block and a checksum trailer. The block is one line,
 * padded with spaces to a fixed size. An unsigned executable has no block.
 *
 *     muster-signature-v1 PLATFORM VERSION CONTENT_SHA256 PUBLIC_KEY SIGNATURE
 */
import { MusterError } from '../../../lib/errors.ts';
import { executableFileName, type Platform } from '../../../lib/executable.ts';

/** The statement that the holder of `key` signs. */
export interface SignedFields {
  readonly platform: string;
  readonly version: string;
  /** SHA-256 of all bytes before the signature block, in hexadecimal. */
  readonly sha256: string;
  /** The signer's public key: `ed25519:` and 32 bytes in base64url. */
  readonly key: string;
}

export interface SignatureBlock extends SignedFields {
  /** The Ed25519 signature of `signedText`, in base64url. */
  readonly signature: string;
}

/** The key with which a machine verifies upgrades, and the file that it comes from. */
export interface PinnedKey {
  readonly key: string;
  readonly source: string;
}

export const signatureBlockBytes = 512;
/** Ends the signed content of an executable that a controller has signed with its local build key. */
export const localBuildMark = '\nmuster-local-build';
export const publicKeyPrefix = 'ed25519:';

const label = 'muster-signature-v1';
const keyPattern = `${publicKeyPrefix}[\\w-]{43}`;
const blockPattern = new RegExp(
  `^\\n${label} ([a-z0-9-]{1,32}) (\\d[\\w.+-]{0,63}) ([0-9a-f]{64}) (${keyPattern}) ([\\w-]{86}) *$`,
);

/** Returns the text that is signed. No field contains a space, so the encoding is unambiguous. */
export function signedText({ platform, version, sha256, key }: SignedFields): string {
  return [label, platform, version, sha256, key].join(' ');
}

export function formatSignatureBlock(block: SignatureBlock): string {
  return `\n${signedText(block)} ${block.signature}`.padEnd(signatureBlockBytes);
}

/** Returns null if the text is not a signature block. Does not verify the signature. */
export function parseSignatureBlock(text: string): SignatureBlock | null {
  const match = blockPattern.exec(text);
  if (match === null) return null;
  const [, platform = '', version = '', sha256 = '', key = '', signature = ''] = match;
  return { platform, version, sha256, key, signature };
}

export function isPublicKey(text: string): boolean {
  return new RegExp(`^${keyPattern}$`).test(text);
}

/** The signer and platform that an executable must have before this machine accepts it. */
export interface ExpectedSignature {
  readonly key: string;
  readonly platform: Platform;
}

/** Throws INVALID_ARGUMENT unless the fields of a valid signature match the expected ones. */
export function assertExpected(signed: SignedFields, { key, platform }: ExpectedSignature): void {
  if (signed.key !== key) {
    throw new MusterError('INVALID_ARGUMENT', 'the executable is signed with an untrusted key', {
      details: `signed with ${signed.key}, but the pinned key is ${key}`,
      suggestion:
        'use an executable that is signed with the pinned key; if the publisher confirms a new key, ' +
        'pin it with: muster signing-key pin KEY',
    });
  }
  if (signed.platform !== platform) {
    throw new MusterError('INVALID_ARGUMENT', 'the executable is for another platform', {
      details: `signed for ${signed.platform}, but ${platform} is required`,
      suggestion: `use ${executableFileName(platform)}`,
    });
  }
}
