/** The unprivileged process that communicates with a registry about one repository. See README.md. */
import { PassThrough, pipeline } from 'node:stream';
import { parseImageName } from '../../domain/runtimes/image-reference.ts';
import { dispatchTo } from '../../lib/rpc/operations.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { serveUnprivileged } from '../../lib/system/confine.ts';
import { checkPlatform, findManifest, ImageConfig, parseDocument } from './model/documents.ts';
import { registryOperations } from './protocol.ts';
import { type RegistrySession, Repository } from './registry.ts';

const clock = createSystemClock();
let session: RegistrySession | undefined;

function repositoryOf(
  { name, login }: { name: string; login?: string },
  stop: AbortSignal,
): Repository {
  const reference = parseImageName(name);
  if (!reference) throw new Error('invalid image name');
  if (session === undefined || session.login !== login) session = { login };
  return new Repository(reference, clock, session, stop);
}

serveUnprivileged(
  dispatchTo(registryOperations, {
    resolve: (request, stop) => repositoryOf(request, stop).digest(),
    async describe(request, stop) {
      const repository = repositoryOf(request, stop);
      const documents: string[] = [];
      const read = async (digest: string) => {
        const text = await repository.manifest(digest);
        documents.push(text);
        return text;
      };
      const manifest = await findManifest(await read(request.digest), read, process.arch);
      const config = await repository.document(manifest.config.digest);
      // Fail before the layers are downloaded.
      if (request.checksPlatform) checkPlatform(parseDocument(ImageConfig, config), process.arch);
      return {
        documents,
        config,
        layers: manifest.layers.map(({ digest, size }) => ({ digest, size })),
      };
    },
    async openBlob(request, stop) {
      // `stop` applies only until this call returns. The body is streamed after that, so a second
      // signal aborts the HTTP request when the stream closes.
      const closed = new AbortController();
      const chunks = await repositoryOf(request, AbortSignal.any([stop, closed.signal])).blob(
        request.digest,
      );
      const body = new PassThrough({ highWaterMark: 1 << 20 }).once('close', () => closed.abort());
      return { body: pipeline(chunks, body, () => undefined) };
    },
  }),
);
