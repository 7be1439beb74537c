import { Command, Option } from 'commander';
import { formatDuration, parseDuration } from '../lib/duration.ts';
import { type ErrorExtras, MusterError, reworded } from '../lib/errors.ts';
import { parseSize } from '../lib/size.ts';
import { type Cli, type Format, formats, type GlobalOptions } from './cli.ts';

/**
 * Does the work of one command. Resolves with the exit code, nothing meaning 0; rejects with MusterError.
 * @param args what stands after the flags
 */
type Handler<Options> = (
  cli: Cli,
  args: readonly string[],
  options: Options,
) => Promise<number | void>;

/** Makes what commander calls out of a handler that is loaded only when its command is run. */
export type Run = <Options>(
  load: () => Promise<Handler<Options>>,
) => (...received: unknown[]) => Promise<void>;

/** A command line, and what it does. */
export type Example = readonly [commandLine: string, meaning: string];

const globalHeading = 'Flags of every command:';

/**
 * Gives every command of the tree the global flags, after its own: they may stand before the command,
 * at its noun, and after it. The help of a noun, which is a list of commands, does not repeat them.
 */
export function addGlobalOptions(program: Command): void {
  // Flags of the program stand before the command, those of the command after it, and what follows the
  // first argument of `run` belongs to the command that is run.
  program.enablePositionalOptions();
  const commands: Command[] = [program];
  for (const command of commands) {
    const isResource = command !== program && command.commands.length > 0;
    const options = [
      new Option('--format <format>', 'how to print data').choices(formats),
      new Option('--cluster <name>', 'with a cluster that you are signed in to: muster login'),
      new Option('-q, --quiet', 'print only ids and errors'),
      new Option('--no-color', 'no colours; so does NO_COLOR, and any output that is no terminal'),
    ];
    for (const option of options) {
      // One of them prints no data.
      if (command.options.some(({ long }) => long === option.long)) continue;
      command.addOption(option.helpGroup(globalHeading).hideHelp(isResource));
    }
    command.addHelpOption(
      new Option('-h, --help', 'show this help').helpGroup(globalHeading).hideHelp(isResource),
    );
    commands.push(...command.commands);
  }
}

/** A noun with commands of its own. */
export function group(parent: MusterCommand, name: string, summary: string): MusterCommand {
  return parent.command(name).description(summary).enablePositionalOptions().helpCommand(false);
}

/** The subcommands that help, completion and the command reference list. */
export function listedCommands(command: Command): readonly Command[] {
  const visible = command.createHelp().visibleCommands(command);
  return command.commands.filter((child) => visible.includes(child));
}

/** Finds a subcommand by its name or by an alias. */
export function findCommand(parent: Command, word: string): Command | undefined {
  return parent.commands.find((child) => child.name() === word || child.aliases().includes(word));
}

export interface LeafOptions {
  /** It is what the noun alone does; a list always is. */
  readonly isDefault?: boolean;
  /** The command works, but help and completion do not list it. Used for shortcuts such as `ps`. */
  readonly isHidden?: boolean;
}

/** @param usage name and arguments, e.g. `show <task>` */
export function leaf(
  parent: MusterCommand,
  usage: string,
  summary: string,
  examples: readonly Example[],
  { isDefault = usage === 'list', isHidden = false }: LeafOptions = {},
): MusterCommand {
  const command = parent.command(usage, { isDefault, hidden: isHidden }).description(summary);
  const width = Math.max(...examples.map(([line]) => line.length));
  const lines = examples.map(([line, meaning]) => `  ${line.padEnd(width)}  # ${meaning}`);
  return command.addHelpText('after', `\nExamples:\n${lines.join('\n')}`);
}

/** What was asked for nearest to the command counts: after it, at its noun, or at the program. */
export function globalOptions(command: Command): GlobalOptions {
  const given = (name: string): unknown => {
    for (let at: Command | null = command; at; at = at.parent) {
      if (at.getOptionValueSource(name) === 'cli') return at.getOptionValue(name);
    }
    return undefined;
  };
  const cluster = given('cluster');
  return {
    ...(typeof cluster === 'string' && { cluster }),
    // The flag's choices are the formats.
    format: (given('format') as Format | undefined) ?? 'table',
    quiet: given('quiet') === true,
    color: given('color') !== false,
  };
}

/** A command with flags of the kinds that Muster's have. A wrong value is an error that names the flag. */
export class MusterCommand extends Command {
  /** Flags that a guest does not have; null: the whole command does not exist for them. */
  hiddenFromGuests: readonly string[] | null = null;

  override createCommand(name?: string): MusterCommand {
    return new MusterCommand(name);
  }

  /** Of a flag that takes one value and is given two, commander would keep the last without a word. */
  override addOption(option: Option): this {
    let earlier = '';
    if (option.required && !(option instanceof ListOption)) {
      this.on(`option:${option.name()}`, (text: string) => {
        const isGiven = this.getOptionValueSource(option.attributeName()) === 'cli';
        if (isGiven && text !== earlier) throw givenTwice(option, earlier, text);
        earlier = text;
      });
    }
    return super.addOption(option);
  }

