import { type Expression, type PropertyKey, parseSync, Visitor } from 'oxc-parser';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** What a doc comment says of a function whose promise may be thrown away. */
const promise = /\b[Nn]ever[\s*]+rejects\b/;

/**
 * Finds `void f()` where `f` is an async function of the same file that may reject. Nobody hears of it then:
 * a loop ends that should have gone on, and what waits for it waits for ever.
 */
export function droppedPromises(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const { program, comments } = parseSync(path, text);
      const mayReject = new Set<string>();
      const dropped: { readonly name: string; readonly start: number }[] = [];
      const declared = (name: string | undefined, isAsync: boolean, start: number) => {
        const about = comments.findLast(({ end }) => end <= start);
        const isDocumented =
          about !== undefined &&
          text.slice(about.end, start).trim() === '' &&
          promise.test(about.value);
        if (name !== undefined && isAsync && !isDocumented) mayReject.add(name);
      };
      new Visitor({
        MethodDefinition: ({ key, value, start }) => {
          declared(nameOf(key), value.async, start);
        },
        FunctionDeclaration: ({ id, async, start }) => declared(id?.name, async, start),
        UnaryExpression: ({ operator, argument, start }) => {
          const name = operator === 'void' ? calledBare(argument) : undefined;
          if (name !== undefined) dropped.push({ name, start });
        },
      }).visit(program);
      return dropped
        .filter(({ name }) => mayReject.has(name))
        .map(({ name, start }) => ({
          path,
          line: lineAt(text, start),
          message: `catch what ${name} may reject with, or let its comment say that it never rejects`,
        }));
    });
}

/** As it is written, so that `stop` and `#stop` are two. */
function nameOf(key: PropertyKey): string | undefined {
  if (key.type === 'PrivateIdentifier') return `#${key.name}`;
  return key.type === 'Identifier' ? key.name : undefined;
}

/** The function that is called, when nothing catches what its promise rejects with. */
function calledBare(expression: Expression): string | undefined {
  if (expression.type !== 'CallExpression') return undefined;
  const { callee, arguments: given } = expression;
  if (callee.type === 'Identifier') return callee.name;
  if (callee.type !== 'MemberExpression' || callee.computed) return undefined;
  const { object, property } = callee;
  const name = nameOf(property);
  if (object.type === 'ThisExpression') return name;
  const isHandled = name === 'catch' || (name === 'then' && given.length > 1);
  return isHandled || (name !== 'then' && name !== 'finally') ? undefined : calledBare(object);
}
