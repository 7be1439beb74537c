/**
 * Controller operations that serve the Muster executable, and the one-line install command for new
 * nodes.
 */
import { createHash } from 'node:crypto';
import { executableFileName, type Platform } from '../lib/executable.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { ExecutableFile, ExecutableFiles } from '../lib/ports/process.ts';
import { version } from '../lib/version.ts';
import type { Operations } from '../platform/http/api/endpoint.ts';
import type { programs as endpoints } from './api.ts';
import script from './install.sh' with { type: 'text' };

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

/**
 * The script that the install command downloads. It contains no secrets and is served without
 * authentication.
 */
export const installScript = script;

/** The script's hash without trailing newlines, which the shell's `$(…)` removes. */
const scriptHash = createHash('sha256').update(script.trimEnd()).digest('hex');

/**
 * Returns a one-line shell command that installs Muster on a new machine. It downloads the install
 * script, verifies its SHA-256 (the server's certificate is not trusted yet) and runs it.
 *
 * The join code is passed on stdin. Any local user could read it from process arguments and use it
 * to join.
 *
 * @param nodes HTTPS addresses of the API server, `https://host:port`. The command tries them directly, and
 *   then through the proxy in the environment.
 * @param invitation ID of the join code.
 */
export function buildInstallCommand(
  nodes: readonly string[],
  invitation: string,
  code: string,
): string {
  return [
    `echo ${code} | sh -c 'a="${nodes.join(' ')}"; x() { echo "muster: not installed: $1" >&2; exit 1; };`,
    'g="curl -fsgk -m 15 --connect-timeout 4" d="--noproxy *" r=; set -f;',
    'command -v curl >/dev/null || g="wget -qO- -T 8 -t 1 --no-check-certificate" d="-Y off";',
    'for o in "$d" ""; do for n in $a; do s=$($g $o $n/api/v1/join/install.sh | head -c 65536); [ "$s" ] && r=1;',
    `[ "$(printf %s "$s" | sha256sum | cut -c1-64)" = ${scriptHash} ] && exec sh -c "$s" muster $n/api/v1/join ${invitation} "$o"; done; done;`,
    '[ "$r" ] && x "the install script failed SHA-256 verification";',
    `x "this needs curl or wget and access to $a; or copy the Muster executable here"'`,
  ].join(' ');
}
