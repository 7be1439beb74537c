/** The spellings that work although `muster --help` does not list them. */
import { splitCompose, translateDockerCommand } from './docker/spellings.ts';

/**
 * Commands that belong to a group, by group. Their modules define them like top-level commands, and the name
 * of the group is optional on a command line.
 */
export const groupedCommands: Readonly<Record<string, readonly string[]>> = {
  tasks: ['plan', 'fetch', 'receipt'],
  services: ['certificates'],
  nodes: ['top', 'gpus', 'shell', 'network', 'pools'],
  admin: [
    ...['users', 'keys', 'sessions', 'audit', 'ca', 'policy', 'usage', 'events'],
    ...['alerts', 'controllers', 'promote', 'auto-backup', 'recovery-key', 'store'],
  ],
  system: [
    ...['restart', 'leave', 'upgrade', 'signing-key', 'uninstall', 'daemon', 'config', 'lend'],
    ...['shares', 'lab', 'clusters', 'whoami', 'console', 'logout'],
    ...['completion', 'mcp', 'python-client', 'slurm', 'version'],
  ],
};

/** The other spellings of each command, separated by commas. */
const spellings = {
  'admin events': 'system events',
  'admin keys create': 'keys add',
  'admin keys remove': 'keys revoke',
  'admin users create': 'users add',
  'admin users disable': 'users lock',
  'admin users enable': 'users unlock',
  'admin users limit': 'quota set, users quota',
  'admin users list': 'quota, quota ls, quota list',
  'admin users passwd': 'passwd',
  'admin users role': 'users set-role',
  'apply --type=policy': 'policy apply, admin policy apply',
  'apply --type=tasks': 'submit, tasks submit',
  arrays: 'groups',
  cp: 'scp, copy',
  deploy: 'projects deploy, services deploy',
  'deploy --create-only': 'services create',
  df: 'system df',
  down: 'system down',
  exec: 'attach, services exec, tasks exec',
  forward: 'tunnel',
  images: 'image ls, image list',
  'logs --node': 'nodes logs',
  'nodes drain': 'drain',
  'nodes gpus': 'gpu',
  'nodes invite': 'nodes add',
  'nodes metrics': 'metrics',
  'nodes network members': 'members',
  'nodes shell': 'nodes ssh, nodes exec',
  'nodes top': 'nodes stats',
  'nodes undrain': 'nodes resume',
  prune: 'image prune, system prune',
  ps: 'projects ps, services ps, list, ls, queue, port',
  restart: 'tasks restart, arrays restart',
  rm: 'delete, remove',
  rollback: 'projects rollback',
  run: 'tasks run',
  'schedules pause': 'schedules disable',
  'schedules resume': 'schedules enable',
  'secrets create': 'secrets add',
  'secrets set': 'secrets update',
  'services update': 'update',
  show: 'inspect',
  'ssh config': 'ssh-config',
  status: 'info, health, cluster status, cluster info, system info, system status',
  stop: 'cancel, kill',
  'system config show': 'config ls, config list, config view',
  'system console': 'dashboard, ui',
  'system shares create': 'share, share add, share create, shares add',
  'system shares list': 'share ls, share list',
  'system shares remove': 'unshare, share rm, share remove',
  'tasks cancel': 'tasks kill, tasks stop, arrays cancel, arrays stop',
  'tasks fetch': 'download',
  'tasks list': 'history',
  'tasks outputs': 'outputs, results',
  'tasks retry': 'retry',
  up: 'system up',
  'volumes backup': 'backup, backups',
  'volumes move': 'move',
  'volumes replicate': 'replicate',
  'volumes restore': 'restore',
  'volumes snapshots': 'snapshots',
};

export const aliases: ReadonlyMap<string, string> = new Map([
  ...Object.entries(groupedCommands).flatMap(([group, names]) =>
    names.map((name) => [name, `${group} ${name}`] as const),
  ),
  ...Object.entries(spellings).flatMap(([command, names]) =>
    names.split(', ').map((name) => [name, command] as const),
  ),
]);

