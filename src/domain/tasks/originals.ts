/**
 * The entries of a task's snapshot that the task has changed or removed, as they were sent. A client compares
 * them with the local files, so that a result replaces only content that its task started from.
 */
import { deflateSync, inflateSync } from 'node:zlib';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { Original } from './file-tree.ts';

const Originals = Type.Array(Original);
const unpackedBytesMax = 32 << 20;

export const directoryFingerprint = '/';

/** Identifies the content of an entry. It detects edits, and is too short to resist an attacker. */
export function fingerprintOf(entry: {
  readonly sha256?: string | undefined;
  readonly link?: string | undefined;
  readonly directory?: boolean | undefined;
}): string {
  if (entry.directory) return directoryFingerprint;
  return entry.link === undefined ? (entry.sha256 ?? '').slice(0, 16) : `>${entry.link}`;
}

/** Returns the value of `output_metadata.originals`. */
export function packOriginals(originals: readonly Original[]): string {
  return originals.length === 0 ? '' : deflateSync(JSON.stringify(originals)).toString('base64');
}

/** Accepts untrusted text. Throws INVALID_ARGUMENT. */
export function unpackOriginals(packed: string): readonly Original[] {
  if (packed === '') return [];
  try {
    const bytes = inflateSync(Buffer.from(packed, 'base64'), { maxOutputLength: unpackedBytesMax });
    const originals: unknown = JSON.parse(bytes.toString());
    if (matches(Originals, originals)) return originals;
    throw new Error('unexpected content');
  } catch (cause) {
    throw new MusterError('INVALID_ARGUMENT', 'the list of the task’s changes is damaged', {
      cause,
    });
  }
}
