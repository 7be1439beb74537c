import { type Command, CommanderError } from 'commander';
import { toMusterError } from '../lib/errors.ts';
import { Cli, type GlobalOptions } from './cli.ts';
import { globalOptions, keepGuestCommands, type Run } from './command.ts';
import type { CliContext } from './environment.ts';
import { OutputClosed, painter } from './output.ts';
import { buildProgram } from './program.ts';

/**
 * Runs one command line and resolves with its exit code. Everything it has to say is printed.
 * @param argv the arguments, without the program's name
 */
export async function runCommandLine(
  argv: readonly string[],
  surroundings: CliContext,
): Promise<number> {
  let cli = new Cli(surroundings, guessOptions(argv));
  let exitCode = 0;
  let help = '';
  const run: Run =
    (load) =>
    async (...received) => {
      // commander passes the command last.
      const command = received.at(-1) as Command;
      cli = new Cli(surroundings, globalOptions(command));
      const handler = await load();
      // The flags of a command are what its handler declares; commander has no types for them.
      exitCode = (await handler(cli, command.args, command.opts<never>())) ?? 0;
    };
  const asksVersion = /^(-V|--version)$/.test(argv[0] ?? '');
  const isGuest = surroundings.guest !== null;
  // For guests the whole tree: what they do not have must be an unknown command, not one without arguments.
  const program = await buildProgram(run, asksVersion ? ['version'] : isGuest ? [] : argv);
  if (isGuest) keepGuestCommands(program);
  configureOutput(program, (text) => (help += text));
  try {
    // Not in the tree, because it is for shells and not for people.
    if (argv[0] === '__complete') await (await import('./completion.ts')).complete(cli, argv);
    else if (argv.length === 0) program.outputHelp();
    else if (asksVersion) help = `muster ${await ownVersion()}\n`;
    else await program.parseAsync(argv, { from: 'user' }).catch(unlessHelp);
    await cli.out.write(help);
    return exitCode;
  } catch (error) {
    if (error instanceof OutputClosed && !error.failure) return 0;
    return await reportFailure(cli, program, argv, error);
  } finally {
    await cli.close();
  }
}

/** commander throws where it would exit, also after it has shown a help that was asked for. */
function unlessHelp(error: unknown): void {
  if (!(error instanceof CommanderError) || error.exitCode !== 0) throw error;
}

async function ownVersion(): Promise<string> {
  return (await import('../lib/executable.ts')).version;
}

/** The help of commander is collected; its complaints are printed by us. */
function configureOutput(program: Command, writeOut: (text: string) => void): void {
  const commands: Command[] = [program];
  for (const command of commands) {
    command.exitOverride().configureOutput({ writeOut, writeErr: () => {} });
    commands.push(...command.commands);
  }
}

async function reportFailure(
  cli: Cli,
  program: Command,
  argv: readonly string[],
  error: unknown,
): Promise<number> {
  const { errorExitCode, errorJson, errorLines } = await import('./usage-error.ts');
  const { usageError } = await import('./usage-error.ts');
  const failure = error instanceof OutputClosed ? error.failure : error;
  const known =
    failure instanceof CommanderError ? usageError(program, argv, failure) : toMusterError(failure);
  const text = cli.format === 'json' ? errorJson(known) : errorLines(known, painter(cli.err));
  await cli.err.write(`${text}\n`).catch(() => {});
  return errorExitCode(known);
}

/** The global flags before anything is parsed: a command line that cannot be is an error in their form. */
function guessOptions(argv: readonly string[]): GlobalOptions {
  const end = argv.indexOf('--');
  const flags = end < 0 ? argv : argv.slice(0, end);
  const wantsJson = /(^| )--format[= ]json( |$)/.test(flags.join(' '));
  return {
    format: wantsJson ? 'json' : 'table',
    quiet: false,
    color: !flags.includes('--no-color'),
  };
}
