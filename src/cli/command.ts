/** Helpers for defining commands and typed flags on top of commander. */

import { Command, type HelpContext, Option, type ParseOptionsResult } from 'commander';
import { formatDuration, parseDuration } from '../lib/duration.ts';
import { type ErrorExtras, MusterError, reworded } from '../lib/errors.ts';
import { parseSize } from '../lib/size.ts';
import { type Cli, type Format, formats, type GlobalOptions } from './cli.ts';
import { translateFlags } from './flag-spellings.ts';

/**
 * Runs one command. Resolves with the exit code (undefined means 0) or rejects with a MusterError.
 * @param args The positional arguments.
 */
type Handler<Options> = (
  cli: Cli,
  args: readonly string[],
  options: Options,
) => Promise<number | void>;

/** Wraps a lazily loaded handler as a commander action. */
export type Run = <Options>(
  load: () => Promise<Handler<Options>>,
) => (...received: unknown[]) => Promise<void>;

/** Turns the handler for one name into a handler for several, which stops at the first failure. */
export function forEachName<Options>(handler: Handler<Options>): Handler<Options> {
  return async (cli, names, options) => {
    for (const name of names) {
      const status = await handler(cli, [name], options);
      if (status) return status;
    }
    return 0;
  };
}

/** An example command line and its explanation. */
export type Example = readonly [commandLine: string, meaning: string];

const globalHeading = 'Global flags:';

/**
 * Adds the global flags to every command in the tree, after its own flags, so that they are
 * accepted at any level. The help of a command group lists only its subcommands and omits these
 * flags.
 */
export function addGlobalOptions(program: Command): void {
  // Make commander parse flags by position: the program's flags precede the command, and the
  // command's flags follow it. This lets `run` pass everything after its first argument to the
  // user's command.
  program.enablePositionalOptions();
  const commands: Command[] = [program];
  for (const command of commands) {
    const isResource = command !== program && command.commands.length > 0;
    const options = [
      new Option('--format <format>', 'output format').choices(formats),
      new Option('--cluster <name>', 'use this saved cluster (see: muster login)'),
      new Option('-q, --quiet', 'print only IDs and errors'),
      new Option('--no-color', 'disable colour (automatic with NO_COLOR or without a terminal)'),
    ];
    // A script can pass `--yes` to every removal, whether or not it prompts.
    if (command.name() === 'remove' && !command.options.some(({ long }) => long === '--yes'))
      command.addOption(new Option('-y, --yes').hideHelp());
    // flag-spellings.ts translates Docker's `--format TEMPLATE` to this flag.
    if (/^(ps|show|list|status|images|version)$/.test(command.name()))
      command.addOption(new Option('--template <text>').hideHelp());
    for (const option of options) {
      // A command may define its own flag with the same name.
      if (command.options.some(({ long }) => long === option.long)) continue;
      command.addOption(option.helpGroup(globalHeading).hideHelp(isResource));
    }
    command.addHelpOption(
      new Option('-h, --help', 'show this help').helpGroup(globalHeading).hideHelp(isResource),
    );
    commands.push(...command.commands);
  }
}

/** Defines a command group, such as `tasks`. */
export function group(parent: MusterCommand, name: string, summary: string): MusterCommand {
  return parent.command(name).description(summary).enablePositionalOptions().helpCommand(false);
}

/** Returns the subcommands that appear in help, shell completion and the command reference. */
export function listedCommands(command: Command): readonly Command[] {
  const visible = command.createHelp().visibleCommands(command);
  return command.commands.filter((child) => visible.includes(child));
}

/** Finds a subcommand by its name or by an alias. */
export function findCommand(parent: Command, word: string): Command | undefined {
  return parent.commands.find((child) => child.name() === word || child.aliases().includes(word));
}

/** Docker's short verbs, which every command group accepts as hidden aliases. */
const dockerVerbs = new Map([
  ['list', 'ls'],
  ['remove', 'rm'],
]);

export interface LeafOptions {
  /** The command runs when its group is given without a subcommand. Defaults to true for `list`. */
  readonly isDefault?: boolean;
  /** The command works, but help and completion do not list it. */
  readonly isHidden?: boolean;
}

