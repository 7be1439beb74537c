/** Sends a static file, with revalidation and content negotiation. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { ConsoleEncoding, StaticFile } from '../../../lib/ports/process.ts';

/** `cache-control` for files whose names contain a content hash. */
export const cacheForever = 'public, max-age=31536000, immutable';

/** Sends the file in the first of `encodings` that the client accepts, or else uncompressed. */
export async function sendFile<Encoding extends ConsoleEncoding>(
  file: StaticFile<Encoding | 'identity'>,
  encodings: readonly Encoding[],
  { headers }: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  reply.headers({ etag: file.etag, vary: 'accept-encoding' });
  if (headers['if-none-match'] === file.etag) return reply.code(304).send();
  const accepted = (headers['accept-encoding'] ?? '')
    .split(',')
    .filter((part) => !/;\s*q=0(\.0*)?\s*$/.test(part))
    .map((part) => part.split(';', 1)[0]?.trim());
  const encoding = encodings.find((name) => accepted.includes(name));
  if (encoding !== undefined) reply.header('content-encoding', encoding);
  return reply.type(file.type).send(await file.read(encoding ?? 'identity'));
}
