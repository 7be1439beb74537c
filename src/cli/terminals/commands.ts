/** Command definitions for remote commands and terminals. */
import { Option } from 'commander';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { parseDetachKeys } from './detach-keys.ts';

/** Defines `exec`, `cp`, `forward`, `ssh` and `shell`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  const exec = leaf(
    program,
    'exec <name> [command...]',
    'run a command or a shell in a running task or service',
    [
      ['muster exec 01hf3k', 'a shell with the task’s user, limits and files'],
      ['muster exec db -- pg_dump -Fc > db.dump', 'files and pipes are binary-safe'],
      ['muster exec --debug web', 'a shell for a service that keeps crashing'],
      ['muster exec 01hf3k --console', 'the serial console of a microVM'],
    ],
  );
  withStreamOptions(exec)
    .option('-u, --user <user[:group]>', 'run as this user of the container')
    .option('-w, --workdir <path>', 'directory to start in')
    .repeated(
      '-e, --env <name=value>',
      'set an environment variable; NAME alone passes on your value',
    )
    .repeated('--env-from <file>', 'read environment variables from a file of NAME=VALUE lines')
    .option('-d, --detach', 'run the command in the background, and discard its output')
    .option('--privileged', 'require a privileged container, and run with its capabilities')
    .addOption(
      new Option(
        '--detach-keys <keys>',
        'keys that disconnect, e.g. ctrl-p,ctrl-q; the task continues, and a command gets SIGHUP',
      ).argParser(parseDetachKeys),
    )
    .addOption(
      new Option(
        '--debug',
        'run in a new task with the image, variables and mounts of the service',
      ).conflicts(['console', 'detach', 'privileged', 'detachKeys']),
    )
    .option('--console', 'connect to the serial console of the task’s microVM')
    .action(run(async () => (await import('../services/debug.ts')).execOrDebug));

  leaf(program, 'cp <source> <destination>', 'copy files from or to a task, service or node', [
    ['muster cp web:/etc/nginx ./nginx', 'a file or a directory, like docker cp'],
    ['muster cp site/. web:/srv/www', 'the content of a directory'],
    [
      'muster cp train:results .',
      'relative to its working directory, also after the task has ended',
    ],
    ['muster cp a.csv b.csv ana@nas:data', 'several files, to a node, as one of its users'],
  ])
    .allowExcessArguments()
    .action(run(async () => (await import('./copy.ts')).copy));

  leaf(program, 'forward <name> [ports]', 'forward a local port to a task or service', [
    ['muster forward train 6006', 'any port, declared or not'],
    ['muster forward db 15432:5432', 'LOCAL:REMOTE; the remote port can be a name'],
    ['muster forward web', 'its first declared port; prints the free local port that it uses'],
  ])
    .option('-p, --port <port>', 'the remote port, if the argument is only the local one')
    .action(run(async () => (await import('./forward.ts')).forward));

  const ssh = group(
    program,
    'ssh',
    'reach tasks and services with ssh, scp, rsync, git and editors',
  );
  leaf(
    ssh,
    'connect <name> [command...]',
    'run ssh without a configuration; the word connect is optional',
    [
      ['muster ssh dev', 'a shell in a task or service, or else on the node of that name'],
      ['muster ssh connect -L 8888:localhost:8888 dev', 'with a forwarded port'],
    ],
  )
    .option('-A, --forward-agent', 'let the task use your SSH agent')
    .repeated('-L, --local-forward <ports>', 'forward a local port, as in ssh')
    .repeated('-D, --dynamic-forward <port>', 'open a SOCKS proxy for the ports of the task')
    .option('-N, --forward-only', 'run no command')
    .option('--background', 'continue in the background; also -f, as in ssh')
    .repeated('-o, --option <setting>', 'pass a setting to ssh')
    .option('-l, --user <user>', 'run as this user; the same as USER@NAME')
    .option('-n, --no-stdin', 'do not read stdin')
    .option('-t, --tty', 'allocate a terminal for the command')
    .passThroughOptions()
    .action(run(async () => (await import('./ssh.ts')).connectSsh));
  leaf(ssh, 'config', 'print the configuration for OpenSSH', [
    ['muster ssh config >> ~/.ssh/config', 'then: ssh NAME.muster'],
    ['muster ssh config --cluster lab >> ~/.ssh/config', 'then: ssh NAME.lab-muster'],
  ]).action(run(async () => (await import('./ssh.ts')).printSshConfig));
  leaf(ssh, 'proxy <host>', 'serve SSH on stdin and stdout, as the ProxyCommand of ssh', [
    ['muster ssh proxy dev.muster', 'the configuration makes ssh run this'],
  ]).action(run(async () => (await import('./ssh.ts')).proxySsh));

  const shell = leaf(
    program,
    'shell <node> [command...]',
    'open a shell on a node, if its owner has enabled this',
    [
      ['muster shell nas', 'for admins, on a managed machine'],
      ['muster shell nas -- systemctl status', 'run one command'],
    ],
  );
  withStreamOptions(shell).action(run(async () => (await actions()).openShell));
}

function withStreamOptions(command: MusterCommand): MusterCommand {
  return command
    .option('-t, --tty', 'allocate a terminal (default: if no standard stream is redirected)')
    .option('-T, --no-tty', 'use pipes even at a terminal')
    .option('-i, --stdin', 'send stdin to the command (default)')
    .option('-n, --no-stdin', 'do not read stdin')
    .passThroughOptions();
}
