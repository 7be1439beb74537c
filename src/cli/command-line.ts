/** Parses and runs one command line, and reports its errors. */

import { type Command, CommanderError } from 'commander';
import { MusterError, reworded, toMusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import {
  composeVariables,
  dialectOf,
  expandAlias,
  isSlurmCommand,
  withSystemCommands,
} from './aliases.ts';
import { Cli, type GlobalOptions } from './cli.ts';
import { globalOptions, type Run, restrictToRemoteCommands } from './command.ts';
import { isInProject, requireComposeFiles } from './compose/compose-directory.ts';
import type { CliContext } from './environment.ts';
import { OutputClosed, painter } from './output.ts';
import { buildProgram } from './program.ts';

/** The exit status of a shell for a program that does not exist. */
const commandNotFound = 127;

/**
 * Runs one command line, prints its output and errors, and resolves with the exit code.
 * @param words The arguments, without the executable name.
 */
export async function runCommandLine(words: readonly string[], given: CliContext): Promise<number> {
  const variables = given.remoteCaller === null ? composeVariables(words) : {};
  const context =
    Object.keys(variables).length === 0 ? given : { ...given, env: { ...given.env, ...variables } };
  if (isSlurmCommand(words) && context.remoteCaller === null)
    return await (await import('./slurm/program.ts')).main(words);
  const argv = expandAlias(words, isInProject(context));
  let cli = new Cli(context, guessOptions(argv));
  let exitCode = 0;
  let help = '';
  const run: Run =
    (load) =>
    async (...received) => {
      // commander passes the `Command` object as the last argument of an action.
      const command = received.at(-1) as Command;
      cli = new Cli(context, { ...globalOptions(command), ...dialectOf(words), argv });
      requireComposeFiles(variables);
      const handler = await load();
      try {
        // commander's options are untyped; each handler declares the type of its own flags.
        exitCode = (await handler(cli, command.args, command.opts<never>())) ?? 0;
      } catch (error) {
        if (!(error instanceof MusterError)) throw error;
        throw (await import('./flag-error.ts')).inTermsOfFlag(error, command);
      }
    };
  const isVersionRequest = /^(-V|--version)$/.test(argv[0] ?? '');
  const isGuest = context.remoteCaller !== null;
  const isTopLevelHelp = !isGuest && /^(-h|--help)?$/.test(argv.join(' '));
  // Normally only the named command is built. For a remote caller, build all commands and then
  // remove the forbidden ones, so that those are reported as unknown.
  const program = await buildProgram(
    run,
    isVersionRequest || isTopLevelHelp ? ['system', 'version'] : isGuest ? [] : argv,
  );
  if (isGuest) restrictToRemoteCommands(program);
  configureOutput(program, (text) => (help += text));
  try {
    // `__complete` is called only by shell scripts, so it is not in the command tree.
    if (argv[0] === '__complete') await printCandidates(cli, argv);
    else if (isTopLevelHelp)
      help = (await import('./help.txt', { with: { type: 'text' } })).default;
    else if (argv.length === 0) program.outputHelp();
    else if (isVersionRequest) help = `muster ${await loadVersion()}\n`;
    else await program.parseAsync(argv, { from: 'user' }).catch(rethrowUnlessHelp);
    await cli.out.write(help);
    const hint = exitCode === commandNotFound && (await dockerHint(argv, cli.env['PATH']));
    if (hint) await cli.note(printable(`muster: hint: ${hint}`));
    return exitCode;
  } catch (error) {
    if (error instanceof OutputClosed && !error.failure) return 0;
    return await reportFailure(cli, program, argv, error);
  } finally {
    await cli.close();
  }
}

/**
 * Rethrows any error except the one that commander throws, instead of exiting, after it has printed
 * the requested help.
 */
function rethrowUnlessHelp(error: unknown): void {
  if (!(error instanceof CommanderError) || error.exitCode !== 0) throw error;
}

/** For a failed `muster run` whose arguments Docker would accept. */
async function dockerHint(
  [verb, ...args]: readonly string[],
  path?: string,
): Promise<string | undefined> {
  if (verb !== 'run' || args.includes('--')) return undefined;
  return (await import('./docker/run-line.ts')).hintFor(args, path);
}

async function loadVersion(): Promise<string> {
  return (await import('../lib/version.ts')).version;
}

/**
 * Collects commander's help text and suppresses its error output, which `reportFailure` replaces.
 */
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
  const found =
    failure instanceof CommanderError ? usageError(program, argv, failure) : toMusterError(failure);
  const hint = found.code === 'INVALID_ARGUMENT' && (await dockerHint(argv));
  const isUnexpected = found.code === 'INTERNAL' && !(failure instanceof MusterError);
  const skew = isUnexpected && (await (await import('./version-skew.ts')).versionSkewHint(cli));
  const advice = [hint, skew, found.suggestion].filter(Boolean).join('; otherwise, ');
  const known = advice
    ? reworded(found, { suggestion: isInProject(cli) ? withSystemCommands(advice) : advice })
    : found;
  const text =
    cli.format === 'json' && cli.template === undefined
      ? errorJson(known)
      : errorLines(known, painter(cli.err));
  await cli.err.write(`${text}\n`).catch(() => {});
  return errorExitCode(known);
}

/**
 * Guesses the global flags before parsing, so that a parse error is printed in the requested
 * format.
 */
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

/** Runs `muster __complete`, which needs the definitions of all commands but none of their actions. */
async function printCandidates(cli: Cli, argv: readonly string[]): Promise<void> {
  const { complete } = await import('./completion.ts');
  await complete(cli, await buildProgram(() => async () => {}), argv);
}