/** The command groups by their singular names, and by those of Docker and Slurm. */
const resources: ReadonlyMap<string, string> = new Map(
  Object.entries({
    arrays: 'array',
    clusters: 'context',
    keys: 'key token tokens',
    nodes: 'node machine machines',
    projects: 'project',
    schedules: 'schedule cron',
    secrets: 'secret',
    services: 'service',
    tasks: 'task job jobs',
    users: 'user',
    volumes: 'volume',
  }).flatMap(([name, others]) =>
    [name, ...others.split(' ')].map((other) => [other, name] as const),
  ),
);

const resourceVerbs: ReadonlyMap<string, string> = new Map([
  ...['inspect', 'info', 'get', 'status'].map((name) => [name, 'show'] as const),
  ['delete', 'remove'],
]);

/** Rewrites `volume inspect db` to `volumes show db`. */
function withResourceName(words: readonly string[]): readonly string[] {
  const [first = '', second, ...rest] = words;
  const resource = resources.get(first);
  if (resource === undefined) return words;
  if (!second || (second === 'status' && rest.length === 0)) return [resource];
  return [resource, resourceVerbs.get(second) ?? second, ...rest];
}

/** Slurm's commands have their own parser, and are not in the command tree. */
export function isSlurmCommand([word = '']: readonly string[]): boolean {
  return /^s(acct|batch|cancel|control|info|queue|run)$/.test(word);
}

const lendingRule =
  /^--(hours|idle|sleep-after|mains|battery|temperature|cpus|memory|when-closed)\b/;

/** The position of the first word that is neither a flag nor its value, or -1. */
function firstArgument(argv: readonly string[]): number {
  return argv.findIndex(
    (word, index) =>
      !word.startsWith('-') &&
      !['--format', '-o', '--output', '--cluster', '--timeout'].includes(argv[index - 1]),
  );
}

/** The flags that only the node's `up` and `down` have. */
const nodeFlag =
  /^--(bind|advertise|reach|name|\w+-port|(no-)?gossip-\w+|config|moved|accept-loss|welcome|(stop|kill)-tasks)(=|$)/;

/** Returns the command line for a verb of Docker Compose that would otherwise act on the node. */
function forProject([word, ...rest]: readonly string[]): readonly string[] | undefined {
  if (rest.some((flag) => nodeFlag.test(flag))) return undefined;
  if (word === 'up')
    return [
      'deploy',
      ...(rest.some((flag) => /^(-f|--file)/.test(flag)) ? [] : ['--file=.']),
      ...rest,
    ];
  return word === 'down' ? ['projects', 'down', ...rest] : undefined;
}

/** Like `forProject`, for the words after `muster compose`. */
function forCompose(words: readonly string[], isInProject: boolean): readonly string[] | undefined {
  const { command, deployFlags } = splitCompose(words);
  const [verb = '--help', ...rest] = command;
  if (verb === 'up') return forProject(['up', ...deployFlags, ...rest]);
  if (verb === 'config') return forProject(['up', '--dry-run', ...deployFlags, ...rest]);
  if (/^(run|ls|down|-h|--help)$/.test(verb)) return ['projects', verb, ...rest];
  if (/^(build|events|stats)$/.test(verb)) return expandCommand(command, true);
  if (verb === 'version') return ['system', ...command];
  // These verbs would otherwise act on any workload of that name.
  if (!isInProject) return undefined;
  if (/^(ps|logs|exec|cp|start|restart|stop|kill|rm|scale|pull|port|top|images|attach)$/.test(verb))
    return expandCommand(command, true);
  return forProject(command);
}

/** The verbs after `muster docker` that are Muster's own. Others, such as `login`, mean something else. */
const dockerVerbs =
  /^(attach|cp|events|exec|images|info|inspect|kill|logs|port|ps|pull|restart|rm|start|stats|stop|top|version|volume|wait|image (ls|list|prune)|system (df|events|info|prune)|ls|list)( |$)/;

function forDocker(words: readonly string[], isInProject: boolean): readonly string[] {
  if (words[0] === 'compose') return expandCommand(words, isInProject);
  const isGrouped = words[0] === 'container' || words.slice(0, 2).join(' ') === 'image pull';
  const command = words.slice(isGrouped ? 1 : 0);
  if (command.join(' ') === 'run --help') return ['docker', '--help'];
  return dockerVerbs.test(command.join(' '))
    ? expandCommand(withResourceName(command), false)
    : ['docker', ...command];
}