  /**
   * An action that guests may have, too, without these flags. What reads or writes files, asks at the
   * keyboard, or concerns the machine that it runs on is not for them: so a new command has to be let in
   * on purpose.
   */
  guestAction(action: Parameters<Command['action']>[0], ...without: readonly string[]): this {
    this.hiddenFromGuests = without;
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

  valueOrWord(...of: Parameters<typeof valueOrWordOption>): this {
    return this.addOption(valueOrWordOption(...of));
  }
}

function givenTwice({ flags }: Option, ...values: readonly string[]): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${flags}: this flag takes one value`, {
    details: `it was given ${values.map((text) => `'${text.slice(0, 64)}'`).join(' and ')}`,
    suggestion: 'give it once',
  });
}

/** A flag that may be given several times. */
class ListOption extends Option {}

function named<T>(flags: string, parse: (text: string) => T): (text: string) => T {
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

/** In milliseconds. */
interface DurationRange {
  readonly minMs: number;
  readonly maxMs: number;
}

/**
 * `60s`, `5m`, `1h30m`; its value is in milliseconds.
 *
 * @param range absent: whoever gets it says what is possible
 */
export function durationOption(flags: string, description: string, range?: DurationRange): Option {
  const parse = (text: string): number => {
    const value = parseDuration(text);
    if (range === undefined || (value >= range.minMs && value <= range.maxMs)) return value;
    const details = `it takes ${formatDuration(range.minMs)} to ${formatDuration(range.maxMs)}`;
    throw notPossible(null, text, { details });
  };
  return new Option(flags, description).argParser(named(flags, parse));
}

/** `512m`, `1g`; its value is in bytes. */
function sizeOption(flags: string, description: string): Option {
  return new Option(flags, description).argParser(named(flags, parseSize));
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
  /** Are fractions allowed? */
  readonly fractions?: boolean;
}

export function numberOption(flags: string, description: string, range: NumberRange): Option {
  const parse = (text: string) => parseNumber(text, range);
  return new Option(flags, description).argParser(named(flags, parse));
}

/** Throws INVALID_ARGUMENT. */
export function parseNumber(text: string, range: NumberRange): number {
  const pattern = range.fractions ? /^\d{1,15}(\.\d{1,9})?$/ : /^\d{1,15}$/;
  const value = pattern.test(text) ? Number(text) : Number.NaN;
  if (value >= range.min && value <= range.max) return value;
  const kind = range.fractions ? 'number' : 'whole number';
  throw notPossible(null, text, {
    details: `it takes a ${kind} from ${range.min} to ${range.max}`,
  });
}

/** @param flag whose value it is; null: whoever parses it names it */
export function notPossible(flag: string | null, text: string, extras: ErrorExtras): MusterError {
  const what = `'${text.slice(0, 64)}' is not possible`;
  return new MusterError('INVALID_ARGUMENT', flag === null ? what : `${flag}: ${what}`, extras);
}

/** A value, or a word that stands for none (`off`, `all`): its value is what `parse` gives, or the word. */
function valueOrWordOption<T>(
  flags: string,
  description: string,
  { word, parse }: { readonly word: string; readonly parse: (text: string) => T },
): Option {
  const either = (text: string) => (text === word ? word : parse(text));
  return new Option(flags, description).argParser(named(flags, either));
}

/** May be given several times; its value is a list. */
function repeatedOption(flags: string, description: string): Option {
  return new ListOption(flags, `${description} (may be repeated)`).argParser(
    (text: string, earlier: readonly string[] | undefined) => [...(earlier ?? []), text],
  );
}

/** May be given several times, or with commas; its value is a list of the choices. */
function repeatedChoiceOption(
  flags: string,
  description: string,
  choices: readonly string[],
): Option {
  const option = new ListOption(flags, `${description} (several: with commas)`).choices(choices);
  const check = option.parseArg;
  return option.argParser((text: string, earlier: readonly string[] | undefined) => [
    ...(earlier ?? []),
    ...text.split(',').map((part) => check?.(part, part) ?? part),
  ]);
}

/** Takes everything out of the program that is not for guests. */
export function keepGuestCommands(program: Command): void {
  prune(program);
}

/** Is anything left of it? */
function prune(command: Command): boolean {
  const without = command instanceof MusterCommand ? command.hiddenFromGuests : null;
  const left = command.commands.filter(prune);
  replace(command.commands, left);
  if (without !== null) {
    // They are in a cluster already.
    const others = ['--cluster', ...without];
    const kept = command.options.filter(({ long }) => !others.includes(long ?? ''));
    replace(command.options, kept);
  }
  return without !== null || left.length > 0;
}

/** commander has no way to take back what was declared, and reads these lists whenever it needs them. */
function replace<Item>(list: readonly Item[], items: readonly Item[]): void {
  // It is an array of the command, which only its type makes read-only.
  (list as Item[]).splice(0, list.length, ...items);
}
