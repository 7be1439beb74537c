/** Translates the flags of Docker, Slurm and GNU parallel that have exactly one meaning in Muster. */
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
  ['-v', '--volume', /^\S.*:\/.*$/s],
  // In Slurm, `-w` names nodes.
  ['-w', '--workdir', /^\/.*$/s],
  ['-D --chdir', '--workdir', any],
  ['--mem', '--memory', /^[1-9]\d*$/, '$&m'],
  ['-m --mem', '--memory', /^[\d.]+[a-z]+$/i],
  // In Docker, `-c` is a weight, such as 512.
  ['-c', '--cpus', /^\d{1,2}$/],
  ['--cpus-per-task', '--cpus', any],
  ['-G --gpu --gpus-per-node --gpus-per-task', '--gpus', count],
  ['--gres', '--gpus', /^gpu:(\d+)$/, '$1'],
  ['--net', '--host-network', /^host$/, ''],
  ['--net', '--no-network', /^none$/, ''],
  ['--net', '--network', /^bridge$/, ''],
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
  ['--nodelist', '--node', /^[\w.-]+$/],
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
  ['-f --filter', '--state', /^status=(running)$/, '$1'],
  ['--me', '--mine'],
  ['--halt', '--fail-fast', /^(now,fail=1|2)$/, ''],
  ['--jobs', '--max-running', count],
  ['--export', '--env', /^\w+=[^,]*$/],
  ['--scale', '--replicas', count],
];

/** Flags whose effect is the default, by command. */
const needlessFlags: ReadonlyMap<string, readonly string[]> = new Map([
  ['run', ['--rm']],
  ['deploy', ['--build', '--rm', '--wait', '--remove-orphans']],
  ['down', ['--remove-orphans']],
  ['move', ['--to']],
  // The value of a secret always comes from stdin.
  ['create', ['-']],
  ['cp', ['-r', '-L', '--follow-link']],
]);

interface Syntax {
  readonly name: string;
  readonly options: readonly Pick<Option, 'short' | 'long' | 'required'>[];
  /** Whether the words after the first argument belong to a subcommand or to the user's program. */
  readonly endsAtArgument: boolean;
}

/** An image with a tag, digest or registry, or a base image whose name is not that of a usual program. */
const imageReference =
  /^([a-z\d][\w./:-]*[:@][\w.:-]+|[a-z.]+\.io\/[\w./-]+|alpine|debian|fedora|hello-world|ubuntu)$/;

/** Returns the arguments of one command in Muster's spelling. The command's own flags take precedence. */
export function translateFlags(args: readonly string[], syntax: Syntax): string[] {
  const optionOf = (flag: string) =>
    syntax.options.find(({ short, long }) => flag === short || flag === long);
  const rest = [...args];
  const done: string[] = [];
  let name: string | undefined;
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const endsFlags = name !== undefined && !word.startsWith('-');
    const takesImage =
      syntax.name === 'run' ? imageReference.test(word) : endsFlags && !/^[./]/.test(word);
    if (takesImage && !done.some((flag) => /^--image(=|$)/.test(flag)))
      return [...done, `--image=${word}`, '--', ...rest.slice(rest[0] === '--' ? 1 : 0)];
    if (endsFlags) return [...done, '--', word, ...rest];
    // As in `docker service create --name NAME IMAGE`.
    if (syntax.name === 'deploy' && /^--name(=|$)/.test(word)) {
      name = word.split('=')[1] ?? rest.shift() ?? '';
      done.unshift(name);
      continue;
    }
    if (word === '--' || (syntax.endsAtArgument && !word.startsWith('-')))
      return [...done, word, ...rest];
    // A stopped service stays stopped under every policy.
    if (/^--restart[= ]unless-stopped( |$)/.test(`${word} ${rest[0]}`)) {
      if (word === '--restart') rest.shift();
      done.push('--restart=always');
      continue;
    }
    const own = optionOf(word);
    if (word === '--pull' && own && rest[0] === 'always') rest.shift();
    if (own) {
      done.push(word, ...rest.splice(0, own.required ? 1 : 0));
      continue;
    }
    if (needlessFlags.get(syntax.name)?.includes(word)) continue;
    // Elsewhere, `--yes` confirms losses that the user of `--force` may not have seen.
    if (/^(rm|remove|prune)$/.test(syntax.name) && /^(-f|--force)$/.test(word)) {
      done.push(syntax.name === 'rm' ? '--force' : '--yes');
      continue;
    }
    done.push(translateFlag(word, rest, (flag) => optionOf(flag) !== undefined));
  }
  return done;
}

/** Returns the flag in Muster's spelling, or unchanged. Takes a separate value from `rest`. */
function translateFlag(word: string, rest: string[], hasFlag: (flag: string) => boolean): string {
  const [, spelling = word, attached] = /^(--[^=]+(?==)|-\w)=?(.+)$/s.exec(word) ?? [];
  const value = attached ?? rest[0] ?? '';
  const row = translations.find(
    ([spellings, flag, pattern]) =>
      spellings.split(' ').includes(spelling) &&
      hasFlag(flag.replace(/=.*/, '')) &&
      (pattern ? pattern.test(value) : attached === undefined),
  );
  if (row === undefined || hasFlag(spelling)) return word;
  const [, flag, pattern, replacement = '$&'] = row;
  if (pattern && attached === undefined) rest.shift();
  return pattern && replacement ? `${flag}=${value.replace(pattern, replacement)}` : flag;
}
