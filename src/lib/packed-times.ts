/** Encodes the modification times of the entries of archives as differences, in compressed JSON. */
import { deflateSync, inflateSync } from 'node:zlib';
import { MusterError } from './errors.ts';

/** Enough for a million unrelated times. */
export const packedTimesBytesMax = 16 << 20;

/** For each archive, the times of its entries in whole milliseconds since 1970. */
type Times = readonly (readonly number[])[];

export function packTimes(archives: Times): Buffer {
  const differences = archives.map((times) => times.map((time, at) => time - (times[at - 1] ?? 0)));
  return deflateSync(JSON.stringify(differences));
}

/** Accepts untrusted bytes. Throws INVALID_ARGUMENT. */
export function unpackTimes(packed: Uint8Array, archivesMax: number): Times {
  try {
    const text = inflateSync(packed, { maxOutputLength: packedTimesBytesMax }).toString();
    // Millions of nested lists or objects would take far more memory than their text.
    if (/[^\d\s,[\]-]/.test(text) || text.split('[', archivesMax + 3).length > archivesMax + 2)
      throw new Error('unexpected content');
    // Any other shape throws below.
    return (JSON.parse(text) as Times).map((differences) => {
      if (!differences.every(Number.isSafeInteger)) throw new Error('not a list of integers');
      let time = 0;
      return differences.map((difference) => (time += difference));
    });
  } catch (cause) {
    throw new MusterError('INVALID_ARGUMENT', 'the list of modification times is damaged', {
      cause,
    });
  }
}
