/** Recognises a command that runs the user's own code, which can read any file of its directory. */
import { posix } from 'node:path';
import { importsOf } from '../hints/missing-packages.ts';
import {
  beforeMove,
  innerPath,
  isFile,
  localPrograms,
  scriptTextOf,
  statOf,
} from '../implied-inputs.ts';
import type { SimpleCommand } from '../shell-commands.ts';
import { pathWordsOf } from './named-files.ts';

export const codeFile =
  /\.(py|ipynb|r|[rq]md|sh|bash|[cm]?js|tsx|jl|pl|rb|m|lua|php|tcl|gpi?|gnuplot|smk|nf|mk|tex|typ|c|cc|cpp|cu|f90|go|rs|java|sql|jq|xslt?|s[ac]ss)$/i;
/** These programs treat a file of code like any other. */
const handlesFiles =
  /^(cat|head|tail|wc|grep|sed|awk|sort|diff|cmp|cp|mv|rm|ln|ls|stat|file|touch|chmod|test|\[\[?|echo|printf|tee|tar|zip|gzip|xz|zstd|\w+sum)$/;

/** These bound the time that a command without a project spends on finding that out. */
const examinedFilesMax = 5;
const examinedWordsMax = 200;

const readsDirectory = /^(ls|find|du|tree|tar|zip|grep|rg|pip3?)$/;

/** Programs that work on their directory, and the files that show that it is one of theirs. */
const projectTools: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^g?make$/, ['Makefile', 'makefile', 'GNUmakefile']],
  [/^(cmake|ctest|ninja|meson)$/, ['CMakeLists.txt', 'build.ninja', 'meson.build']],
  [/^(pytest|unittest|latexmk)$/, ['.']],
  [
    /^(uv|poetry|pdm|hatch|tox|nox|mypy|ruff)$/,
    ['pyproject.toml', 'setup.py', 'tox.ini', 'noxfile.py'],
  ],
  [/^(npm|npx|yarn|pnpm|bun|deno|tsc|node)$/, ['package.json', 'deno.json']],
  [/^cargo$/, ['Cargo.toml']],
  [/^go$/, ['go.mod']],
  [/^(mvn|gradle|sbt)$/, ['pom.xml', 'build.gradle', 'build.gradle.kts', 'build.sbt']],
  [/^(bundle|rake)$/, ['Gemfile', 'Rakefile']],
  [/^snakemake$/, ['Snakefile', 'workflow/Snakefile']],
  [
    /^(just|dvc|mkdocs|hugo|quarto|pixi)$/,
    ['justfile', 'dvc.yaml', 'mkdocs.yml', 'hugo.toml', '_quarto.yml', 'pixi.toml'],
  ],
];

export function runsLocalCode(commands: readonly SimpleCommand[]): boolean {
  const before = beforeMove(commands);
  if (localPrograms(before).length > 0 || before.some((it) => isLocalCode(it, '.'))) return true;
  const directory = innerPath(commands[before.length]?.words[1] ?? '.');
  if (directory === undefined) return false;
  return commands.slice(before.length + 1).some((it) => isLocalCode(it, directory));
}

/** Whether the command is a single program that reads the current directory because it names no other. */
export function impliesDirectory(commands: readonly SimpleCommand[]): boolean {
  const [program = '', ...args] = commands.length === 1 ? (commands[0]?.words ?? []) : [];
  const operands = args.filter((it) => !it.startsWith('-')).length;
  if (program === 'find') return /^(-[a-z]{2}|[(!]?$)/.test(args[0] ?? '');
  if (program === 'grep') return operands === 1 && args.some((it) => /^-[a-zA-Z]*[rR]/.test(it));
  return /^(ls|du|tree)$/.test(program) && operands === 0 && !args.includes('--version');
}

/** Whether one of these files has the path of another, as a document, a playlist or a manifest does. */
function refersToOthers(named: readonly string[], directory: string): boolean {
  const isOther = (path: string | undefined) =>
    path !== undefined && !named.includes(path) && isFile(path);
  return named
    .values()
    .filter(isFile)
    .take(examinedFilesMax)
    .some((file) => {
      const words = scriptTextOf(file)
        .matchAll(/[\p{L}\p{N}_./-]+/gu)
        .map(([word]) => word);
      return words
        .filter((word) => /[./]\p{L}/u.test(word))
        .take(examinedWordsMax)
        .some((word) =>
          [directory, posix.dirname(file)].some((top) => isOther(innerPath(posix.join(top, word)))),
        );
    });
}

function isLocalCode({ words }: SimpleCommand, directory: string): boolean {
  const [first = '', ...args] = words;
  const program = posix.basename(first);
  // To other programs, `.` is a destination or an expression.
  if (readsDirectory.test(program) && args.some((it) => /^\.\/?$/.test(it)))
    return directory === '.';
  const checksSums = program.endsWith('sum') && args.some((it) => /^(-c|--check)$/.test(it));
  if ((handlesFiles.test(program) && !checksSums) || args.join() === '--version') return false;
  const local = (path: string) => innerPath(path) && posix.join(directory, path);
  const isCode = (word: string) => codeFile.test(word) && isFile(local(word) ?? '');
  const named = pathWordsOf([{ words, redirections: [] }]).flatMap(({ text }) => local(text) ?? []);
  if (words.some(isCode) || refersToOthers(named, directory)) return true;
  const modules = /^python[\d.]*$/.test(program)
    ? importsOf(`${args.join('\n')}\n ${args.join(' ')}`)
    : [];
  const isModule = (name: string) =>
    [`${name}.py`, `${name}/__init__.py`, `${name}/__main__.py`].some(isCode);
  if (modules.some(isModule)) return true;
  // `node -e` and `node --test` differ, and only a test run reads the project without naming a file.
  if (program === 'node' && !args.includes('--test')) return false;
  return projectTools.some(
    ([tool, marks]) =>
      [program, ...modules].some((name) => tool.test(name)) &&
      marks.some((it) => statOf(posix.join(directory, it))),
  );
}
