/** Parses command lines and `#SBATCH` directives in the manner of getopt_long. */
import { type OptionTable, optionTables } from './manual.ts';
import { invalid } from './values.ts';

/** The value of each option by its long name. An option without a value has the empty string. */
export type Options = Readonly<Partial<Record<string, string>>>;

export function declaredOptions(table: OptionTable) {
  return (['applied', 'ignored', 'refused'] as const).flatMap((treatment) =>
    [...table[treatment].matchAll(/([\w|-]+)(?:\/(\w))?([=+?])?/g)].map(
      ([, list = '', short, kind]) => {
        const names = list.split('|');
        return { long: names[0] ?? '', names, short, kind, treatment };
      },
    ),
  );
}
type Declared = ReturnType<typeof declaredOptions>[number];

const alternatives: Options = {
  container: 'use apptainer exec in the job, or muster run --image',
  'container-image': 'use apptainer exec in the job, or muster run --image',
  hold: 'use sbatch --hold',
  nodefile: 'use --nodelist',
  'export-file': 'use --export',
  iterate: 'use watch(1)',
};

/** Returns the options that Muster ignores. Throws one error for all that it refuses. */
export function reviewOptions(table: OptionTable, options: Options): readonly string[] {
  const given = declaredOptions(table).filter(({ long }) => long in options);
  const refused = given.filter(({ treatment }) => treatment === 'refused');
  if (refused.length > 0)
    throw invalid(
      `Muster does not support ${refused.map(({ long }) => `--${long}`).join(', ')}`,
      refused.flatMap(({ long }) => alternatives[long] ?? []).join('\n') ||
        '--help lists the supported options',
    );
  return given.flatMap(({ long, treatment }) => (treatment === 'ignored' ? `--${long}` : []));
}

/** Returns the table of `srun` as the shell variables that srun.sh reads. */
export function stepOptionVariables(): string {
  const all = declaredOptions(optionTables.srun);
  const colons = (kind = '') => (kind === '?' ? '::' : ':'.repeat(kind.length));
  const spellings = (isListed: (option: Declared) => boolean) =>
    all
      .filter(isListed)
      .flatMap(({ names, short }) => [
        ...names.map((name) => `--${name}`),
        ...(short ? [`-${short}`] : []),
      ])
      .join(' ');
  return [
    `_short=${all.flatMap(({ short, kind }) => (short ? short + colons(kind) : [])).join('')}`,
    `_long=${all.flatMap(({ names, kind }) => names.map((name) => name + colons(kind))).join()}`,
    `_flags=' ${spellings(({ kind }) => !kind)} '`,
    `_ignored=' ${spellings(({ treatment }) => treatment === 'ignored')} '`,
    `_refused=' ${spellings(({ treatment }) => treatment === 'refused')} '\n`,
  ].join('\n');
}

function unrecognised(option: string): never {
  throw invalid(`unrecognized option '${option}'`, '--help lists the options');
}

/** @param endsAtOperand The first operand starts a command, whose own options are not parsed. */
export function parseOptions(table: OptionTable, args: readonly string[], endsAtOperand = false) {
  const declared = declaredOptions(table);
  const options: Record<string, string> = {};
  const operands: string[] = [];
  const rest = [...args];
  const set = ({ long, kind }: Declared, attached?: string) => {
    if (!kind && attached !== undefined) unrecognised(`--${long}=${attached}`);
    const value = attached ?? (kind && kind !== '?' ? rest.shift() : '');
    if (value === undefined) throw invalid(`option '--${long}' requires an argument`);
    options[long] = kind === '+' && options[long] ? `${options[long]},${value}` : value;
  };
  for (let word = rest.shift(); word !== undefined && word !== '--'; word = rest.shift()) {
    const [, name, value] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (name !== undefined) {
      const matches = declared.filter(({ names }) => names.some((one) => one.startsWith(name)));
      const exact = matches.find(({ names }) => names.includes(name));
      if (!exact && matches.length > 1) throw invalid(`option '--${name}' is ambiguous`);
      set(exact ?? matches[0] ?? unrecognised(`--${name}`), value);
    } else if (/^-./.test(word)) {
      const letter = word.charAt(1);
      const tail = word.slice(2);
      const option = declared.find(({ short }) => short === letter) ?? unrecognised(`-${letter}`);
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
