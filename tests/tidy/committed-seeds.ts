/** Repository rule: tests use fixed seeds. */
import { type Finding, isTest, matchesByLine, type SourceFile } from './source.ts';

/** Exempt files: the fast-check wrapper, the rules' own examples, and benchmarks. */
const exempt = /^(?:tests\/support\/properties\.ts$|tests\/tidy\/|bench\/)/;

/** Finds tests that use unseeded randomness, whose failures cannot be reproduced. */
export function committedSeeds(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /\.tsx?$/.test(path) && isTest(path) && !exempt.test(path))
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /'fast-check'|\bMath\.random\b|\brandomInt\(/g)].map(([, line]) => {
        const message =
          'import fast-check from tests/support/properties.ts, or a seed from tests/support/soak.ts';
        return { path, line, message };
      }),
    );
}
