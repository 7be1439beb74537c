import { parseSync } from 'oxc-parser';
import { layerOf } from './import-rules.ts';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** Layers that others build on, and the part of their exports that needs a doc comment. */
const layers = ['model', 'ports'];
const documentedMin = 0.8;

/** Finds exports without a doc comment, in the layers where too many have none. */
export function docComments(files: readonly SourceFile[]): readonly Finding[] {
  return layers.flatMap((layer) => {
    const exports = files
      .filter(({ path }) => layerOf(path) === layer)
      .filter(({ path }) => !isTest(path))
      .flatMap(exportsOf);
    const bare = exports.filter(({ isDocumented }) => !isDocumented);
    const share = 1 - bare.length / Math.max(1, exports.length);
    if (share >= documentedMin) return [];
    const told = `only ${Math.floor(share * 100)} % of the exports of the ${layer} layer have one`;
    return bare.map(({ path, line, name }) => ({
      path,
      line,
      message: `say in a doc comment what ${name} is (${told}; ${documentedMin * 100} % are needed)`,
    }));
  });
}

const exported = /\b(function\*?|class|interface|type|const|let)\s+(\w+)/;

interface Export {
  readonly path: string;
  readonly line: number;
  readonly name: string;
  readonly isDocumented: boolean;
}

/**
 * Comments on the fields of a shape count for the shape. A type that is derived from a value (`typeof`)
 * is told by the value's comment.
 */
function exportsOf({ path, text }: SourceFile): readonly Export[] {
  const { program, comments } = parseSync(path, text);
  const docs = comments.filter(({ type, value }) => type === 'Block' && value.startsWith('*'));
  return program.body.flatMap((node) => {
    if (node.type !== 'ExportNamedDeclaration' || node.declaration === null) return [];
    const code = text.slice(node.start, node.end);
    const [, kind, name] = exported.exec(code) ?? [];
    if (name === undefined || (kind === 'type' && /\btypeof\b/.test(code))) return [];
    const isDocumented = docs.some(
      ({ end }) => end <= node.end && text.slice(end, node.start).trim() === '',
    );
    return { path, line: lineAt(text, node.start), name, isDocumented };
  });
}