/**
 * Defines a command without subcommands.
 * @param usage Name and arguments, e.g. `show <task>`.
 */
export function leaf(
  parent: MusterCommand,
  usage: string,
  summary: string,
  examples: readonly Example[],
  { isDefault = usage === 'list', isHidden = false }: LeafOptions = {},
): MusterCommand {
  const command = parent.command(usage, { isDefault, hidden: isHidden }).description(summary);
  const alias = dockerVerbs.get(command.name());
  if (alias !== undefined) command.alias(alias);
  const width = Math.max(...examples.map(([line]) => line.length));
  const lines = examples.map(([line, meaning]) => `  ${line.padEnd(width)}  # ${meaning}`);
  return command.addHelpText('after', `\nExamples:\n${lines.join('\n')}`);
}

/** Resolves the global flags. The innermost level wins: command, then group, then program. */
export function globalOptions(command: Command): GlobalOptions {
  const given = (name: string): unknown => {
    for (let at: Command | null = command; at; at = at.parent) {
      if (at.getOptionValueSource(name) === 'cli') return at.getOptionValue(name);
    }
    return undefined;
  };
  const cluster = given('cluster');
  const template = given('template');
  return {
    ...(typeof cluster === 'string' && { cluster }),
    // commander has validated the value against `formats`.
    format: (given('format') as Format | undefined) ?? 'table',
    ...(typeof template === 'string' && { template, format: 'json' }),
    quiet: given('quiet') === true,
    color: given('color') !== false,
  };
}

/**
 * A command with helpers for Muster's flag types. An invalid value is an error that names the flag.
 */
export class MusterCommand extends Command {
  /** Flags hidden from remote callers. Null hides the whole command. */
  hiddenFromRemoteCallers: readonly string[] | null = null;

  /** If set, `--help` lists only these flags. */
  commonFlags: readonly string[] | null = null;

  #passesThrough = false;
  #acceptsCommand = false;

  override passThroughOptions(passThrough = true): this {
    this.#passesThrough = passThrough;
    return super.passThroughOptions(passThrough);
  }

  /** Passes the words after `--` to the handler as the option `command`, instead of as arguments. */
  acceptCommand(): this {
    this.#acceptsCommand = true;
    return this;
  }

