/** Shell completion (scripts and candidate lookup) and the `version` handler. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Argument, Command, Option } from 'commander';
import { shellWords } from '../lib/command-text.ts';
import { printable } from '../lib/printable.ts';
import { version } from '../lib/version.ts';
import { expandAlias } from './aliases.ts';
import type { Cli } from './cli.ts';
import { findCommand, listedCommands, restrictToRemoteCommands } from './command.ts';

type Arguments = readonly string[];
/**
 * Timeout for fetching names from the cluster. Short, because the user is waiting at the prompt.
 */
const nameLookupTimeoutMs = 2000;
const suggestedTasksMax = 100;

export async function printCompletion(cli: Cli, [shell = '']: Arguments): Promise<void> {
  await cli.out.write(completionScripts[shell] ?? '');
}

export async function printVersion(
  cli: Cli,
  _: Arguments,
  { licenses }: { readonly licenses?: boolean },
): Promise<void> {
  if (licenses) {
    const { default: text } = await import('./licenses.txt', { with: { type: 'text' } });
    return cli.out.write(text);
  }
  const own = await (await import('../lib/system/build-info.ts')).currentBuild();
  const build = own === undefined ? 'source' : own.isMachineCode ? 'machine code' : 'bytecode';
  const row = { muster: version, bun: process.versions['bun'] ?? '', build };
  await cli.showOne(
    {
      id: ({ muster }) => muster,
      columns: [
        { key: 'muster', value: ({ muster }) => muster },
        { key: 'bun', value: ({ bun }) => bun },
        { key: 'build', value: (it) => it.build },
      ],
    },
    row,
  );
}

/**
 * Prints the candidates for the last word, one per line; see `candidatesFor`.
 * @param argv `__complete -- WORD …`
 */
export async function complete(cli: Cli, program: Command, argv: Arguments): Promise<void> {
  if (cli.remoteCaller !== null) restrictToRemoteCommands(program);
  const { words: fixed, live, files } = candidatesFor(program, argv.slice(2));
  const all = [...fixed, ...(live ? await liveNames(cli, live) : [])];
  const lines = all.map(([word, description]) =>
    description ? `${word}\t${printable(description)}` : word,
  );
  if (files) lines.unshift(':files');
  await cli.out.write(lines.map((line) => `${line}\n`).join(''));
}

/** Fetches names from the cluster. Returns an empty list on error or timeout. */
async function liveNames(cli: Cli, kind: LiveNames): Promise<readonly [string, string][]> {
  const names = kind === 'nodes' ? nodeNames(cli) : taskIds(cli);
  const timeout = delay(nameLookupTimeoutMs, [], { ref: false });
  return Promise.race([names.catch(() => []), timeout]);
}

async function nodeNames(cli: Cli): Promise<[string, string][]> {
  const nodes = await (await cli.client()).all('GET /nodes');
  return nodes.map(({ name, state }) => [printable(name), state]);
}

async function taskIds(cli: Cli): Promise<[string, string][]> {
  const { items } = await (await cli.client()).first('GET /tasks', {}, suggestedTasksMax);
  return items.flatMap(({ id, name, state, command }): [string, string][] => {
    const description = `${state}: ${shellWords(command)}`;
    const words = name ? [name, id] : [id];
    return words.map((word) => [printable(word), description]);
  });
}

/** Kinds of names that must be fetched from the cluster. */
type LiveNames = 'nodes' | 'tasks';

/** Completions for the word at the cursor. */
interface Candidates {
  /** Each word with a short description, which may be empty. */
  readonly words: readonly (readonly [word: string, meaning: string])[];
  readonly live?: LiveNames;
  /** Whether the shell should also complete file names. */
  readonly files: boolean;
}

const noCandidates: Candidates = { words: [], files: false };
const fileCandidates: Candidates = { words: [], files: true };
const fileValues = /file|local|dir/;

/**
 * Returns the candidates for the last word, which may be empty.
 * @param words The command line so far, without the executable name and including the last word.
 */
export function candidatesFor(program: Command, words: readonly string[]): Candidates {
  const current = words.at(-1) ?? '';
  let command = program;
  let operands = 0;
  // bash splits words at `=`, so `--format=json` arrives as `--format`, `=`, `json`.
  const earlier = expandAlias(words.slice(0, -1).filter((word) => word !== '='));
  for (let at = 0; at < earlier.length; at++) {
    const word = earlier[at] ?? '';
    if (word === '--') return fileCandidates;
    if (word.startsWith('-')) {
      const option = findOption(command, word);
      const takesNext = option && (option.required || option.optional) && !word.includes('=');
      if (!takesNext) continue;
      if (at === earlier.length - 1) return optionValues(option, '');
      at++;
      continue;
    }
    const next = findCommand(command, word);
    if (next && operands === 0) command = next;
    else if (isVerbatim(command)) return fileCandidates;
    else operands++;
  }
  return inCommand(command, current, operands);
}

