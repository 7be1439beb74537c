/** The unprivileged process that communicates with a registry about one repository. See README.md. */
import { Socket } from 'node:net';
import { PassThrough, pipeline } from 'node:stream';
import { type ImageReference, parseImageName } from '../../domain/runtimes/image-reference.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import { dispatchTo, type Handlers } from '../../lib/rpc/operations.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { serveUnprivileged } from '../../lib/system/confine.ts';
import { checkPlatform, findManifest, ImageConfig, parseDocument } from './model/documents.ts';
import { registryOperations, registrySetup } from './protocol.ts';
import { type RegistrySession, Repository } from './registry.ts';

const clock = createSystemClock();
const socket = new Socket({ fd: 3, readable: true, writable: true });

serveUnprivileged(
  dispatchTo(registrySetup, {
    serve({ name, login, ...session }) {
      const reference = parseImageName(name);
      if (!reference) throw new Error('invalid image name');
      const dispatch = dispatchTo(
        registryOperations,
        handlersFor(reference, { login, ...session }),
      );
      return new RpcChannel({ input: socket, output: socket, peer: 'the daemon', dispatch }).closed;
    },
  }),
);

function handlersFor(
  reference: ImageReference,
  session: RegistrySession,
): Handlers<typeof registryOperations> {
  return {
    resolve: ({ tag, digest }, stop) =>
      new Repository({ ...reference, tag, digest }, clock, session, stop).digest(),
    async describe(request, stop) {
      const repository = new Repository(reference, clock, session, stop);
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
    async openBlob({ digest, offsetBytes }, stop) {
      // `stop` applies only until this call returns. The body is streamed after that, so a second
      // signal aborts the HTTP request when the stream closes.
      const closed = new AbortController();
      const signal = AbortSignal.any([stop, closed.signal]);
      const chunks = await new Repository(reference, clock, session, signal).blob(
        digest,
        offsetBytes,
      );
      const body = new PassThrough({ highWaterMark: 1 << 20 }).once('close', () => closed.abort());
      return { body: pipeline(chunks, body, () => undefined) };
    },
  };
}
