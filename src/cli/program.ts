/** Builds the command tree from the resources' command definitions, which are loaded on demand. */
import { type Command, Help } from 'commander';
import { groupedCommands } from './aliases.ts';
import { addGlobalOptions, findCommand, group, MusterCommand, type Run } from './command.ts';

interface CommandModule {
  define(program: MusterCommand, run: Run): void;
}

/** The modules that define commands, each with the names that it defines. */
export const files: readonly (readonly [commands: string, load: () => Promise<CommandModule>])[] = [
  ['run plan', () => import('./tasks/run-commands.ts')],
  ['schedules', () => import('./schedules/commands.ts')],
  ['map arrays', () => import('./arrays/commands.ts')],
  ['tasks ps stats show why wait stop fetch', () => import('./tasks/commands.ts')],
  ['receipt', () => import('./receipts/commands.ts')],
  ['deploy projects services', () => import('./services/commands.ts')],
  ['apply export', () => import('./apply/commands.ts')],
  ['secrets', () => import('./secrets/commands.ts')],
  ['certificates', () => import('./certificates/commands.ts')],
  ['volumes', () => import('./volumes/commands.ts')],
  ['mem', () => import('./memory/commands.ts')],
  ['exec cp forward ssh shell', () => import('./terminals/commands.ts')],
  ['status network events logs doctor store config', () => import('./cluster/commands.ts')],
  ['nodes', () => import('./nodes/commands.ts')],
  ['pools', () => import('./pools/commands.ts')],
  ['df prune', () => import('./disks/commands.ts')],
  ['usage', () => import('./cluster/usage.ts')],
  ['policy', () => import('./policy/commands.ts')],
  ['controllers promote', () => import('./controllers/commands.ts')],
  ['auto-backup recovery-key', () => import('./backups/commands.ts')],
  ['top gpus', () => import('./inventory/commands.ts')],
  ['alerts', () => import('./alerts/commands.ts')],
  ['keys audit users sessions', () => import('./accounts/commands.ts')],
  ['ca', () => import('./ca/commands.ts')],
  ['login logout whoami console clusters', () => import('./accounts/login-commands.ts')],
  ['setup upgrade signing-key uninstall daemon', () => import('./install/commands.ts')],
  ['up join down restart leave lab', () => import('./daemon/commands.ts')],
  ['shares', () => import('./shares/commands.ts')],
  ['lend', () => import('./lending/commands.ts')],
  ['slurm', () => import('./slurm/commands.ts')],
  ['completion mcp python-client version', () => import('./help-commands.ts')],
  ['admin system', loadGroups],
];

async function loadGroups(): Promise<CommandModule> {
  const { defineStateBackups } = await import('./cluster/commands.ts');
  return {
    define(program, run) {
      defineStateBackups(
        group(program, 'admin', 'manage accounts, policies, alerts, controllers and backups'),
        run,
      );
      group(program, 'system', 'manage this machine: upgrades, lending, shares and saved clusters');
    },
  };
}

/** The top-level commands, as `muster --help` lists them. */
const sections = {
  'Start work:': 'run map deploy apply docker',
  'For any task, job array, service or project:':
    'ps stats show logs why exec cp forward ssh wait stop start restart rm',
  'Update services and projects:': 'pull scale rollback',
  'Resources:': 'tasks arrays schedules services projects volumes images secrets nodes mem',
  'Cluster:': 'status df prune export admin',
  'This machine:': 'setup up join down login doctor system',
};

/** The commands of workload-commands.ts. They are defined apart, because `system` has a `restart` too. */
const verbNames = ['start', 'restart', 'rm', 'scale', 'rollback', 'pull', 'images', 'docker'];

const helpFooter = `
Getting started:
  muster up                    # start a single-node cluster on this machine
  sudo muster setup            # install the helper programs, and start the node at boot
  muster run -- uname -a       # run a command on the cluster
  muster docker run -d nginx   # run a Docker command on the cluster
  muster nodes invite          # add another machine
  muster lab                   # or try a three-node cluster on this machine

Other common commands:
  muster fetch g12             # download the output files of a task or job array
  muster retry g12             # run a task, or the failed items of a job array, again
  muster console               # open the web console, already signed in
  muster users invite ben      # add a person
  muster retry train           # run a failed task again
  muster gpus                  # list the GPUs of all nodes
  muster backup shop --to nas  # back up a project with its data
  muster restore shop          # restore it from the latest backup
  muster slurm install DIR     # add sbatch, squeue and Slurm's other commands
  muster python-client         # write the Python client as a wheel for pip
  muster promote               # make this node the controller after the loss of the old one

Run 'muster COMMAND --help' for a command's flags and examples. The words admin and system are
optional: 'muster keys' is short for 'muster admin keys'. Only 'admin backup' and 'admin restore',
which cover the state of the cluster, need the word.

Environment variables:
  MUSTER_HOME      data directory of the local node
  MUSTER_SERVER    address of a controller, e.g. https://192.168.1.10:7443
  MUSTER_API_KEY   API key to use instead of your login; see: muster keys create
  MUSTER_CA_FILE   CA certificate to trust instead of the one pinned by the API key
  NO_COLOR         disable colour

Experimental features include GPUs, microVMs, automatic volume failover, and all platforms
other than Linux x86-64.

Exit codes: 0 ok, 1 failed, 2 usage, 3 configuration, 4 network, 5 authentication, 6 not found,
7 permission denied, 8 timeout. 'muster run' exits with the exit code of the command.`;

/**
 * Builds the part of the command tree that a command line needs. Handlers are loaded when they run.
 * @param argv The command line, without aliases. Unless it starts with a command, the whole tree is built.
 */
export async function buildProgram(run: Run, argv: readonly string[] = []): Promise<Command> {
  const program = new MusterCommand('muster')
    .description('Turn the machines you already have into one cluster.')
    .usage('[flags] <command> [arguments]')
    .addHelpText('after', helpFooter)
    .configureHelp({ subcommandTerm: commandTerm, commandUsage })
    .helpCommand(false)
    .enablePositionalOptions();

  const defined = new MusterCommand().copyInheritedSettings(program);
  const unloaded = new Set(files);
  const load = async (name: string) => {
    const file = [...unloaded].find(([names]) => names.split(' ').includes(name));
    if (file && unloaded.delete(file)) (await file[1]()).define(defined, run);
    const command = findCommand(defined, name);
    if (command === undefined) throw new Error(`no module defines the command ${name}`);
    return command;
  };
  const [word = '', next = ''] = argv;
  const all = Object.entries(sections).flatMap(([heading, names]) =>
    names.split(' ').map((name) => ({ heading, name })),
  );
  const named = all.find(({ name }) => name === word);
  const verbs = new MusterCommand().copyInheritedSettings(program);
  if (!named || verbNames.includes(word))
    (await import('./workload-commands.ts')).define(verbs, run);
  for (const { heading, name } of named ? [named] : all) {
    const command = findCommand(verbs, name) ?? (await load(name));
    program.commandsGroup(heading).addCommand(command);
    const members = groupedCommands[name] ?? [];
    const isKnown = named && (members.includes(next) || findCommand(command, next));
    for (const member of members)
      if (!isKnown || member === next) command.addCommand(await load(member));
  }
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