/** The words after `compose` or `docker compose`, if the line has that form. */
function composeWords(argv: readonly string[]): readonly string[] | undefined {
  const at = firstArgument(argv);
  const [word, ...rest] = argv.slice(argv[at] === 'docker' ? at + 1 : at);
  return word === 'compose' ? rest : undefined;
}

/** Returns these fields of `GlobalOptions`. */
export function dialectOf(argv: readonly string[]) {
  const words = composeWords(argv);
  const first = argv[firstArgument(argv)];
  const isUp = (words ? splitCompose(words).command[0] : first) === 'up';
  return {
    isCompose: words !== undefined,
    isDocker: words === undefined && first === 'docker',
    ...(isUp && { upGoal: argv.includes('--wait') ? ('ready' as const) : ('started' as const) }),
  };
}

/** The variables that stand for the flags of a `muster compose` line, which select the project. */
export function composeVariables(argv: readonly string[]): Readonly<Record<string, string>> {
  return splitCompose(composeWords(argv) ?? []).variables;
}

/** Makes `muster up` in a suggestion keep its meaning in a project's directory. */
export function withSystemCommands(text: string): string {
  return text.replace(/(?<!=)\bmuster (?=up\b)/g, 'muster system ');
}

/**
 * Replaces an alias in the position of the command, which may follow global flags and `help`.
 * @param isInProject Whether the working directory belongs to a Compose project.
 */
export function expandAlias(argv: readonly string[], isInProject = false): readonly string[] {
  const at = firstArgument(argv);
  if (argv[at] === 'help') return [...expandAlias(argv.toSpliced(at, 1)), '--help'];
  if (at < 0) return argv.join(' ') === '-v' ? ['--version'] : argv;
  return [...argv.slice(0, at), ...expandCommand(withResourceName(argv.slice(at)), isInProject)];
}

/** With these signals, Docker's `kill` leaves the work running, whereas `stop` would end it. */
const reloadingKill = /^kill .*(-s|--signal)[= ]?(SIG)?(HUP|USR[12])\b/i;

function expandCommand(words: readonly string[], isInProject: boolean): readonly string[] {
  const [word, ...rest] = words;
  if (reloadingKill.test(words.join(' '))) return words;
  const composed =
    word === 'compose' ? forCompose(rest, isInProject) : isInProject && forProject(words);
  if (composed) return composed;
  if (word === 'docker') return forDocker(rest, isInProject);
  // Only `system restart` means the node.
  if (word === 'restart') return words;
  const translated = translateDockerCommand(words);
  if (translated) return translated;
  if (words.length === 3 && /^keys create [^-]/.test(words.join(' ')))
    return ['admin', ...words.toSpliced(2, 0, '--name')];
  if (word === 'status' && firstArgument(rest) >= 0) return ['show', ...rest];
  if (/^volumes backup \S+ (-o|--output) (?!(json|csv|tsv)$)/.test(words.slice(0, 5).join(' ')))
    return ['volumes', 'export', ...rest.slice(1).toSpliced(1, 1)];
  // The promotion of a controller takes no argument.
  if (word === 'promote' && firstArgument(rest) === 0) return ['volumes', ...words];
  if (/^backups? (ls|list) [^-]/.test(words.join(' ')))
    return ['volumes', 'snapshots', ...rest.slice(1)];
  if (/^backups? (ls|list)$/.test(words.join(' '))) return ['volumes', 'backup'];
  // As a default subcommand, it would print the help for `ssh dev df -h`.
  if (
    word === 'ssh' &&
    rest[firstArgument(rest)] &&
    !['config', 'proxy', 'connect'].includes(rest[firstArgument(rest)])
  )
    return ['ssh', 'connect', ...rest];
  if (word === 'lend' && lendingRule.test(rest[0] ?? '')) return ['system', 'lend', 'set', ...rest];
  for (const count of [3, 2, 1]) {
    const expanded = aliases.get(words.slice(0, count).join(' '))?.split(' ');
    if (expanded) return [...expanded, ...words.slice(count)];
  }
  return words;
}
