/** Repository rule: a promise is not left unhandled while another is awaited. */
import { type Node, parseSync, Visitor } from 'oxc-parser';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/**
 * A promise is safe if it has a catch handler, or if the line above it states that it never
 * rejects.
 */
const safe = /\.catch\(|\b[Nn]ever rejects\b/;

interface ScopedNode {
  readonly node: Node;
  /** The enclosing function. */
  readonly owner: Node | undefined;
}

/**
 * Finds promises that are created, and awaited only after another await. A rejection in between is
 * unhandled: the daemon logs an uncaught error, and any other Muster process exits.
 */
export function lateAwaits(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) =>
      findLateAwaits(path, text).map(({ name, start }) => ({
        path,
        line: lineAt(text, start),
        message: `${name} may reject before it is awaited: create it later, catch it, or add a "never rejects" comment`,
      })),
    );
}

function findLateAwaits(path: string, text: string): readonly { name: string; start: number }[] {
  const owners: Node[] = [];
  const created: (ScopedNode & { readonly name: string })[] = [];
  const awaits: ScopedNode[] = [];
  const enter = (node: Node) => void owners.push(node);
  const leave = () => void owners.pop();
  new Visitor({
    FunctionDeclaration: enter,
    'FunctionDeclaration:exit': leave,
    FunctionExpression: enter,
    'FunctionExpression:exit': leave,
    ArrowFunctionExpression: enter,
    'ArrowFunctionExpression:exit': leave,
    AwaitExpression: (node) => void awaits.push({ node, owner: owners.at(-1) }),
    VariableDeclarator: (node) => {
      const { id, init } = node;
      const isCall = init?.type === 'CallExpression' || init?.type === 'ArrayExpression';
      if (id.type === 'Identifier' && isCall)
        created.push({ node, owner: owners.at(-1), name: id.name });
    },
  }).visit(parseSync(path, text).program);
  return created.flatMap(({ node, owner, name }) => {
    const later = awaits.filter((it) => it.owner === owner && it.node.start > node.end);
    const [first] = later;
    if (!first || later.findIndex((it) => namesIn(it.node).includes(name)) < 1) return [];
    const lineAbove = text.lastIndexOf('\n', text.lastIndexOf('\n', node.start) - 1);
    const isSafe = safe.test(text.slice(Math.max(0, lineAbove), first.node.start));
    return isSafe ? [] : [{ name, start: node.start }];
  });
}

/**
 * Returns the names of the promises that an expression awaits, directly or through `Promise.all`
 * etc.
 */
function namesIn(node: Node | null): readonly string[] {
  if (node?.type === 'Identifier') return [node.name];
  if (node?.type === 'AwaitExpression' || node?.type === 'SpreadElement')
    return namesIn(node.argument);
  if (node?.type === 'ArrayExpression') return node.elements.flatMap(namesIn);
  if (node?.type !== 'CallExpression' || node.callee.type !== 'MemberExpression') return [];
  return namesIn(node.callee.object)[0] === 'Promise' ? node.arguments.flatMap(namesIn) : [];
}
