import { type Command, Help } from 'commander';
import { addGlobalOptions, MusterCommand, type Run } from './command.ts';

interface Described {
  define(program: MusterCommand, run: Run): void;
}

/** The files that describe commands: under which heading, which commands. */
export const files: readonly (readonly [
  heading: string,
  commands: string,
  load: () => Promise<Described>,
])[] = [
  ['Work:', 'run plan', () => import('../tasks/cli/run-commands.ts')],
  ['Work:', 'map submit schedules groups', () => import('../tasks/arrays/cli/commands.ts')],
  [
    'Work:',
    'tasks ps show wait stop cancel retry why fetch prune',
    () => import('../tasks/cli/commands.ts'),
  ],
  ['Work:', 'deploy forward services', () => import('../services/cli/commands.ts')],
  ['Work:', 'secrets volumes certificates', () => import('../services/cli/storage-commands.ts')],
  ['Work:', 'mem', () => import('../memory/cli/commands.ts')],
  ['Work:', 'attach shell', () => import('../tasks/terminals/cli/commands.ts')],
  [
    'Cluster:',
    'status network members events logs doctor backup restore config',
    () => import('../cluster/cli/commands.ts'),
  ],
  ['Cluster:', 'nodes', () => import('../cluster/nodes/cli/commands.ts')],
  ['Cluster:', 'top gpus metrics', () => import('../cluster/inventory/cli/commands.ts')],
  ['Cluster:', 'alerts', () => import('../observability/alerts/cli/commands.ts')],
  [
    'Cluster:',
    'keys signin-link audit users sessions',
    () => import('../accounts/cli/commands.ts'),
  ],
  ['Cluster:', 'ca', () => import('../cluster/pki/cli/commands.ts')],
  ['Cluster:', 'login logout clusters', () => import('../accounts/cli/login-commands.ts')],
  [
    'This machine:',
    'up join down leave upgrade uninstall lab daemon',
    () => import('../daemon/cli/commands.ts'),
  ],
  [
    'This machine:',
    'lend shares share unshare',
    () => import('../cluster/lending/cli/commands.ts'),
  ],
  ['Help:', 'completion mcp version', () => import('./help-commands.ts')],
];

const after = `
Start with:
  muster up                    # this machine becomes a cluster of one
  muster run -- uname -a       # run something on it
  muster nodes invite          # let another machine join
  muster lab                   # or try three nodes on this machine

'muster COMMAND --help' has examples for every command.

Environment:
  MUSTER_HOME      folder with the state of the node here
  MUSTER_SERVER    address of a node elsewhere, e.g. https://192.168.1.10:7443
  MUSTER_API_KEY   key for it, made there with: muster keys create
  MUSTER_CA_FILE   CA to trust instead of the one that the key names
  NO_COLOR         no colours

Exit codes: 0 ok, 1 failed, 2 usage, 3 configuration, 4 network, 5 sign-in, 6 not found,
7 not permitted, 8 timeout. 'muster run' ends with the exit code of the command.`;

/**
 * The command tree, or as much of it as one command line needs. Handlers are loaded when they are run.
 * @param argv of a command line; where its first word is no command, and without one, the tree is whole
 */
export async function buildProgram(run: Run, argv: readonly string[] = []): Promise<Command> {
  const program = new MusterCommand('muster')
    .description('One cluster out of the machines you already have.')
    .usage('[flags] <command> [arguments]')
    .addHelpText('after', after)
    .configureHelp({ subcommandTerm: commandTerm, commandUsage })
    .enablePositionalOptions();

  const [word = ''] = argv;
  const own = files.filter(([, commands]) => commands.split(' ').includes(word));
  for (const [heading, , load] of own.length > 0 ? own : files) {
    const { define } = await load();
    define(program.commandsGroup(heading), run);
  }
  program.commandsGroup('Help:');
  program.helpCommand('help [command]', 'show the help of a command');
  program.option('-V, --version', 'show the version');
  addGlobalOptions(program);
  return program;
}

/** A command in a list of commands: its name and arguments. */
function commandTerm(command: Command): string {
  const names = command.registeredArguments.map((argument) => {
    const name = argument.name() + (argument.variadic ? '...' : '');
    return argument.required ? `<${name}>` : `[${name}]`;
  });
  return [command.name(), ...names].join(' ');
}

/** The usage line without the alias that commander appends to the name: aliases are hidden. */
function commandUsage(command: Command): string {
  const usage = new Help().commandUsage(command);
  const [alias] = command.aliases();
  return alias === undefined ? usage : usage.replace(`|${alias}`, '');
}
