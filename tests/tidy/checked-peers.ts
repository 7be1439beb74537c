/** Repository rule: the environment cannot disable TLS verification of nodes. */
import { type Finding, isTest, matchesByLine, type SourceFile } from './source.ts';

/** How many lines above `checkServerIdentity` to search for `rejectUnauthorized`. */
const linesAbove = 3;

/**
 * Finds TLS connections to nodes that do not set `rejectUnauthorized` explicitly. Users behind a
 * proxy often set `NODE_TLS_REJECT_UNAUTHORIZED=0`, which would then let anyone impersonate the
 * controller.
 */
export function checkedPeers(files: readonly SourceFile[]): readonly Finding[] {
  const message =
    'set rejectUnauthorized just above this line, or NODE_TLS_REJECT_UNAUTHORIZED applies';
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /^(?! *\/?\*).*\bcheckServerIdentity\b/gm)].flatMap(([, line]) => {
        const near = text.split('\n').slice(Math.max(0, line - 1 - linesAbove), line);
        return near.some((one) => /\brejectUnauthorized: /.test(one))
          ? []
          : [{ path, line, message }];
      }),
    );
}
