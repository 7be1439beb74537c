/** Finds the packages and inputs that a failed command lacks, and prints it with them. */
import { existsSync, readdirSync } from 'node:fs';
import { ignoredPartFinder } from '../../../client/sync/scan.ts';
import { hasSecretName, needsConsent } from '../../../client/sync/secrets.ts';
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { isMachineLocal } from '../../../domain/tasks/changed-files.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { printable } from '../../../lib/printable.ts';
import { type Cli, commandName } from '../../cli.ts';
import { innerPath, isFile } from '../implied-inputs.ts';
import { readLocal, readLocalCode } from './local-code.ts';
import { missingPackages, type Spec } from './missing-packages.ts';

type Words = readonly string[];

/** What the user has typed. */
export interface Call {
  /** The positional arguments of `map`, which end the command line: the command, and then the lists. */
  readonly words: Words;
  /** The command with its placeholders. */
  readonly script: string;
  /** Empty for a single task. */
  readonly elements: readonly Element[];
  readonly readsStdin: boolean;
}

export interface Failure {
  readonly spec: Spec;
  /** Paths of the task's inputs and outputs in the work directory. Undefined if it may have had any file. */
  readonly known: Words | undefined;
  /** The end of the task's stderr. */
  readonly errorText: string;
  /** Whether the command's first program was not found. */
  readonly neverStarted: boolean;
}

export interface Correction {
  readonly hint: string;
  readonly addsPackages: boolean;
}

/** The number of items that are printed from a list that no glob describes. */
const printedItemsMax = 50;

const fileNotFound =
  /no such file|not found|cannot (open|find)|does not exist|ENOENT|No module named|No rule/i;

const unknownPackageHint =
  'muster: hint: --packages installs programs and libraries on the nodes, by their names on conda-forge or as pip:NAME';

/**
 * Returns undefined if the command lacks nothing that is known.
 * @param purpose What the line is for, if the command has worked on some nodes.
 */
export function correctedCommand(
  cli: Pick<Cli, 'argv' | 'env'>,
  call: Call,
  failure: Failure,
  purpose?: string,
): Correction | undefined {
  const { spec } = failure;
  const code = readLocalCode([spec.setup ?? [], call.script].flat().join('\n'));
  const evidence = { ...failure, code, readFile: readLocal };
  const advice = spec.image === undefined ? missingPackages(spec, evidence) : undefined;
  const { packages = [], setup } = advice ?? {};
  const addsPackages = packages.length > 0 || setup !== undefined;

  const isPlainName = advice && !call.script.startsWith('.') && !call.script.startsWith('/');
  const unknown =
    isPlainName && !purpose ? { hint: unknownPackageHint, addsPackages: true } : undefined;
  // A line without the program would fail in the same way.
  if (!addsPackages && failure.neverStarted && unknown) return unknown;

  const inputs = missingInput(failure, call, cli);
  if (inputs?.hint) return { hint: printable(`muster: hint: ${inputs.hint}`), addsPackages: false };
  if (!addsPackages && !inputs) return unknown;

  const flags = [
    ...(packages.length > 0 ? ['--packages', packages.join(',')] : []),
    ...(setup ? ['--setup', setup] : []),
    ...(inputs?.flags ?? []),
  ];
  const cause = addsPackages
    ? `the command needs packages (${packages.join(', ') || 'package.json'})`
    : inputs?.cause;
  const lead = printable(purpose ? `${purpose},` : `${cause};`);
  const line = commandLine(cli, flags, call.words);
  const list = call.readsStdin ? ', with the same list on standard input' : '';
  const remedy =
    line === undefined
      ? `add these flags: ${printable(flags.map(quoted).join(' '))}`
      : `run this instead${list}:\n  ${line}`;
  return { hint: `muster: hint: ${lead} ${remedy}`, addsPackages };
}

