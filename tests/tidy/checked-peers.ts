import { type Finding, isTest, matchesByLine, type SourceFile } from './source.ts';

/** So many lines above the check it is looked for. */
const linesAbove = 3;

/**
 * Finds connections to nodes that leave it to the environment whether a wrong certificate ends them: people
 * behind a proxy set `NODE_TLS_REJECT_UNAUTHORIZED=0`, and then anybody could answer as the controller.
 */
export function checkedPeers(files: readonly SourceFile[]): readonly Finding[] {
  const message = 'say rejectUnauthorized just above it: else the environment decides';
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
