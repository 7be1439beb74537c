/** Translates a command of Retire-Cluster's terminal into arguments for `muster`. */
import { splitWords } from '../../../../lib/command-text.ts';
import { MusterError } from '../../../../lib/errors.ts';

/** The first words of a command and their replacements. The first match applies. */
const prefixes: readonly (readonly [from: string, to: string])[] = [
  ['cluster status', 'status'],
  ['cluster health', 'status'],
  ['cluster metrics', 'status'],
  ['devices ping', 'nodes show'],
  ['devices', 'nodes'],
  ['device', 'nodes'],
  ['task', 'tasks'],
  ['tasks list', 'tasks list'],
  ['export devices', 'nodes list'],
  ['export tasks', 'tasks list'],
  ['export logs', 'events'],
  ['monitor devices', 'nodes list'],
  ['monitor tasks', 'tasks list'],
  ['monitor logs', 'events'],
  ['monitor events', 'events'],
  ['monitor alerts', 'alerts list'],
];

/**
 * Returns the arguments for a command line. Muster's own commands pass unchanged. Throws
 * INVALID_ARGUMENT for an unclosed quote or a pipeline.
 * @param format The output format, unless the command has its own `--format`.
 */
export function argumentsOf(line: string, format: string): readonly string[] {
  const words = splitWords(line);
  if (words === null) throw invalidCommand('it has an unclosed quote');
  const own = words.slice(0, endOfOptions(words));
  if (own.includes('|')) throw invalidCommand('pipelines are not supported');
  const isDefault = format === 'text' || own.some((word) => /^--format(=|$)/.test(word));
  return [...(isDefault ? [] : ['--format', format]), ...translateCommand(words)];
}

/** Like `argumentsOf`, for the words of a command. A leading `muster` is dropped. */
export function translateCommand(words: readonly string[]): readonly string[] {
  const [from, to = ''] =
    prefixes.find(([start]) => start.split(' ').every((word, at) => words[at] === word)) ?? [];
  if (from === undefined) return words[0] === 'muster' ? words.slice(1) : words;
  const end = endOfOptions(words);
  const options = words.slice(from.split(' ').length, end).map(renameOption);
  return [...to.split(' '), ...options, ...words.slice(end)];
}

function endOfOptions(words: readonly string[]): number {
  return words.includes('--') ? words.indexOf('--') : words.length;
}

function renameOption(word: string): string {
  return word
    .replace(/^--status(?==|$)/, '--state')
    .replace(/^--state=success$/, '--state=completed');
}

function invalidCommand(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the command is not valid', {
    details,
    suggestion: 'send one command, such as: devices list --status=online',
  });
}
