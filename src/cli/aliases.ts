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
  ['backup', 'volumes backup'],
  ['cancel', 'stop'],
  ...['delete', 'remove'].map((name) => [name, 'rm'] as const),
  ['describe', 'show'],
  ['get nodes', 'nodes'],
  ['get pods', 'ps'],
  ['get services', 'services'],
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
  const [word, ...rest] = argv.slice(at);
  const composed =
    word === 'compose' ? forCompose(rest) : isInProject && forProject(argv.slice(at));
  if (composed) return [...argv.slice(0, at), ...composed];
  if (word === 'restart' && firstArgument(rest) >= 0) return argv;
  // As a default subcommand, it would print the help for `ssh dev df -h`.
  if (
    word === 'ssh' &&
    !['config', 'proxy', 'connect', ''].includes(rest[firstArgument(rest)] ?? '')
  )
    return argv.toSpliced(at + 1, 0, 'connect');
  if (word === 'lend' && lendingRule.test(rest[0] ?? ''))
    return argv.toSpliced(at, 1, 'system', 'lend', 'set');
  for (const count of [3, 2, 1]) {
    const words = aliases.get(argv.slice(at, at + count).join(' '))?.split(' ');
    if (words) return argv.toSpliced(at, count, ...words);
  }
  return argv;
}
