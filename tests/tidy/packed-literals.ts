/** Repository rule: no literal is built only to be taken apart again. */
import { parseSync, type VariableDeclarator, Visitor } from 'oxc-parser';
import { type Finding, lineAt, type SourceFile } from './source.ts';

/** Finds `...{ a, b }` and `const [a, b] = [x, y]`, which only keep the formatter from using more lines. */
export function packedLiterals(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path, text }) => /\.(js|tsx?)$/.test(path) && /\.\.\.\{|\]\s*=\s*\[/.test(text))
    .flatMap(({ path, text }) => {
      const findings: Finding[] = [];
      const report = (offset: number, message: string) =>
        findings.push({ path, line: lineAt(text, offset), message });
      new Visitor({
        SpreadElement({ argument, start }) {
          if (argument.type === 'ObjectExpression')
            report(start, 'list these properties directly, without the spread');
        },
        JSXSpreadAttribute({ argument, start }) {
          if (argument.type === 'ObjectExpression')
            report(start, 'list these attributes directly, without the spread');
        },
        VariableDeclarator(node) {
          if (unpacksLiteral(node)) report(node.start, 'declare each variable on its own');
        },
      }).visit(parseSync(path, text).program);
      return findings;
    });
}

function unpacksLiteral({ id, init }: VariableDeclarator): boolean {
  return (
    id.type === 'ArrayPattern' &&
    init?.type === 'ArrayExpression' &&
    init.elements.every((element) => element?.type !== 'SpreadElement')
  );
}
