/** Forbids import cycles in `src` and `console`, including those through type-only and dynamic imports. */
import { posix } from 'node:path';
import { importsOf, layerOf } from './import-rules.ts';
import type { Finding, SourceFile } from './source.ts';

/** Reports each import that closes a cycle in a depth-first traversal. */
export function importCycles(files: readonly SourceFile[]): readonly Finding[] {
  const unvisited = new Map(
    files.filter(({ path }) => layerOf(path) !== undefined).map(({ path, text }) => [path, text]),
  );
  const findings: Finding[] = [];
  const stack: string[] = [];
  const visit = (path: string) => {
    const text = unvisited.get(path);
    if (text === undefined) return;
    unvisited.delete(path);
    stack.push(path);
    for (const { specifier, line } of importsOf(path, text)) {
      if (!specifier.startsWith('.')) continue;
      const target = posix.join(posix.dirname(path), specifier);
      const start = stack.indexOf(target);
      if (start < 0) visit(target);
      else {
        const cycle = [...stack.slice(start), target].join(' -> ');
        const message = `import cycle: ${cycle}; move the shared code to its own file, or depend on an interface`;
        findings.push({ path, line, message });
      }
    }
    stack.pop();
  };
  for (const { path } of files) visit(path);
  return findings;
}
