/** Translates the flags of Docker, Slurm and GNU parallel that have exactly one meaning in Muster. */
import { resolve } from 'node:path';
import type { Option } from 'commander';

/** Without a pattern, the flag takes no value. `value` is the replacement for a match. */
type Spelling = readonly [spellings: string, flag: string, pattern?: RegExp, value?: string];

const any = /^.+$/s;
const count = /^\d+$/;

/** The first row applies whose flag the command has, and whose pattern matches. */
const translations: readonly Spelling[] = [
  ['--json', '--format=json'],
  ['--pty', '--tty'],
  ['--interactive', '--stdin'],
  ['--env-file', '--env-from', any],
  // In Slurm, `-w` names nodes.
  ['-w', '--workdir', /^\/.*$/s],
  ['-D --chdir', '--workdir', any],
  ['--mem', '--memory', /^[1-9]\d*$/, '$&m'],
  ['-m --mem', '--memory', /^[\d.]+[a-z]+$/i],
  // In Docker, `-c` is a weight, such as 512.
  ['-c', '--cpus', /^\d{1,2}$/],
  ['--cpu --cpus-per-task', '--cpus', any],
  ['-G --gpu --gpus-per-node --gpus-per-task', '--gpus', count],
  ['--gres', '--gpus', /^gpu:(\d+)$/, '$1'],
  ['--time', '--timeout', /^[1-9]\d*$/, '$&m'],
  ['--time', '--timeout', /^(\d+):(\d+)$/, '$1m$2s'],
  ['--time', '--timeout', /^(\d+):(\d+):(\d+)$/, '$1h$2m$3s'],
  ['--time', '--timeout', /^(\d+)-(\d+):(\d+):(\d+)$/, '$1d$2h$3m$4s'],
  ['--time', '--timeout', /^(\d+[dhms])+$/],
  ['--stop-timeout', '--grace', count, '$&s'],
  ['--pids-limit', '--pids', any],
  ['--health-cmd', '--health', any, 'cmd:$&'],
  ['-J --job-name', '--name', any],
  ['-N', '--nodes', count],
  ['-a', '--array', /^\d.*$/],
  ['--ntasks-per-node', '--processes-per-node', any],
  ['--nodelist --host', '--node', /^[\w.-]+$/],
  ['--exclude', '--node', /^[\w.-]+$/, '-$&'],
  ['--dependency', '--after', /^after(ok|any):(\w+)$/, '$2:$1'],
  ['--begin', '--at', /^\d\d:\d\d$/],
  ['--cron --schedule', '--every', any],
  ['--cron --every', '--schedule', any],
  ['-o --output', '--format', /^(json|csv|tsv)$/],
  ['--cpus', '--max-cpus', any],
  ['--memory', '--max-memory', any],
  ['--gpus', '--max-gpus', any],
  ['-f --filter', '--state', /^status=(running)$/, '$1'],
  ['-f --filter', '--state', /^status=exited$/, 'completed,failed,cancelled,timeout'],
  ['-f --filter', '--name', /^name=(.+)$/, '$1'],
  ['--status', '--state', any],
  ['--running', '--state=running'],
  ['--failed', '--state=failed'],
  ['-u --username', '--user', any],
  ['-u --user', '--owner', any],
  ['-l --latest', '--limit=1'],
  ['--last --tail', '--limit', count],
  ['--all-nodes', '--each'],
  ['--gpu', '--gpus=1'],
  ['--retry', '--retries', count],
  ['-s', '--signal', /^(?:SIG)?(KILL|TERM|INT)$/, 'SIG$1'],
  ['-9', '--signal=SIGKILL'],
  ['--expires --expires-in', '--ttl', any],
  ['--ttl --expires-in', '--expires', any],
  ['--admin', '--role=admin'],
  ['--project-name', '--project', any],
  ['--health-start-period', '--health-start', any],
  ['-f', '--background'],
  ['--me', '--mine'],
  ['--halt', '--fail-fast', /^(now,fail=1|2)$/, ''],
  ['--jobs', '--max-running', count],
  ['--export', '--env', /^\w+=[^,]*$/],
];

/** Flags whose effect is the default, by command. Those with a value have the form `FLAG=VALUE`. */
const needlessFlags: ReadonlyMap<string, RegExp> = new Map(
  Object.entries({
    run: /^(--rm|--wait|-[it]|--restart=no|--pull=missing)$/,
    deploy: /^(--(build|rm|wait|remove-orphans|quiet-pull|pull=missing)|-[it])$/,
    down: /^--remove-orphans$/,
    move: /^--to$/,
    cp: /^(-[rRpLCv]|--follow-link|--recursive)$/,
    connect: /^(-[CTvx]|-i=.+|-p=22)$/,
    ps: /^--no-trunc$/,
    list: /^(-[al]|--all|--no-trunc)$/,
    show: /^--type=container$/,
    logs: /^--(details|no-trunc)$/,
    stats: /^(-a|--all|--no-stream|--no-trunc)$/,
    images: /^(-a|--all|--digests|--no-trunc)$/,
    prune: /^(-a|--all)$/,
    rm: /^(-[rs]|--stop)$/,
  }),
);

/** Parses Docker's `KEY=VALUE,…`. Returns undefined for any other key, whose effect would be lost. */
function fieldsOf(text: string, keys: RegExp): Readonly<Record<string, string>> | undefined {
  const pairs = text.split(',').map((field) => field.split(/=(.*)/s));
  if (!pairs.every(([key = '']) => keys.test(key))) return undefined;
  return Object.fromEntries(pairs.map(([key = '', value = 'true']) => [key, value]));
}

