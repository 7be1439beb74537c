/** Parses command lines and `#SBATCH` directives in the manner of getopt_long. */
import { invalid } from './values.ts';

/** The value of each option by its long name. An option without a value has the empty string. */
export type Options = Readonly<Partial<Record<string, string>>>;

/**
 * Reads a list of `LONG[/SHORT][KIND]`. The kind is `=` for an option with a value, and `+` if repeated
 * values are joined with commas.
 */
export function declaredOptions(declaration: string) {
  return [...declaration.matchAll(/([a-zA-Z][\w-]*)(?:\/(\w))?([=+])?/g)].map(
    ([, long = '', short, kind]) => ({ long, short, kind }),
  );
}

const alternatives: readonly (readonly [RegExp, string])[] = [
  [/^--mail-/, 'remove it; for notifications, use muster run --notify'],
  [/^--container/, 'use muster run --image'],
  [/^--mpi/, 'use mpiexec in the job, or muster run --nodes N --mpi'],
];

function unsupported(option: string): never {
  const [, suggestion] = alternatives.find(([pattern]) => pattern.test(option)) ?? [];
  throw invalid(
    `Muster does not support the option '${option}'`,
    suggestion ?? 'remove it; --help lists the supported options',
  );
}

/** @param endsAtOperand The first operand starts a command, whose own options are not parsed. */
export function parseOptions(declaration: string, args: readonly string[], endsAtOperand = false) {
  const declared = declaredOptions(declaration);
  const options: Record<string, string> = {};
  const operands: string[] = [];
  const rest = [...args];
  const set = ({ long, kind }: (typeof declared)[number], attached?: string) => {
    if (!kind && attached !== undefined) unsupported(`--${long}=${attached}`);
    const value = kind ? (attached ?? rest.shift()) : '';
    if (value === undefined) throw invalid(`option '--${long}' requires an argument`);
    options[long] = kind === '+' && options[long] ? `${options[long]},${value}` : value;
  };
  for (let word = rest.shift(); word !== undefined && word !== '--'; word = rest.shift()) {
    const [, name, value] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (name !== undefined) {
      const matches = declared.filter(({ long }) => long.startsWith(name));
      const exact = matches.find(({ long }) => long === name);
      if (!exact && matches.length > 1) throw invalid(`option '--${name}' is ambiguous`);
      set(exact ?? matches[0] ?? unsupported(`--${name}`), value);
    } else if (/^-./.test(word)) {
      const [letter, tail] = [word.charAt(1), word.slice(2)];
      const option = declared.find(({ short }) => short === letter) ?? unsupported(`-${letter}`);
      if (tail && !option.kind) rest.unshift(`-${tail}`);
      set(option, option.kind && tail ? tail : undefined);
    } else {
      operands.push(word);
      if (endsAtOperand) break;
    }
  }
  return { options, operands: [...operands, ...rest] };
}

/** Returns the words of the `#SBATCH` lines that precede the first command of a script. */
export function directivesOf(script: string): readonly string[] {
  const [header = ''] = script.split(/^[ \t]*[^#\s]/m, 1);
  return [...header.matchAll(/^#SBATCH(.*)/gm)].flatMap(([, line = '']) =>
    (line.match(/#.*|(?:"[^"]*"|'[^']*'|\\.|[^\s#])+/g) ?? [])
      .filter((word) => !word.startsWith('#'))
      .map((word) => word.replace(/"([^"]*)"|'([^']*)'|\\(.)/g, '$1$2$3')),
  );
}
