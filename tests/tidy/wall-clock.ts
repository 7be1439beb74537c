import { parseSync, Visitor } from 'oxc-parser';
import { type Layer, layerOf } from './import-rules.ts';
import { type Finding, isTest, lineAt, matchesByLine, type SourceFile } from './source.ts';

/** Where the lint configuration allows Date.now, too. */
const homes = /^src\/(lib\/system\/clock\.ts|client\/|daemon\/[^/]+$)|\/cli(\/|\.ts$)/;

/** Finds `new Date()`, which reads the clock; the lint rules see only the other ways to read it. */
export function wallClock(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !homes.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const findings: Finding[] = [];
      new Visitor({
        NewExpression: ({ callee, arguments: given, start }) => {
          if (callee.type !== 'Identifier' || callee.name !== 'Date' || given.length > 0) return;
          const message = 'take a Clock (src/lib/ports/clock.ts): new Date(clock.wallNow())';
          findings.push({ path, line: lineAt(text, start), message });
        },
      }).visit(parseSync(path, text).program);
      return findings;
    });
}

/** Where records, and what other machines said, become what people see. */
const showing = new Set<Layer | undefined>(['model', 'api', 'controller', 'node', 'routes']);

/** Finds `toISOString()`, which throws for what is no time: one such row would cost a whole list. */
export function shownTimes(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(
      ({ path }) => showing.has(layerOf(path)) && !isTest(path) && !path.endsWith('/wall-time.ts'),
    )
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /\.toISOString\(/g)].map(([, line]) => {
        return { path, line, message: 'use isoTime (src/lib/wall-time.ts): it never throws' };
      }),
    );
}
