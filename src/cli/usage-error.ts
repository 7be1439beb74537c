/** Converts commander's parse errors to MusterErrors, and formats errors for printing. */

import type { Command, CommanderError } from 'commander';
import { equivalentOfHypercore } from '../interfaces/compat/hypercore/model/command-line.ts';
import { shellWords } from '../lib/command-text.ts';
import { errorMeanings, MusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import { replacementForLegacyCommand } from '../lib/retire-cluster-names.ts';
import { mostSimilar } from '../lib/suggestions.ts';
import { aliases } from './aliases.ts';
import { findCommand, listedCommands } from './command.ts';
import { translateFlags } from './flag-spellings.ts';
import { equivalentCommands, equivalentFlags, unsupportedFlags } from './other-tools.ts';
import type { Paint } from './output.ts';

/** The deepest command that the arguments name, its full name, and the word that follows it. */
function resolveCommand(program: Command, argv: readonly string[]) {
  let command = program;
  let nextWord: string | undefined;
  const names = ['muster'];
  for (const [index, word] of argv.entries()) {
    const next = findCommand(command, word);
    if (!next) continue;
    command = next;
    nextWord = argv[index + 1];
    names.push(next.name());
    if (command.commands.length === 0) break;
  }
  return { command, path: names.join(' '), nextWord };
}

/** The command line that prints help for the command that the arguments name. */
function helpCommand(program: Command, argv: readonly string[]): string {
  return `${resolveCommand(program, argv).path} --help`;
}

/** Returns advice for a flag of another tool. */
function adviceForFlag(command: Command, word: string): string | undefined {
  const [flag = ''] = word.split('=');
  const equivalent = equivalentFlags.get(flag);
  const [name] = /^[a-z-]+/.exec(equivalent ?? '') ?? [];
  const exists =
    name !== undefined && command.options.some(({ short, long }) => [short, long].includes(name));
  return exists ? `did you mean ${equivalent}?` : unsupportedFlags.get(`${command.name()}/${flag}`);
}

/** Commander stops at the first unknown flag. Without `--`, a later one may belong to the user's program. */
function unknownFlagsAfter(
  flag: string,
  command: Command,
  argv: readonly string[],
): readonly string[] {
  const { options } = command;
  const later = argv.slice(argv.indexOf(flag) + 1, Math.max(argv.indexOf('--'), 0));
  return translateFlags(later, { name: command.name(), options, endsAtArgument: false })
    .flatMap((word) => /^--[a-z-]+/.exec(word)?.[0] ?? [])
    .filter((name) => !options.some(({ long }) => long === name));
}

function missingCommand(program: Command, argv: readonly string[]): MusterError {
  const { command } = resolveCommand(program, argv);
  const names = listedCommands(command).map((one) => one.name());
  return new MusterError('INVALID_ARGUMENT', `${command.name()}: missing subcommand`, {
    details: `expected one of ${names.join(', ')}`,
    suggestion: `see: ${helpCommand(program, argv)}`,
  });
}

/**
 * Returns an "unknown command" error if the arguments name a subcommand that does not exist. In a
 * group that has a default subcommand, commander would report that as an excess argument.
 */
function unknownCommand(program: Command, argv: readonly string[]): MusterError | undefined {
  const { command, nextWord: word } = resolveCommand(program, argv);
  const names = listedCommands(command).map((one) => one.name());
  if (names.length === 0 || word === undefined || word.startsWith('-')) return undefined;
  // Never lead from a harmless word, such as `rename`, to a deletion.
  const suggested = mostSimilar(
    word,
    names.filter((name) => name !== 'remove' || word.startsWith('rem')),
  );
  const help = `see: ${helpCommand(program, argv)}`;
  return new MusterError('INVALID_ARGUMENT', `unknown command '${word}'`, {
    suggestion: suggested ? `did you mean ${suggested}? ${help}` : help,
  });
}

/**
 * Returns an error that suggests `muster run` if the user passed a command to `submit`. That works
 * in other schedulers, but in Muster `submit` takes a task file.
 */
function submittedCommand(argv: readonly string[]): MusterError | undefined {
  // The alias `submit` expands to this flag.
  const at = argv.indexOf('--type=tasks');
  if (at < 0) return undefined;
  return new MusterError('INVALID_ARGUMENT', 'submit takes a single task file', {
    suggestion: `to run a command: muster run -- ${shellWords(argv.slice(at + 1))}`,
  });
}

/** Explains extra arguments that are a habit from other tools. It never repeats them: one may be a secret. */
function mistakenArgument(path: string): MusterError | undefined {
  if (path === 'muster secrets set') {
    return new MusterError('INVALID_ARGUMENT', 'the value of a secret cannot be an argument', {
      details: 'arguments are visible to other users and stay in the shell history',
      suggestion:
        'run muster secrets set NAME and type the value, or pipe the value to that command',
    });
  }
  const verb = { 'muster up': 'start', 'muster down': 'stop', 'muster system restart': 'restart' }[
    path
  ];
  if (verb === undefined) return undefined;
  return new MusterError(
    'INVALID_ARGUMENT',
    `${path} ${verb}s the local node, and takes no arguments`,
    {
      suggestion: `for a service or a project, run: muster ${verb} NAME`,
    },
  );
}

/** Extracts the word from a message such as "unknown command 'devices'". */
function unknownWord(message: string): string {
  return /'(.*)'/.exec(message)?.[1] ?? '';
}

/** Finds the group that has a subcommand of this name: `wait` yields `tasks wait`. */
function qualifySubcommand(program: Command, subcommand: string): string | undefined {
  const parent = program.commands.find((one) =>
    one.commands.some((child) => child.name() === subcommand),
  );
  return parent && `${parent.name()} ${subcommand}`;
}

/** Includes the aliases. Returns undefined if the tree has only the command that the line starts with. */
function similarCommand(program: Command, word: string): string | undefined {
  if (program.commands.length === 1) return undefined;
  return mostSimilar(word, [...program.commands.map((one) => one.name()), ...aliases.keys()]);
}

/** Converts a commander error to a MusterError with a suggestion. */
export function usageError(
  program: Command,
  argv: readonly string[],
  error: CommanderError,
): MusterError {
  if (error.code === 'commander.help') return missingCommand(program, argv);
  if (error.code === 'commander.excessArguments') {
    const unknown =
      unknownCommand(program, argv) ??
      mistakenArgument(resolveCommand(program, argv).path) ??
      submittedCommand(argv);
    if (unknown) return unknown;
  }
  const [first = '', ...rest] = error.message.replace(/^error: /, '').split('\n');
  const word = error.code === 'commander.unknownCommand' ? unknownWord(first) : '';
  const equivalent = word === argv[0] ? equivalentOfHypercore(argv) : undefined;
  if (equivalent)
    return new MusterError('INVALID_ARGUMENT', 'this is a command of Hypercore', {
      suggestion: `run: ${equivalent}`,
    });
  const replacement =
    word === ''
      ? undefined
      : (replacementForLegacyCommand(word) ??
        equivalentCommands.get(word) ??
        qualifySubcommand(program, word) ??
        similarCommand(program, word));
  const suggested = replacement ?? /Did you mean (.*)\?/.exec(rest.join(' '))?.[1];
  const [message = '', ...details] = first.split(/(?<=\.) (?=[A-Z])/);
  // The words after an unknown command are not Muster's commands, such as `up` in `compose up`.
  const known = word === '' ? argv : argv.slice(0, argv.indexOf(word));
  const help = `see: ${helpCommand(program, known)}`;
  const { command } = resolveCommand(program, argv);
  const flag = error.code === 'commander.unknownOption' ? unknownWord(first) : undefined;
  const others = flag === undefined ? [] : unknownFlagsAfter(flag, command, argv);
  if (others.length > 0) details.push(`also unknown: ${others.join(', ')}`);
  const advice = flag && adviceForFlag(command, flag);
  return new MusterError('INVALID_ARGUMENT', message.replace(/\.$/, ''), {
    ...(details.length > 0 ? { details: details.join(' ') } : {}),
    suggestion: advice ?? (suggested ? `did you mean ${suggested}? ${help}` : help),
  });
}

/** Formats an error as JSON, with the fields of the API's error envelope. */
export function errorJson(error: MusterError): string {
  const { code, message, details = null, suggestion = null } = error;
  return JSON.stringify({ status: 'error', error_code: code, message, details, suggestion });
}

/** Formats an error as text: message, code, details and suggestion. */
export function errorLines(error: MusterError, paint: Paint): string {
  const lines = [`${paint('danger', 'ERROR')}: ${printable(error.message)}`, `Code: ${error.code}`];
  if (error.details) {
    // Indent continuation lines so that they cannot be mistaken for the CLI's own output.
    const details = error.details.split('\n').map((line) => printable(line.trim()));
    lines.push(`Details: ${details.join('\n  ')}`);
  }
  if (error.suggestion) lines.push(`Suggestion: ${printable(error.suggestion)}`);
  return lines.join('\n');
}

export function errorExitCode(error: MusterError): number {
  return errorMeanings[error.code].exitCode;
}
