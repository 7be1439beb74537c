/** Repository rule: promises that may reject are not discarded. */
import { type Expression, type PropertyKey, parseSync, Visitor } from 'oxc-parser';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** The doc comment phrase that allows a function's promise to be discarded. */
const neverRejects = /\b[Nn]ever[\s*]+rejects\b/;

/**
 * Finds `void f()` where `f` is an async function in the same file that may reject. Such a
 * rejection is unhandled: a background loop stops, and anything that waits for it hangs.
 */
export function droppedPromises(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const { program, comments } = parseSync(path, text);
      const mayReject = new Set<string>();
      const dropped: { readonly name: string; readonly start: number }[] = [];
      const declared = (name: string | undefined, isAsync: boolean, start: number) => {
        const comment = comments.findLast(({ end }) => end <= start);
        const isDocumented =
          comment !== undefined &&
          text.slice(comment.end, start).trim() === '' &&
          neverRejects.test(comment.value);
        if (name !== undefined && isAsync && !isDocumented) mayReject.add(name);
      };
      new Visitor({
        MethodDefinition: ({ key, value, start }) => {
          declared(nameOf(key), value.async, start);
        },
        FunctionDeclaration: ({ id, async, start }) => declared(id?.name, async, start),
        UnaryExpression: ({ operator, argument, start }) => {
          const name = operator === 'void' ? unhandledCallee(argument) : undefined;
          if (name !== undefined) dropped.push({ name, start });
        },
      }).visit(program);
      return dropped
        .filter(({ name }) => mayReject.has(name))
        .map(({ name, start }) => ({
          path,
          line: lineAt(text, start),
          message: `catch rejections of ${name}, or state in its doc comment that it never rejects`,
        }));
    });
}

/** Keeps the `#` prefix, so that `stop` and `#stop` are distinct. */
function nameOf(key: PropertyKey): string | undefined {
  if (key.type === 'PrivateIdentifier') return `#${key.name}`;
  return key.type === 'Identifier' ? key.name : undefined;
}

/** Returns the name of the called function, unless the expression handles its rejection. */
function unhandledCallee(expression: Expression): string | undefined {
  if (expression.type !== 'CallExpression') return undefined;
  const { callee, arguments: args } = expression;
  if (callee.type === 'Identifier') return callee.name;
  if (callee.type !== 'MemberExpression' || callee.computed) return undefined;
  const { object, property } = callee;
  const name = nameOf(property);
  if (object.type === 'ThisExpression') return name;
  const isHandled = name === 'catch' || (name === 'then' && args.length > 1);
  return isHandled || (name !== 'then' && name !== 'finally') ? undefined : unhandledCallee(object);
}