/** Finds a file that the error names, which exists here but was not sent. */
function missingInput({ spec, known, errorText }: Failure, call: Call, cli: Pick<Cli, 'env'>) {
  if (known === undefined || !fileNotFound.test(errorText)) return undefined;
  const paths = (errorText.match(/[^\s'"`‘’():,]+/g) ?? []).map((it) =>
    it.replace(/^\/work\//, ''),
  );
  const isOwn = (path: string) =>
    [cli.env['HOME'], process.cwd(), '..'].some((top) => path.startsWith(`${top}/`));
  const isTyped = (path: string) =>
    call.script.includes(path) || call.elements.some((it) => it.values.includes(path));
  const outside = paths.find((path) => isOwn(path) && isTyped(path) && existsSync(path));
  if (outside !== undefined)
    return {
      hint: `${outside} was not uploaded; change to its directory, and name the files by relative paths`,
    };
  const ignoredPartOf = spec.sync && !spec.implicit_sync ? ignoredPartFinder('.') : undefined;
  // A project lacks only what has been named before the start, or what `.musterignore` lists.
  if (spec.sync && !ignoredPartOf) return undefined;
  const path = paths
    .flatMap((it) => innerPath(it) ?? [])
    .filter((it) => isFile(it) && !known.includes(it) && !isMachineLocal(it))
    // `--input` counts as consent.
    .filter((it) => !hasSecretName(it) && !needsConsent(it, false))
    .find((it) => ignoredPartOf === undefined || ignoredPartOf(it) !== undefined);
  const ignored = path && ignoredPartOf?.(path);
  if (path === undefined) return undefined;
  return ignored
    ? {
        flags: ['--input', ignored.includes('/') ? `${ignored}:${ignored}` : ignored],
        cause: `--sync left out ${path}, which .gitignore or .musterignore excludes`,
      }
    : { flags: ['--sync'], cause: `${path} was not uploaded` };
}

/** Returns undefined if the line would be too long, or could not be copied from a terminal. */
export function commandLine(
  { argv, env }: Pick<Cli, 'argv' | 'env'>,
  flags: Words,
  words: Words,
): string | undefined {
  // `--env NAME` has the same effect as a value from the shell, which can be a secret.
  const typed = argv.slice(0, argv.length - words.length).map((word, at) => {
    const [name = ''] = word.split('=');
    return /^(-e|--env)$/.test(argv[at - 1] ?? '') && word === `${name}=${env[name]}` ? name : word;
  });
  const start = typed.toSpliced(
    typed.findIndex((word) => word === 'map' || word === 'run') + 1,
    0,
    ...flags,
  );
  const marks = [...words.keys()].filter((at) => /^::::?\+?$/.test(words[at] ?? ''));
  const lists = marks.flatMap((at, number) => [
    words[at],
    listText(words.slice(at + 1, marks[number + 1])),
  ]);
  const line = [
    commandName(),
    ...[...start, ...words.slice(0, marks[0])].map(quoted),
    ...lists,
  ].join(' ');
  const visible = line.replace(/[\n\t]/g, '');
  return lists.includes(undefined) || printable(visible) !== visible ? undefined : line;
}

/** Shells leave placeholders alone, unless they contain a comma or a range. */
function quoted(word: string): string {
  return /^[\w{][\w{}./#-]*$/.test(word) && !word.includes('..') ? word : shellWords([word]);
}

/** Restores a glob such as `*.mov`, which the shell has expanded. */
function listText(items: Words): string | undefined {
  const [, directory = '', extension] =
    /^((?:\w[\w.-]*\/)*)[^/]*(\.\w+)$/.exec(items[0] ?? '') ?? [];
  if (extension !== undefined && items.length > 1) {
    const matches = namesIn(directory).filter(
      (it) => it.endsWith(extension) && !it.startsWith('.'),
    );
    // The order of a glob depends on the locale, and `{#}` on the order.
    const isSorted = (compare?: (a: string, b: string) => number) =>
      matches.toSorted(compare).every((name, at) => items[at] === directory + name);
    const collator = new Intl.Collator('en', { ignorePunctuation: true });
    if (matches.length === items.length && (isSorted() || isSorted(collator.compare)))
      return `${directory}*${extension}`;
  }
  return items.length > printedItemsMax ? undefined : shellWords(items);
}

function namesIn(directory: string): Words {
  try {
    return readdirSync(directory || '.');
  } catch {
    return [];
  }
}
