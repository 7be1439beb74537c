/** Reads, writes and verifies the signature and checksum at the end of an executable. */
import { createHash, createPublicKey, type KeyObject, sign, verify } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { appendFile, open, truncate } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { MusterError } from '../../lib/errors.ts';
import { checksumTrailer, checksumTrailerBytes, type Platform } from '../../lib/executable.ts';
import {
  assertExpected,
  type ExpectedSignature,
  formatSignatureBlock,
  localBuildMark,
  parseSignatureBlock,
  publicKeyPrefix,
  type SignatureBlock,
  type SignedFields,
  signatureBlockBytes,
  signedText,
} from './model/signature.ts';
import { publicKeyOf } from './signing-keys.ts';

interface Trailers {
  readonly contentBytes: number;
  readonly sizeBytes: number;
  readonly block: SignatureBlock | null;
  readonly checksum: string | null;
}

async function readTrailers(path: string): Promise<Trailers> {
  await using file = await open(path, 'r');
  const { size: sizeBytes } = await file.stat();
  const buffer = Buffer.alloc(Math.min(sizeBytes, signatureBlockBytes + checksumTrailerBytes));
  await file.read(buffer, 0, buffer.length, sizeBytes - buffer.length);
  const tail = buffer.toString('latin1');
  const [, checksum = null] = /\nsha256:([0-9a-f]{64})\n$/.exec(tail) ?? [];
  if (checksum === null) return { contentBytes: sizeBytes, sizeBytes, block: null, checksum };
  const blockText = tail.slice(0, -checksumTrailerBytes);
  const block = blockText.length === signatureBlockBytes ? parseSignatureBlock(blockText) : null;
  const contentBytes = sizeBytes - checksumTrailerBytes - (block ? signatureBlockBytes : 0);
  return { contentBytes, sizeBytes, block, checksum };
}

/** Returns the key in an executable's signature, without verifying it, or null if it is unsigned. */
export async function signerOf(path: string): Promise<string | null> {
  return (await readTrailers(path)).block?.key ?? null;
}

/** Replaces the file's trailers, if it has any, with a checksum only. */
export async function markUnsigned(path: string): Promise<void> {
  await removeTrailers(path);
  await appendChecksum(path);
}

/** Replaces the file's trailers, if it has any, with a signature and a checksum. Deterministic. */
export async function signExecutable(
  path: string,
  { platform, version }: { readonly platform: Platform; readonly version: string },
  privateKey: KeyObject,
): Promise<void> {
  await removeTrailers(path);
  const fields = { platform, version, sha256: await hashOf(path), key: publicKeyOf(privateKey) };
  const signature = sign(null, Buffer.from(signedText(fields)), privateKey).toString('base64url');
  await appendFile(path, formatSignatureBlock({ ...fields, signature }));
  await appendChecksum(path);
}

/** Like `signExecutable`, and records that the key is a local build key, which a daemon can read. */
export async function signLocalBuild(...args: Parameters<typeof signExecutable>): Promise<void> {
  const [path] = args;
  await removeTrailers(path);
  if (!(await isLocalBuild(path))) await appendFile(path, localBuildMark);
  await signExecutable(...args);
}

/** Whether `signLocalBuild` has signed the file. Does not verify the signature. */
export async function isLocalBuild(path: string): Promise<boolean> {
  const { contentBytes } = await readTrailers(path);
  const tail = Buffer.alloc(localBuildMark.length);
  await using file = await open(path, 'r');
  await file.read(tail, 0, tail.length, Math.max(0, contentBytes - tail.length));
  return tail.toString('latin1') === localBuildMark;
}

/**
 * Verifies an executable without running it, and returns its signed fields. Rejects with INVALID_ARGUMENT.
 *
 * @param path A private copy, so that the file cannot change between this check and its use.
 */
export async function verifyExecutable(
  path: string,
  expected: ExpectedSignature,
): Promise<SignedFields> {
  const { contentBytes, sizeBytes, block, checksum } = await readTrailers(path);
  if (checksum === null || checksum !== (await hashOf(path, sizeBytes - checksumTrailerBytes))) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the file is not a Muster executable, or is corrupt',
      {
        details: 'it does not end with its own SHA-256',
        suggestion: 'download or copy the file again',
      },
    );
  }
  if (block === null) {
    throw new MusterError('INVALID_ARGUMENT', 'the executable is not signed', {
      details: `it must be signed with ${expected.key}`,
      suggestion: 'use a signed release, or build one with MUSTER_SIGNING_KEY_FILE set',
    });
  }
  if (!isGenuine(block) || block.sha256 !== (await hashOf(path, contentBytes))) {
    throw new MusterError('INVALID_ARGUMENT', 'the signature of the executable is not valid', {
      details: 'the file was modified after it was signed',
      suggestion: 'do not run this file; get the release again from its publisher',
    });
  }
  assertExpected(block, expected);
  return block;
}

function isGenuine(block: SignatureBlock): boolean {
  const x = block.key.slice(publicKeyPrefix.length);
  try {
    const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
    const signature = Buffer.from(block.signature, 'base64url');
    return verify(null, Buffer.from(signedText(block)), key, signature);
  } catch {
    // The block's key is not a valid Ed25519 key.
    return false;
  }
}

async function removeTrailers(path: string): Promise<void> {
  await truncate(path, (await readTrailers(path)).contentBytes);
}

async function appendChecksum(path: string): Promise<void> {
  await appendFile(path, checksumTrailer(await hashOf(path)));
}

/** Returns the SHA-256 of the first `length` bytes, by default of the whole file. */
export async function hashOf(path: string, length = Number.POSITIVE_INFINITY): Promise<string> {
  const hash = createHash('sha256');
  if (length > 0) await pipeline(createReadStream(path, { end: length - 1 }), hash);
  return hash.digest('hex');
}
