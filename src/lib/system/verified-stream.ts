/** Verifies the digest of a stream while it is being read. */
import { createHash } from 'node:crypto';
import { pipeline, type Readable, Transform } from 'node:stream';
import { MusterError } from '../errors.ts';

/**
 * Returns a stream with the same content, which fails with INTERNAL if its SHA-256 differs. The last
 * chunk is held back until then, so that a reader that knows the size never gets a complete file.
 * @param place Where the content is stored, for the error.
 */
export function verifiedStream(source: Readable, sha256: string, place: string): Readable {
  const hash = createHash('sha256');
  let held: Buffer | undefined;
  const verifier = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      hash.update(chunk);
      const previous = held;
      held = chunk;
      done(null, previous);
    },
    flush(done) {
      if (hash.digest('hex') === sha256) return done(null, held);
      done(
        new MusterError('INTERNAL', 'a stored file is corrupt', {
          details: `the content of ${sha256} ${place} does not match its SHA-256 hash`,
          suggestion: 'delete that copy, and upload the file again',
        }),
      );
    },
  });
  // Errors reach the reader through the returned stream.
  return pipeline(source, verifier, () => {});
}
