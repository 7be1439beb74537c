/** The daemon's proxy for the images of the runtimes in the privileged process. */

import type { Readable } from 'node:stream';
import type { ImageSource, OnPullProgress, RuntimeImages } from '../../execution/ports.ts';
import { MusterError } from '../../lib/errors.ts';
import type { HeldImage } from '../../platform/link/ports.ts';
import type { PrivilegedConnection } from './connection.ts';

interface Pull {
  readonly image: ImageSource;
  readonly onProgress: OnPullProgress;
}

export class RemoteImages implements RuntimeImages {
  readonly #connection: PrivilegedConnection;
  readonly #pulls = new Map<number, Pull>();
  #lastPull = 0;

  constructor(connection: PrivilegedConnection) {
    this.#connection = connection;
    connection.handle({
      'image.progress': ({ pull, progress, isWarning }) =>
        this.#pulls.get(pull)?.onProgress(progress, isWarning),
      'image.archive': async ({ pull }) => {
        const { archive, content } = this.#pulls.get(pull)?.image ?? {};
        return { body: await ((archive ?? content)?.fetch() ?? noPull()) };
      },
    });
  }

  async pullImage(image: ImageSource, onProgress: OnPullProgress): Promise<string> {
    const { name, isolationLevel, content, archive, build, abort } = image;
    const pull = ++this.#lastPull;
    const request = {
      pull,
      name,
      isolationLevel,
      ...(build && { build }),
      ...(image.keptIds && { keptIds: image.keptIds }),
      ...(image.isOffline && { isOffline: true }),
      ...(content && {
        content: {
          digest: content.digest,
          sender: content.sender,
          ...(content.scope && { scope: content.scope }),
        },
      }),
      ...(archive && { archiveSha256: archive.sha256 }),
    };
    this.#pulls.set(pull, { image, onProgress });
    try {
      return await (await this.#connection.channel()).call('driver.pullImage', request, abort);
    } finally {
      this.#pulls.delete(pull);
    }
  }

  findImage(name: string): Promise<HeldImage | null> {
    return this.#connection.call('driver.findImage', { name });
  }

  async packImage(name: string): Promise<Readable> {
    return (await this.#connection.call('driver.packImage', { name })).body;
  }
}

function noPull(): never {
  throw new MusterError('NOT_FOUND', 'the image is no longer needed');
}
