/** The rules of a `.dockerignore` file. The last pattern that matches a path or a parent decides. */
import { resolvePath } from './loader/paths.ts';

export interface IgnoreRules {
  /** @param path Relative to the build context. */
  ignores(path: string): boolean;
  /** Whether a pattern can include a file again inside an ignored directory. */
  readonly hasExceptions: boolean;
}

const wildcards: Readonly<Record<string, string>> = {
  '**/': '(?:.*/)?',
  '**': '.*',
  '*': '[^/]*',
  '?': '[^/]',
};

function toRegExp(pattern: string): RegExp {
  const source = pattern.replace(
    /\*\*\/|\*\*|[*?]|\\.|\[[^\]\\]+\]|[^\w/]/g,
    (token) =>
      wildcards[token] ??
      (token.length > 2
        ? token
        : `\\u${token
            .charCodeAt(token.length - 1)
            .toString(16)
            .padStart(4, '0')}`),
  );
  return new RegExp(`^${source}(?:/|$)`, 's');
}

export function parseDockerignore(text: string): IgnoreRules {
  const rules = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => ({
      isException: line.startsWith('!'),
      pattern: toRegExp(resolvePath('/', line.replace(/^!\s*/, '')).slice(1)),
    }));
  return {
    ignores: (path) => rules.findLast(({ pattern }) => pattern.test(path))?.isException === false,
    hasExceptions: rules.some(({ isException }) => isException),
  };
}
