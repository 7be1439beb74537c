/** Builds the command tree from the features' command definitions, which are loaded on demand. */
import { type Command, Help } from 'commander';
import { addGlobalOptions, MusterCommand, type Run } from './command.ts';

interface CommandModule {
  define(program: MusterCommand, run: Run): void;
}

/** The modules that define commands, each with its help heading and its top-level command names. */
export const files: readonly (readonly [
  heading: string,
  commands: string,
  load: () => Promise<CommandModule>,
])[] = [
  ['Workloads:', 'run plan', () => import('../tasks/cli/run-commands.ts')],
  ['Workloads:', 'map submit schedules arrays', () => import('../tasks/arrays/cli/commands.ts')],
  [
    'Workloads:',
    'tasks ps show wait stop cancel retry why fetch prune',
    () => import('../tasks/cli/commands.ts'),
  ],
  ['Workloads:', 'rerun receipt', () => import('../tasks/receipts/cli/commands.ts')],
  ['Workloads:', 'deploy projects services', () => import('../services/cli/commands.ts')],
  [
    'Workloads:',
    'secrets volumes certificates',
    () => import('../services/cli/storage-commands.ts'),
  ],
  ['Workloads:', 'mem', () => import('../memory/cli/commands.ts')],
  ['Workloads:', 'exec cp forward ssh shell', () => import('../tasks/terminals/cli/commands.ts')],
  [
    'Cluster:',
    'status network members events logs doctor backup restore store config',
    () => import('../cluster/cli/commands.ts'),
  ],
  ['Cluster:', 'nodes', () => import('../nodes/cli/commands.ts')],
  ['Cluster:', 'pools', () => import('../pools/cli/commands.ts')],
  ['Cluster:', 'usage', () => import('../tasks/usage/cli.ts')],
  ['Cluster:', 'policy', () => import('../policy/cli/commands.ts')],
  ['Cluster:', 'controllers promote', () => import('../controllers/cli/commands.ts')],
  ['Cluster:', 'auto-backup recovery-key', () => import('../controllers/backups/cli/commands.ts')],
  ['Cluster:', 'top gpus metrics', () => import('../nodes/inventory/cli/commands.ts')],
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
    'setup up join down restart leave upgrade signing-key uninstall lab daemon',
    () => import('../daemon/cli/commands.ts'),
  ],
  ['This machine:', 'lend shares share unshare', () => import('../nodes/lending/cli/commands.ts')],
  ['Other commands:', 'completion mcp version', () => import('./help-commands.ts')],
];

const helpFooter = `
Getting started:
  muster up                    # start a single-node cluster on this machine
  sudo muster setup            # install the helper programs, and start the node at boot
  muster run -- uname -a       # run a command on the cluster
  muster nodes invite          # add another machine
  muster lab                   # or try a three-node cluster on this machine

Run 'muster COMMAND --help' for a command's flags and examples.

Environment variables:
  MUSTER_HOME      data directory of the local node
  MUSTER_SERVER    address of a remote node, e.g. https://192.168.1.10:7443
  MUSTER_API_KEY   API key for that node; create one with: muster keys create
  MUSTER_CA_FILE   CA certificate to trust instead of the one pinned by the API key
  NO_COLOR         disable colour

Experimental: Windows, macOS, Android, microVMs with KVM, and GPU memory regions.

Exit codes: 0 ok, 1 failed, 2 usage, 3 configuration, 4 network, 5 authentication, 6 not found,
7 permission denied, 8 timeout. 'muster run' exits with the exit code of the command.`;

/**
 * Builds the part of the command tree that a command line needs. Handlers are loaded when they run.
 * @param argv The command line. If it is empty or does not start with a command, the whole tree is
 *   built.
 */
export async function buildProgram(run: Run, argv: readonly string[] = []): Promise<Command> {
  const program = new MusterCommand('muster')
    .description('Turn the machines you already have into one cluster.')
    .usage('[flags] <command> [arguments]')
    .addHelpText('after', helpFooter)
    .configureHelp({ subcommandTerm: commandTerm, commandUsage })
    .enablePositionalOptions();

  const [word = ''] = argv;
  const matching = files.filter(([, commands]) => commands.split(' ').includes(word));
  for (const [heading, , load] of matching.length > 0 ? matching : files) {
    const { define } = await load();
    define(program.commandsGroup(heading), run);
  }
  program.commandsGroup('Other commands:');
  program.helpCommand('help [command]', 'show help for a command');
  program.option('-V, --version', 'show the version');
  addGlobalOptions(program);
  return program;
}

/** Formats a command's name and arguments for a command list. */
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
