/** Repository rule: the exports of the lower layers have doc comments. */
import { parseSync } from 'oxc-parser';
import { layerOf } from './import-rules.ts';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/**
 * The layers to check. `documentedMin` is the fraction of their exports that must be documented.
 */
const layers = ['model', 'ports'];
const documentedMin = 0.8;

/** Finds undocumented exports in each layer that is below the threshold. */
export function docComments(files: readonly SourceFile[]): readonly Finding[] {
  return layers.flatMap((layer) => {
    const exports = files
      .filter(({ path }) => layerOf(path) === layer)
      .filter(({ path }) => !isTest(path))
      .flatMap(exportsOf);
    const undocumented = exports.filter(({ isDocumented }) => !isDocumented);
    const share = 1 - undocumented.length / Math.max(1, exports.length);
    if (share >= documentedMin) return [];
    const coverage = `only ${Math.floor(share * 100)} % of the ${layer} layer's exports have one`;
    return undocumented.map(({ path, line, name }) => ({
      path,
      line,
      message: `add a doc comment to ${name} (${coverage}; ${documentedMin * 100} % are required)`,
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
 * Lists a file's exports. A comment on a field counts as documentation of its type. A type derived
 * with `typeof` is skipped, because the value's comment covers it.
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
