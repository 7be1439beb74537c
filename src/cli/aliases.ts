/** The spellings that work although `muster --help` does not list them. */

/**
 * Commands that belong to a group, by group. Their modules define them like top-level commands, and the name
 * of the group is optional on a command line.
 */
export const groupedCommands: Readonly<Record<string, readonly string[]>> = {
  tasks: ['plan', 'fetch', 'rerun', 'receipt'],
  services: ['certificates'],
  nodes: ['top', 'gpus', 'shell', 'network', 'pools'],
  admin: [
    ...['users', 'keys', 'sessions', 'audit', 'ca', 'policy', 'usage', 'events'],
    ...['alerts', 'controllers', 'promote', 'auto-backup', 'recovery-key', 'store'],
  ],
  system: [
    ...['restart', 'leave', 'upgrade', 'signing-key', 'uninstall', 'daemon', 'config', 'lend'],
    ...['shares', 'lab', 'clusters', 'whoami', 'console', 'logout'],
    ...['completion', 'mcp', 'slurm', 'version'],
  ],
};

export const aliases: ReadonlyMap<string, string> = new Map([
  ...Object.entries(groupedCommands).flatMap(([group, names]) =>
    names.map((name) => [name, `${group} ${name}`] as const),
  ),
  ['attach', 'exec'],
  ...['backup', 'move', 'replicate', 'snapshots'].map((name) => [name, `volumes ${name}`] as const),
  ['backups', 'volumes backup'],
  ['cancel', 'stop'],
  ...['delete', 'remove'].map((name) => [name, 'rm'] as const),
  ['describe', 'show'],
  ['nodes ps', 'ps --node'],
  ...['nodes resume', 'nodes uncordon'].map((name) => [name, 'nodes undrain'] as const),
  ...['nodes add', 'nodes join-token'].map((name) => [name, 'nodes invite'] as const),
  ['projects deploy', 'deploy'],
  ['services create', 'deploy --create-only'],
  ...['projects ps', 'services ps', 'list', 'queue'].map((name) => [name, 'ps'] as const),
  ['quota set', 'admin users limit'],
  ['secrets add', 'secrets create'],
  ['update', 'services update'],
  ['image prune', 'prune'],
  ['cluster status', 'status'],
  ['system info', 'status'],
  ['groups', 'arrays'],
  ...['images', 'image ls'].map((name) => [name, 'df --verbose'] as const),
  ['info', 'status'],
  ['inspect', 'show'],
  ['kill', 'stop'],
  ['ls', 'ps'],
  ['members', 'nodes network members'],
  ['metrics', 'nodes metrics'],
  ['restore', 'volumes restore'],
  ['passwd', 'admin users passwd'],
  ['pause', 'system lend off'],
  ['port', 'ps'],
  ['port-forward', 'forward'],
  ...['resume', 'unpause'].map((name) => [name, 'system lend on'] as const),
  ['retry', 'tasks retry'],
  ['scp', 'cp'],
  ['stats', 'nodes top'],
  ['users add', 'admin users create'],
  ['share', 'system shares create'],
  ...['submit', 'tasks submit'].map((name) => [name, 'apply --type=tasks'] as const),
  ...['policy apply', 'admin policy apply'].map((name) => [name, 'apply --type=policy'] as const),
  ['system df', 'df'],
  ['system down', 'down'],
  ['system prune', 'prune'],
  ['system up', 'up'],
  ['unshare', 'system shares remove'],
]);

/** The command groups by their singular names, and by those of Docker, kubectl and Slurm. */
const resources: ReadonlyMap<string, string> = new Map(
  Object.entries({
    arrays: 'array',
    clusters: 'context',
    keys: 'key',
    nodes: 'node',
    projects: 'project stack',
    schedules: 'schedule cron',
    secrets: 'secret',
    services: 'service svc',
    tasks: 'task job jobs pod pods',
    users: 'user',
    volumes: 'volume',
  }).flatMap(([name, others]) =>
    [name, ...others.split(' ')].map((other) => [other, name] as const),
  ),
);

const resourceVerbs: ReadonlyMap<string, string> = new Map([
  ...['inspect', 'describe', 'info', 'get'].map((name) => [name, 'show'] as const),
  ['delete', 'remove'],
]);

/** Rewrites `node inspect nas` and `describe node nas` to `nodes show nas`. */
function withResourceName(words: readonly string[]): readonly string[] {
  const [first = '', second, ...rest] = words;
  if (first === 'container' && second !== 'prune') return words.slice(1);
  const resource = resources.get(first);
  if (resource)
    return second ? [resource, resourceVerbs.get(second) ?? second, ...rest] : [resource];
  const named = resources.get(second ?? '');
  const hasName = /^[^-]/.test(rest[0] ?? '');
  if (named && first === 'get' && !hasName) return [named, ...rest];
  // Without a further name, `delete job` refers to the workload that is named job.
  const verb = hasName && resourceVerbs.get(first);
  return named && verb ? [named, verb, ...rest] : words;
}

