import { createHash } from 'node:crypto';
import { type Platform, programName, version } from '../lib/executable.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { ProgramFile, ProgramFiles } from '../lib/ports/process.ts';
import type { Operations } from '../platform/http/api/endpoint.ts';
import type { programs as endpoints } from './api.ts';
import script from './install.sh' with { type: 'text' };

/** A request that waits longer may be taken for a dead one by what is between. */
const waitMs = 20_000;

/** Muster itself, as one file, for the other machines of the cluster. */
export class ProgramOperations {
  readonly #files: ProgramFiles;
  readonly #clock: Clock;

  constructor(files: ProgramFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
  }

  readonly endpoints: Operations<typeof endpoints, unknown> = {
    /** Its hash is null while it is being made: ask again. */
    show: async ({ platform }) => {
      const file = await this.within(platform);
      return {
        name: programName(platform),
        version,
        sha256: file?.sha256 ?? null,
        size_bytes: file?.sizeBytes ?? null,
      };
    },
  };

  file(platform: Platform): Promise<ProgramFile> {
    return this.#files.get(platform);
  }

  /** Null: it is still being made. */
  async within(platform: Platform): Promise<ProgramFile | null> {
    const { promise: tooLong, resolve } = Promise.withResolvers<null>();
    const cancel = this.#clock.after(waitMs, () => resolve(null));
    try {
      return await Promise.race([this.#files.get(platform), tooLong]);
    } finally {
      cancel();
    }
  }
}

/** What the line below fetches. It holds no secret, so a controller gives it to everybody. */
export const installScript = script;

/** As `$(…)` of a shell reads it. */
const scriptHash = createHash('sha256').update(script.trimEnd()).digest('hex');

/**
 * One line for any shell of a machine that has no Muster yet: it fetches the script, compares its SHA-256,
 * since the certificate there is not trusted yet, and starts it.
 *
 * The code comes by a pipe: whoever is on that machine can read the arguments of all processes, and would
 * join in its place.
 *
 * @param node address of the HTTPS door, `https://host:port`
 * @param invitation id of the join code
 */
export function installLine(node: string, invitation: string, code: string): string {
  return [
    `echo ${code} | sh -c 'n=${node}/api/v1/join; x() { echo "muster: not installed: $1" >&2; exit 1; };`,
    'g="curl -fsSk --noproxy *"; set -f; command -v curl >/dev/null || g="wget -qO- -Y off --no-check-certificate";',
    `s=$($g $n/install.sh | head -c 65536); [ "$s" ] || x "this needs curl or wget, and a way to $n; or copy Muster here as one file";`,
    `[ "$(printf %s "$s" | sha256sum | cut -c1-64)" = ${scriptHash} ] || x "sha256sum does not confirm the script that came";`,
    `sh -c "$s" muster $n ${invitation}'`,
  ].join(' ');
}
