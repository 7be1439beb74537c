/** Repository rule: every type cast has a comment. */
import { parseSync, Visitor } from 'oxc-parser';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** Finds casts in product code without an adjacent comment that explains why they are safe. */
export function casts(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^(src|console)\/.*\.tsx?$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const { program, comments } = parseSync(path, text);
      const commented = new Set(
        comments.flatMap(({ start, end }) => [lineAt(text, start), lineAt(text, end) + 1]),
      );
      const findings: Finding[] = [];
      const check = (node: { readonly start: number; readonly end: number }) => {
        const line = lineAt(text, node.end);
        if (commented.has(line) || commented.has(lineAt(text, node.start))) return;
        const message =
          'add a comment that explains why this `as` cast is safe, or remove the cast';
        findings.push({ path, line, message });
      };
      new Visitor({
        TSAsExpression: (node) => {
          if (text.slice(node.typeAnnotation.start, node.typeAnnotation.end) !== 'const')
            check(node);
        },
        TSTypeAssertion: check,
      }).visit(program);
      return findings;
    });
}