  override parseOptions(given: string[]): ParseOptionsResult {
    const end = this.#acceptsCommand ? given.indexOf('--') : -1;
    if (end >= 0) this.setOptionValue('command', given.slice(end + 1));
    const args = end < 0 ? given : given.slice(0, end);
    const endsAtArgument = this.#passesThrough || this.commands.length > 0;
    const { operands, unknown } = super.parseOptions(
      translateFlags(args, { name: this.name(), options: this.options, endsAtArgument }),
    );
    // After an unknown flag, commander would take the `-h` of the user's program as a request for help.
    const hasProgram = this.commands.length === 0 && (this.#passesThrough || args.includes('--'));
    return { operands, unknown: hasProgram ? unknown.slice(0, 1) : unknown };
  }

  /** Limits `--help` to some flags, and adds `--help-all`. */
  withCommonFlags(flags: string): this {
    this.commonFlags = [...flags.split(/\s+/), '--help-all'];
    return this.addOption(new Option('--help-all', 'show all flags').helpGroup(globalHeading)).on(
      'option:help-all',
      () => {
        this.commonFlags = null;
        this.help();
      },
    );
  }

  /** Completion and suggestions still use all flags. */
  override helpInformation(context?: HelpContext): string {
    const { commonFlags: common } = this;
    const rare = this.options.filter(
      ({ hidden, long = '' }) => common && !hidden && !common.includes(long),
    );
    for (const option of rare) option.hideHelp();
    const text = super.helpInformation(context);
    for (const option of rare) option.hideHelp(false);
    return rare.length === 0
      ? text
      : `${text}\nRun with --help-all for ${rare.length} more flags.\n`;
  }

  override createCommand(name?: string): MusterCommand {
    return new MusterCommand(name);
  }

  /**
   * Rejects two different values for a single-value flag; commander would silently keep the last.
   */
  override addOption(option: Option): this {
    let previous = '';
    if (option.required && !(option instanceof ListOption)) {
      this.on(`option:${option.name()}`, (text: string) => {
        const isGiven = this.getOptionValueSource(option.attributeName()) === 'cli';
        if (isGiven && text !== previous) throw givenTwice(option, previous, text);
        previous = text;
      });
    }
    return super.addOption(option);
  }

  /**
   * Sets the action, and lets remote callers run the command on the controller, without the flags
   * in `hiddenFlags`. This is opt-in because commands that access files, prompt for input or manage
   * the local machine must not be available remotely.
   */
  remoteAction(action: Parameters<Command['action']>[0], ...hiddenFlags: readonly string[]): this {
    this.hiddenFromRemoteCallers = hiddenFlags;
    return this.action(action);
  }

  choice(...of: Parameters<typeof choiceOption>): this {
    return this.addOption(choiceOption(...of));
  }

  choices(...of: Parameters<typeof repeatedChoiceOption>): this {
    return this.addOption(repeatedChoiceOption(...of));
  }

  duration(...of: Parameters<typeof durationOption>): this {
    return this.addOption(durationOption(...of));
  }

  number(...of: Parameters<typeof numberOption>): this {
    return this.addOption(numberOption(...of));
  }

  repeated(...of: Parameters<typeof repeatedOption>): this {
    return this.addOption(repeatedOption(...of));
  }

  size(...of: Parameters<typeof sizeOption>): this {
    return this.addOption(sizeOption(...of));
  }

  /** A size of memory or disk space for a workload. */
  resourceSize(flags: string, description: string): this {
    return this.addOption(
      new Option(flags, description).argParser(withFlagName(flags, parseResourceSize)),
    );
  }

  valueOrWord(...of: Parameters<typeof valueOrWordOption>): this {
    return this.addOption(valueOrWordOption(...of));
  }
}

/** Rejects a small number without a unit, which means bytes here but megabytes in Slurm. */
export function parseResourceSize(text: string): number {
  const bytes = parseSize(text);
  if (!/^\d+$/.test(text) || bytes === 0 || bytes >= 1 << 20) return bytes;
  throw new MusterError('INVALID_ARGUMENT', `'${text}' has no unit, so it would mean bytes`, {
    suggestion: `write ${text}m for MiB, or ${text}g for GiB`,
  });
}

function givenTwice({ flags }: Option, ...values: readonly string[]): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${flags}: this flag takes one value`, {
    details: `got ${values.map((text) => `'${text.slice(0, 64)}'`).join(' and ')}`,
    suggestion: 'specify the flag only once',
  });
}

/** A flag that may be given several times. */
class ListOption extends Option {}

export function withFlagName<T>(flags: string, parse: (text: string) => T): (text: string) => T {
  const name = /--[a-z-]+/.exec(flags)?.[0] ?? flags;
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      if (!(error instanceof MusterError)) throw error;
      throw reworded(error, { message: `${name}: ${error.message}` });
    }
  };
}

/** Inclusive bounds in milliseconds. */
interface DurationRange {
  readonly minMs: number;
  readonly maxMs: number;
}

/**
 * A duration flag such as `60s`, `5m` or `1h30m`, parsed to milliseconds.
 *
 * @param range If absent, the consumer of the value validates it.
 */
export function durationOption(flags: string, description: string, range?: DurationRange): Option {
  const parse = (text: string) => (range ? parseDurationWithin(text, range) : parseDuration(text));
  return new Option(flags, description).argParser(withFlagName(flags, parse));
}

/** Parses a duration within `range` to milliseconds. Throws INVALID_ARGUMENT. */
export function parseDurationWithin(text: string, { minMs, maxMs }: DurationRange): number {
  const value = parseDuration(text);
  if (value >= minMs && value <= maxMs) return value;
  const details = `expected ${formatDuration(minMs)} to ${formatDuration(maxMs)}`;
  throw invalidFlagValue(null, text, { details });
}

/** A size flag such as `512m` or `1g`, parsed to bytes. */
function sizeOption(flags: string, description: string): Option {
  return new Option(flags, description).argParser(withFlagName(flags, parseSize));
}

export function choiceOption(
  flags: string,
  description: string,
  choices: readonly string[],
): Option {
  return new Option(flags, description).choices(choices);
}

interface NumberRange {
  readonly min: number;
  readonly max: number;
  /** Whether non-integer values are allowed. */
  readonly fractions?: boolean;
  /** For the error about an invalid value. */
  readonly suggestion?: string;
}

export function numberOption(flags: string, description: string, range: NumberRange): Option {
  const parse = (text: string) => parseNumber(text, range);
  return new Option(flags, description).argParser(withFlagName(flags, parse));
}

/** Parses a number within `range`. Throws INVALID_ARGUMENT. */
export function parseNumber(text: string, range: NumberRange): number {
  const pattern = range.fractions ? /^(\d{1,15}|\d{0,15}\.\d{1,9})$/ : /^\d{1,15}$/;
  const value = pattern.test(text) ? Number(text) : Number.NaN;
  if (value >= range.min && value <= range.max) return value;
  const kind = range.fractions ? 'number' : 'whole number';
  throw invalidFlagValue(null, text, {
    details: `expected a ${kind} from ${range.min} to ${range.max}`,
    suggestion: range.suggestion,
  });
}

/**
 * Creates the error for an invalid flag value.
 * @param flag The flag's name, or null if the caller adds it.
 */
export function invalidFlagValue(
  flag: string | null,
  text: string,
  extras: ErrorExtras,
): MusterError {
  const what = `invalid value '${text.slice(0, 64)}'`;
  return new MusterError('INVALID_ARGUMENT', flag === null ? what : `${flag}: ${what}`, extras);
}

/**
 * A flag that takes either a value, which `parse` converts, or a keyword such as `off` or `all`.
 */
function valueOrWordOption<T>(
  flags: string,
  description: string,
  { word, parse }: { readonly word: string; readonly parse: (text: string) => T },
): Option {
  const either = (text: string) => (text === word ? word : parse(text));
  return new Option(flags, description).argParser(withFlagName(flags, either));
}

/** A repeatable flag whose value is a list. */
function repeatedOption(flags: string, description: string): Option {
  return new ListOption(flags, `${description} (repeatable)`).argParser(
    // The previous value is false after the flag's `--no-` form.
    (text: string, previous: readonly string[] | false | undefined) => [...(previous || []), text],
  );
}

/** A flag that takes a list of choices, either repeated or comma-separated. */
function repeatedChoiceOption(
  flags: string,
  description: string,
  choices: readonly string[],
): Option {
  const option = new ListOption(flags, `${description} (comma-separated)`).choices(choices);
  const check = option.parseArg;
  return option.argParser((text: string, previous: readonly string[] | undefined) => [
    ...(previous ?? []),
    ...text.split(',').map((part) => check?.(part, part) ?? part),
  ]);
}

/** Removes all commands and flags that remote callers may not use. */
export function restrictToRemoteCommands(program: Command): void {
  prune(program);
}

/** Prunes the subtree and returns whether any command in it remains. */
function prune(command: Command): boolean {
  const hiddenFlags = command instanceof MusterCommand ? command.hiddenFromRemoteCallers : null;
  const remaining = command.commands.filter(prune);
  replace(command.commands, remaining);
  if (hiddenFlags !== null) {
    // Always hide `--cluster`, because a remote caller is already connected to a cluster.
    const others = ['--cluster', ...hiddenFlags];
    const visibleOptions = command.options.filter(({ long }) => !others.includes(long));
    replace(command.options, visibleOptions);
  }
  return hiddenFlags !== null || remaining.length > 0;
}

/** Replaces a list's contents in place: commander has no API to remove a command or option. */
function replace<Item>(list: readonly Item[], items: readonly Item[]): void {
  // The array is mutable at run time; only its type is read-only.
  (list as Item[]).splice(0, list.length, ...items);
}
