/** Repository rules for reading and formatting wall-clock time. */
import { parseSync, Visitor } from 'oxc-parser';
import { type Layer, layerOf } from './import-rules.ts';
import { type Finding, isTest, lineAt, matchesByLine, type SourceFile } from './source.ts';

/** Exempt files. The lint configuration allows `Date.now` in the same ones. */
const exempt = /^src\/(lib\/system\/clock\.ts|cli\/|client\/|daemon\/[^/]+$)/;

/** Finds `new Date()`, which reads the clock but is not covered by the lint rules. */
export function wallClock(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !exempt.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const findings: Finding[] = [];
      new Visitor({
        NewExpression: ({ callee, arguments: args, start }) => {
          if (callee.type !== 'Identifier' || callee.name !== 'Date' || args.length > 0) return;
          const message = 'inject a Clock (src/lib/ports/clock.ts): new Date(clock.wallNow())';
          findings.push({ path, line: lineAt(text, start), message });
        },
      }).visit(parseSync(path, text).program);
      return findings;
    });
}

/** The layers that format stored records and data from other machines for display. */
const formattingLayers = new Set<Layer | undefined>([
  'model',
  'api',
  'controller',
  'node',
  'routes',
]);

/**
 * Finds `toISOString()`, which throws on an invalid date. One bad record would break a whole list.
 */
export function shownTimes(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(
      ({ path }) =>
        formattingLayers.has(layerOf(path)) && !isTest(path) && !path.endsWith('/wall-time.ts'),
    )
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /\.toISOString\(/g)].map(([, line]) => {
        return { path, line, message: 'use isoTime (src/lib/wall-time.ts): it never throws' };
      }),
    );
}
