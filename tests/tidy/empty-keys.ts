/** Repository rule: no lookup uses the empty string as a key that is meant to miss. */
import { type Finding, isTest, matchesByLine, type SourceFile } from './source.ts';

const lookup = /\.(?:get|has|includes|node|task|find\w*)\((?:[^(),]|\([^()]*\))* \?\? ''\)/g;
const index = /[\w.]\[(?:[^[\]]|\[[^[\]]*\])* \?\? ''\]/g;

/** Finds lookups such as `nodes.get(id ?? '')`, which would return an entry that has the empty key. */
export function emptyKeys(files: readonly SourceFile[]): readonly Finding[] {
  const message = 'pass the absent key itself (src/lookups.d.ts), or use lookUp (src/lib/pick.ts)';
  return files
    .filter(({ path }) => /^(src|console)\/.*\.tsx?$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) =>
      [lookup, index].flatMap((pattern) =>
        [...matchesByLine(text, pattern)].map(([, line]) => ({ path, line, message })),
      ),
    );
}