function volumeFlag(text: string): string | undefined {
  return /^\S.*:\//s.test(text)
    ? `--volume=${text.replace(/^\.[^:]*/, (path) => resolve(path))}`
    : undefined;
}

function mountFlag(text: string): string | undefined {
  const fields = fieldsOf(text, /^(type|source|src|target|dst|destination|readonly|ro)$/) ?? {};
  const {
    type = 'volume',
    src,
    source = src,
    destination,
    dst = destination,
    target = dst,
    ro,
    readonly = ro,
  } = fields;
  if (!source || !target || type !== (/^[./]/.test(source) ? 'bind' : 'volume')) return undefined;
  return volumeFlag(`${source}:${target}${/^(false|0)$/.test(readonly ?? '0') ? '' : ':ro'}`);
}

const oneOf = (flags: Readonly<Record<string, string>>) => (value: string) =>
  Object.hasOwn(flags, value) ? flags[value] : undefined;

/** Other tools' forms of values. Unlike `translations`, these also apply to flags that the command has. */
const foreignValues: readonly (readonly [
  spellings: string,
  translate: (value: string) => string | undefined,
])[] = [
  ['-v --volume', volumeFlag],
  ['--mount', mountFlag],
  ['--net --network', oneOf({ host: '--host-network', none: '--no-network', bridge: '--network' })],
  ['--platform', oneOf({ 'linux/amd64': '--arch=x64', 'linux/arm64': '--arch=arm64' })],
  ['--pull', oneOf({ always: '--pull' })],
  ['--header', oneOf({ ':': '--header' })],
  ['--scale', (value) => (count.test(value) ? `--replicas=${value}` : undefined)],
  // A stopped service stays stopped under every policy.
  ['--restart', oneOf({ 'unless-stopped': '--restart=always' })],
  ['-f --format', (value) => (value.includes('{{') ? `--template=${value}` : undefined)],
];

interface Syntax {
  readonly name: string;
  readonly options: readonly Pick<Option, 'short' | 'long' | 'required'>[];
  /** Whether the words after the first argument belong to a subcommand or to the user's program. */
  readonly endsAtArgument: boolean;
}

function optionOf({ options }: Syntax, flag: string) {
  const [name] = flag.split('=');
  return options.find(({ short, long }) => name === short || name === long);
}

/** Returns the arguments of one command in Muster's spelling. */
export function translateFlags(args: readonly string[], syntax: Syntax): string[] {
  const rest = [...args];
  const done: string[] = [];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    // As in ssh, flags may follow the destination.
    if (syntax.name === 'connect' && /^[^-]/.test(word) && /^-\w/.test(rest[0] ?? '')) {
      done.push(...translateFlag(rest.shift() ?? '', rest, syntax));
      rest.unshift(word);
      continue;
    }
    if (word === '--' || (syntax.endsAtArgument && !word.startsWith('-')))
      return [...done, word, ...rest];
    done.push(...translateFlag(word, rest, syntax));
  }
  return done;
}

/** Returns the flag in Muster's spelling, or unchanged. Takes a separate value from `rest`. */
function translateFlag(word: string, rest: string[], syntax: Syntax): readonly string[] {
  const [, spelling = word, attached] = /^(--[^=]+(?==)|-\w)=?(.+)$/s.exec(word) ?? [];
  const own = optionOf(syntax, spelling);
  // `run --network host example.org` runs the program host, and must not expose the node's network.
  const mayBeProgram =
    word === '--network' && syntax.name !== 'deploy' && !/^(--|-[eup]$|-it$)/.test(rest[1] ?? '');
  const withValue = mayBeProgram
    ? undefined
    : translateWithValue(spelling, attached ?? rest[0] ?? '', syntax);
  if (withValue) {
    if (attached === undefined) rest.shift();
    return withValue;
  }
  if (own?.required) return [word, ...rest.splice(0, word === spelling ? 1 : 0)];
  const flags = own ? [spelling] : translateSwitch(spelling, syntax);
  if (attached === undefined) return own ? [word] : (flags ?? [word]);
  if (flags === undefined || !/^-[a-z]{2}/i.test(word)) return [word];
  // Several short flags, as in `-af`.
  return [...flags, ...translateFlag(`-${attached}`, rest, syntax)];
}

function rowsFor(spelling: string, syntax: Syntax): readonly Spelling[] {
  if (optionOf(syntax, spelling)) return [];
  return translations.filter(
    ([names, flag]) => names.split(' ').includes(spelling) && optionOf(syntax, flag),
  );
}

function translateWithValue(
  spelling: string,
  value: string,
  syntax: Syntax,
): readonly string[] | undefined {
  if (needlessFlags.get(syntax.name)?.test(`${spelling}=${value}`)) return [];
  const foreign = foreignValues.find(([names]) => names.split(' ').includes(spelling))?.[1](value);
  if (foreign && optionOf(syntax, foreign)) return [foreign];
  const [, flag = '', pattern, replacement = '$&'] =
    rowsFor(spelling, syntax).find((row) => row[2]?.test(value)) ?? [];
  return pattern && [replacement ? `${flag}=${value.replace(pattern, replacement)}` : flag];
}

function translateSwitch(spelling: string, syntax: Syntax): readonly string[] | undefined {
  if (needlessFlags.get(syntax.name)?.test(spelling)) return [];
  // Elsewhere, `--yes` confirms losses that the user of `--force` may not have seen.
  if (/^(rm|remove|prune)$/.test(syntax.name) && /^(-f|--force)$/.test(spelling))
    return [syntax.name === 'rm' ? '--force' : '--yes'];
  const row = rowsFor(spelling, syntax).find(([, , pattern]) => pattern === undefined);
  return row && [row[1]];
}