/** Whether the arguments after the first belong to another program, as with `run`. */
function isVerbatim(command: Command): boolean {
  return command.registeredArguments[0]?.name() === 'command';
}

function inCommand(command: Command, current: string, operands: number): Candidates {
  const equals = current.indexOf('=');
  if (current.startsWith('--') && equals > 0) {
    const option = findOption(command, current.slice(0, equals));
    return option ? optionValues(option, current.slice(0, equals + 1)) : noCandidates;
  }
  if (current.startsWith('-')) return { words: flagWords(command), files: false };
  if (command.commands.length > 0) {
    return {
      words: listedCommands(command).map((one) => [one.name(), one.description()]),
      files: false,
    };
  }
  const declared = command.registeredArguments;
  const argument = declared[Math.min(operands, declared.length - 1)];
  const isFull = operands >= declared.length && !declared.at(-1)?.variadic;
  return argument && !isFull ? argumentValues(command, argument) : noCandidates;
}

/** The command's visible flags, with the global flags last. */
function flagWords(command: Command): readonly [string, string][] {
  const visible = command.createHelp().visibleOptions(command);
  return visible.map((option) => [option.long ?? option.short ?? '', option.description]);
}

function findOption(command: Command, word: string): Option | undefined {
  const name = word.split('=', 1)[0];
  return command.options.find((option) => option.long === name || option.short === name);
}

function optionValues(option: Option, prefix: string): Candidates {
  if (option.argChoices) {
    return { words: option.argChoices.map((choice) => [prefix + choice, '']), files: false };
  }
  if (/<(node|selector)>/.test(option.flags)) return { words: [], live: 'nodes', files: false };
  return fileValues.test(option.flags) ? fileCandidates : noCandidates;
}

function argumentValues(command: Command, argument: Argument): Candidates {
  if (argument.argChoices) {
    return { words: argument.argChoices.map((choice) => [choice, '']), files: false };
  }
  const name = argument.name();
  if (name === 'node') return { words: [], live: 'nodes', files: false };
  const isWorkload = name === 'name' && command.parent?.parent === null;
  if (name === 'task' || isWorkload) return { words: [], live: 'tasks', files: false };
  return fileValues.test(name) || name === 'command' ? fileCandidates : noCandidates;
}

/**
 * The completion script for bash. The scripts for all shells call `muster __complete`, which prints
 * one candidate per line, followed by a tab and its description. A first line of `:files` makes the
 * shell complete file names as well.
 */
const bash = `# bash completion for muster: source <(muster completion bash)
_muster() {
  local line current="\${COMP_WORDS[COMP_CWORD]}" files=
  [ "$current" = = ] && current=
  COMPREPLY=()
  while IFS= read -r line; do
    if [ "$line" = :files ]; then files=1; continue; fi
    line="\${line%%$'\\t'*}"
    # bash breaks words at =, so only what follows it is replaced.
    case "\${COMP_WORDS[COMP_CWORD]}" in --*=*) ;; *) line="\${line##--*=}" ;; esac
    case "$line" in "$current"*) COMPREPLY+=("$line") ;; esac
  done < <("\${COMP_WORDS[0]}" __complete -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
  if [ -n "$files" ]; then compopt -o default -o filenames 2>/dev/null; fi
}
complete -F _muster muster ./muster
`;

const zsh = `#compdef muster
# zsh completion for muster: source <(muster completion zsh)
_muster() {
  local line files=
  local -a candidates
  while IFS= read -r line; do
    if [[ "$line" == :files ]]; then files=1; continue; fi
    candidates+=("\${\${line//:/\\\\:}/$'\\t'/:}")
  done < <("\${words[1]}" __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)
  (( \${#candidates} )) && _describe muster candidates
  [[ -n "$files" ]] && _files
}
compdef _muster muster
`;

const fish = `# fish completion for muster
function __muster_complete
    set -l words (commandline -opc) (commandline -ct)
    for line in ($words[1] __complete -- $words[2..-1] 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path (commandline -ct)
        else
            echo $line
        end
    end
end
complete -c muster -f -a '(__muster_complete)'
`;

const completionScripts: Readonly<Record<string, string>> = { bash, zsh, fish };
