/**
 * Splits a command line into simple commands, to find the paths that it names. Nothing is expanded, so the
 * result is only a guess at what the shell will do.
 */
import { scriptOf, splitWords } from '../../lib/command-text.ts';

export interface SimpleCommand {
  /** Without quotes, redirections, and the assignments and keywords before the program. */
  readonly words: readonly string[];
  readonly redirections: readonly { readonly operator: string; readonly path: string }[];
  /** The values of the assignments before the program. */
  readonly assigned?: readonly string[];
  /** The words that the shell expands as patterns. */
  readonly patterns?: readonly string[];
}

/** A comment, a redirection, a separator or a word. */
const token =
  /(#.*)|\d?(>>|>\|?&?|<+)|([;&|()`\n])|((?:[^\s;&|()`<>'"\\]|\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*")+)/g;
const arithmetic = /\$?\(\((?:[^()]|\([^()]*\))*\)\)/g;
const quotedPart = /\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*"/g;
const prefixWord = /^(\w+=.*|[!{]|if|then|elif|else|while|until|do|time|exec|env|nice|nohup)$/s;

export function commandsOfScript(script: string): readonly SimpleCommand[] {
  const commands: SimpleCommand[] = [];
  let words: string[] = [];
  let redirections: SimpleCommand['redirections'][number][] = [];
  let assigned: string[] = [];
  let patterns: string[] = [];
  let operator: string | undefined;
  for (const [, , redirection, separator, word] of `${script.replace(arithmetic, '0')}\n`.matchAll(
    token,
  )) {
    if (word !== undefined) {
      const [text = word] = splitWords(word) ?? [];
      if (operator !== undefined) redirections.push({ operator, path: text });
      else if (words.length > 0 || !prefixWord.test(text)) words.push(text);
      else if (text.includes('=')) assigned.push(text.replace(/^\w+=/, ''));
      if (/[*?]|\[.+\]/.test(word.replace(quotedPart, ''))) patterns.push(text);
    }
    operator = redirection;
    if (separator === undefined || words.length + redirections.length + assigned.length === 0)
      continue;
    commands.push({ words, redirections, assigned, patterns });
    [words, redirections, assigned, patterns] = [[], [], [], []];
  }
  return commands;
}

/** Like `commandsOfScript`, for a program with its arguments, which may be `sh -c SCRIPT`. */
export function commandsOf(words: readonly string[]): readonly SimpleCommand[] {
  const script = scriptOf(words);
  return script === undefined ? [{ words, redirections: [] }] : commandsOfScript(script);
}
