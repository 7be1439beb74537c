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
  ['groups', 'arrays'],
  ['inspect', 'show'],
  ['ls', 'ps'],
  ['members', 'nodes network members'],
  ['metrics', 'nodes metrics'],
  ['restore', 'volumes restore'],
  ['retry', 'tasks retry'],
  ['share', 'system shares create'],
  ...['submit', 'tasks submit'].map((name) => [name, 'apply --type=tasks'] as const),
  ...['policy apply', 'admin policy apply'].map((name) => [name, 'apply --type=policy'] as const),
  ['system df', 'df'],
  ['system prune', 'prune'],
  ['unshare', 'system shares remove'],
]);

/** Replaces an alias in the position of the command, which may follow global flags and `help`. */
export function expandAlias(argv: readonly string[]): readonly string[] {
  const at = argv.findIndex(
    (word, index) =>
      !word.startsWith('-') && !['--format', '--cluster'].includes(argv[index - 1] ?? ''),
  );
  if (argv[at] === 'help') return [...expandAlias(argv.toSpliced(at, 1)), '--help'];
  if (at < 0) return argv;
  for (const count of [3, 2, 1]) {
    const words = aliases.get(argv.slice(at, at + count).join(' '))?.split(' ');
    if (words) return argv.toSpliced(at, count, ...words);
  }
  return argv;
}
