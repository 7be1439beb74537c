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
  ['--env-add', '--env', any],
  ['--env-rm', '--unset', any, 'env.$&'],
  ['--publish-add', '--publish', any],
  ['--limit-cpu', '--cpus', any],
  ['--limit-memory', '--memory', any],
  ['--cpus', '--max-cpus', any],
  ['--memory', '--max-memory', any],
  ['--gpus', '--max-gpus', any],
  ['--no-stream', '--once'],
  ['-f --filter', '--state', /^(?:status|desired-state)=(running)$/, '$1'],
  ['-f --filter', '--state', /^status=exited$/, 'completed,failed,cancelled,timeout'],
  ['-f --filter', '--name', /^name=(.+)$/, '$1'],
  ['-f --filter', '--node', /^node=(.+)$/, '$1'],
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
  ['--stop-grace-period', '--grace', any],
  ['--secret-add', '--secret', /^[\w.-]+$/, '$&=/run/secrets/$&'],
  ['--secret-rm', '--unset', any, 'secrets.$&'],
  ['--mode', '--replicas', /^global$/, 'each'],
  ['--restart-condition', '--restart', /^any$/, 'always'],
  ['--restart-condition', '--restart', /^on-failure$/],
  ['--constraint', '--node', /^node\.hostname *(?:=|(!))= *([\w.-]+)$/, 'name$1=$2'],
  ['--constraint', '--node', /^node\.labels\.([\w.-]+) *(?:=|(!))= *([\w.-]+)$/, '$1$2=$3'],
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
    deploy:
      /^(--(build|rm|wait|remove-orphans|quiet-pull|prune|pull=missing|mode=replicated)|-[it])$/,
    down: /^--remove-orphans$/,
    move: /^--to$/,
    cp: /^(-[rRpLCv]|--follow-link|--recursive)$/,
    connect: /^(-[CTvx]|-i=.+|-p=22)$/,
    ps: /^(-A|--no-trunc|-o=wide)$/,
    list: /^(-[aAl]|--all|--no-trunc|-o=wide)$/,
    show: /^(--pretty|--type=container)$/,
    logs: /^--(details|no-trunc)$/,
    top: /^(-a|--all)$/,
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

function publishFlag(text: string): string | undefined {
  const { published, target, protocol } =
    fieldsOf(text, /^(published|target|protocol|mode)$/) ?? {};
  return published && target && `--publish=${published}:${target}${protocol ? `/${protocol}` : ''}`;
}

const oneOf = (flags: Readonly<Record<string, string>>) => (value: string) =>
  Object.hasOwn(flags, value) ? flags[value] : undefined;

/** Docker's forms of values. Unlike `translations`, these also apply to flags that the command has. */
const dockerValues: readonly (readonly [
  spellings: string,
  translate: (value: string) => string | undefined,
])[] = [
  ['-v --volume', volumeFlag],
  ['--mount --mount-add', mountFlag],
  ['-p --publish --publish-add', publishFlag],
  ['--net --network', oneOf({ host: '--host-network', none: '--no-network', bridge: '--network' })],
  ['--platform', oneOf({ 'linux/amd64': '--arch=x64', 'linux/arm64': '--arch=arm64' })],
  ['--pull', oneOf({ always: '--pull' })],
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

/** An image with a tag, digest or registry, or a base image whose name is not that of a usual program. */
const imageReference =
  /^([a-z\d][\w./:-]*[:@][\w.:-]+|[a-z.]+\.io\/[\w./-]+|alpine|debian|fedora|hello-world|ubuntu)$/;

/** These can also be programs. */
const likelyImage =
  /^([a-z\d-]+\/[a-z\d-]+|busybox|caddy|httpd|mariadb|mongo|mysql|nginx|node|postgres|python|redis|traefik)$/;

/** @param isDockerLine Whether the line has a flag that makes sense only with an image. */
export function isImageName(word: string, isDockerLine: boolean): boolean {
  return imageReference.test(word) || (isDockerLine && likelyImage.test(word));
}

function optionOf({ options }: Syntax, flag: string) {
  const [name] = flag.split('=');
  return options.find(({ short, long }) => name === short || name === long);
}

/** Returns the arguments of one command in Muster's spelling. */
export function translateFlags(args: readonly string[], syntax: Syntax): string[] {
  const rest = [...args];
  const done: string[] = [];
  let name: string | undefined;
  let isDockerLine = false;
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    isDockerLine ||= /^--(rm|entrypoint|shm-size)\b/.test(word);
    const endsFlags = name !== undefined && !word.startsWith('-');
    const takesImage =
      syntax.name === 'run' ? isImageName(word, isDockerLine) : endsFlags && !/^[./]/.test(word);
    if (
      takesImage &&
      optionOf(syntax, '--image') &&
      !done.some((flag) => /^--image(=|$)/.test(flag))
    )
      return [...done, `--image=${word}`, '--', ...rest.slice(rest[0] === '--' ? 1 : 0)];
    if (endsFlags) return [...done, '--', word, ...rest];
    // As in ssh, flags may follow the destination.
    if (syntax.name === 'connect' && /^[^-]/.test(word) && /^-\w/.test(rest[0] ?? '')) {
      done.push(...translateFlag(rest.shift() ?? '', rest, syntax));
      rest.unshift(word);
      continue;
    }
    // For a single container, Docker's flag sets variables instead of interpolating them.
    if (args.includes('--create-only')) word = word.replace(/^--env-file\b/, '--env-from');
    if (word === '--' || (syntax.endsAtArgument && !word.startsWith('-')))
      return [...done, word, ...rest];
    // As in `docker service create --name NAME IMAGE`.
    if (syntax.name === 'deploy' && /^--name(=|$)/.test(word)) {
      name = word.split('=')[1] ?? rest.shift() ?? '';
      done.unshift(name);
    } else done.push(...translateFlag(word, rest, syntax));
  }
  return done;
}

/** Returns the flag in Muster's spelling, or unchanged. Takes a separate value from `rest`. */
function translateFlag(word: string, rest: string[], syntax: Syntax): readonly string[] {
  const [, spelling = word, attached] = /^(--[^=]+(?==)|-\w)=?(.+)$/s.exec(word) ?? [];
  const own = optionOf(syntax, spelling);
  // `run --network host example.org` runs the program host, and must not expose the node's network.
  const mayBeProgram =
    word === '--network' &&
    syntax.name !== 'deploy' &&
    !/^(--|-[eup]$|-it$)/.test(rest[1] ?? '') &&
    !isImageName(rest[1] ?? '', true);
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
  const docker = dockerValues.find(([names]) => names.split(' ').includes(spelling))?.[1](value);
  if (docker && optionOf(syntax, docker)) return [docker];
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
