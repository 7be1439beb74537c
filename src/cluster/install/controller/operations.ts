/** Controller operations that serve the Muster executable. */
import { executableFileName, type Platform } from '../../../lib/executable.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { ExecutableFile, ExecutableFiles } from '../../../lib/ports/process.ts';
import { version } from '../../../lib/version.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { programs as endpoints } from '../api.ts';

/** How long a request waits for a build. Proxies may drop a request that is idle for longer. */
const waitMs = 20_000;

/** Serves the Muster executable to the cluster's other machines. */
export class ExecutableOperations {
  readonly #files: ExecutableFiles;
  readonly #clock: Clock;

  constructor(files: ExecutableFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
  }

  readonly endpoints: Operations<typeof endpoints, unknown> = {
    /**
     * Describes a platform's executable. While it is being built, the hash is null and the client
     * polls again.
     */
    show: async ({ platform }) => {
      const file = await this.waitForFile(platform);
      return {
        name: executableFileName(platform),
        version,
        sha256: file?.sha256 ?? null,
        size_bytes: file?.sizeBytes ?? null,
      };
    },
  };

  file(platform: Platform): Promise<ExecutableFile> {
    return this.#files.get(platform);
  }

  /** Waits up to `waitMs` for the executable. Returns null if the build is still in progress. */
  async waitForFile(platform: Platform): Promise<ExecutableFile | null> {
    const { promise: timeout, resolve } = Promise.withResolvers<null>();
    const cancel = this.#clock.after(waitMs, () => resolve(null));
    try {
      return await Promise.race([this.#files.get(platform), timeout]);
    } finally {
      cancel();
    }
  }
}