const dockerSwitch = /^(-d|--detach|--init|--read-only|--rm)$/;
const dockerFlag =
  /^(-[emupvw]|--(cpus|env|hostname|image|memory|name|node|on|publish|restart|user|volume|workdir))(=|$)/;

/** Whether the arguments of `run` describe a named server in Docker's terms, which is a service in Muster. */
function isServer(args: readonly string[]): boolean {
  const flags: string[] = [];
  for (const rest = [...args]; /^-(?!-$)/.test(rest[0] ?? ''); ) {
    const word = rest.shift() ?? '';
    if (!dockerSwitch.test(word) && !dockerFlag.test(word)) return false;
    flags.push(dockerSwitch.test(word) || word.includes('=') ? word : `${word}=${rest.shift()}`);
  }
  return [/^(-d|--detach)$/, /^--name=/, /^(-p=.*:|--publish=|--restart=)/].every((pattern) =>
    flags.some((flag) => pattern.test(flag)),
  );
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
      !['--format', '--cluster', '--timeout'].includes(argv[index - 1] ?? ''),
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
  if (word === 'down') return ['projects', 'down', ...rest];
  // `pause` and `unpause` could mean the project or lending, so they stay unknown commands.
  return word === 'restart' || word === 'pause' || word === 'unpause' ? [word, ...rest] : undefined;
}

/** Like `forProject`, for the words after `muster compose`. */
function forCompose(words: readonly string[]): readonly string[] | undefined {
  const [word = ''] = words;
  if (word === 'config') return forProject(['up', '--dry-run', ...words.slice(1)]);
  // Docker Compose takes these flags before the verb.
  const upAt = words.indexOf('up');
  if (/^(-f|--file|--profile|--env-file)\b/.test(word) && upAt > 0)
    return forProject(['up', ...words.toSpliced(upAt, 1)]);
  if (word === 'run' || word === 'ls') return ['projects', ...words];
  return /^(ps|logs|exec|cp|start|stop|rm|scale|pull)$/.test(word) ? words : forProject(words);
}

/** Makes the commands for the node in a suggestion keep their meaning in a project's directory. */
export function withSystemCommands(text: string): string {
  return text.replace(/\bmuster (?=(up|down)\b)/g, 'muster system ');
}

/**
 * Replaces an alias in the position of the command, which may follow global flags and `help`.
 * @param isInProject Whether the working directory has a Compose file.
 */
export function expandAlias(argv: readonly string[], isInProject = false): readonly string[] {
  const at = firstArgument(argv);
  if (argv[at] === 'help') return [...expandAlias(argv.toSpliced(at, 1)), '--help'];
  if (at < 0) return argv;
  return [...argv.slice(0, at), ...expandCommand(withResourceName(argv.slice(at)), isInProject)];
}

/** Whether the translation would stop or change work that Docker's command leaves alone. */
function hasOtherEffect(words: readonly string[], isInProject: boolean): boolean {
  const line = words.join(' ');
  if (/^kill .*(-s|--signal)[= ]?(SIG)?(HUP|USR[12])\b/i.test(line)) return true;
  return !isInProject && /^compose (exec|cp|(re)?start|stop|rm|scale|pull) /.test(line);
}

function expandCommand(words: readonly string[], isInProject: boolean): readonly string[] {
  const [word, ...rest] = words;
  if (hasOtherEffect(words, isInProject)) return words;
  const composed = word === 'compose' ? forCompose(rest) : isInProject && forProject(words);
  if (composed) return composed;
  if (word === 'restart' && firstArgument(rest) >= 0) return words;
  if (word === 'run' && isServer(rest)) return ['deploy', '--create-only', ...rest];
  if (word === 'status' && firstArgument(rest) >= 0) return ['show', ...rest];
  if (word === 'services' && rest[0] === 'scale' && rest[1]?.includes('=')) return rest;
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
    !['config', 'proxy', 'connect', ''].includes(rest[firstArgument(rest)] ?? '')
  )
    return ['ssh', 'connect', ...rest];
  if (word === 'lend' && lendingRule.test(rest[0] ?? '')) return ['system', 'lend', 'set', ...rest];
  for (const count of [3, 2, 1]) {
    const expanded = aliases.get(words.slice(0, count).join(' '))?.split(' ');
    if (expanded) return [...expanded, ...words.slice(count)];
  }
  return words;
}
