/** Plans the changes of `muster setup` to the operating system: packages, AppArmor and the firewall. */
import { existsSync, realpathSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { basename, dirname } from 'node:path';
import {
  firewalldRules,
  localNetwork,
  type Reversible,
  ufwRules,
} from '../../cluster/install/model/firewall.ts';
import {
  aptInstall,
  missingPackages,
  nixosModule,
  packageManagers,
} from '../../cluster/install/model/packages.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { isLoopback } from '../../lib/ip-address.ts';
import {
  describeFailure,
  findProgram,
  findSftpServer,
  helperEnvironment,
  runProgram,
} from '../../lib/system/programs.ts';
import { type Config, configuredReach, textOf } from '../../platform/config/model/config.ts';
import { inboundPorts } from '../../platform/config/model/inbound-ports.ts';
import type { Cli } from '../cli.ts';
import { recordedUndos, recordUndo, runUndo } from './setup-record.ts';

/** One step of the plan. Planning changes nothing, and every step can be repeated. */
export interface Change {
  readonly description: string;
  /** Called after `apply`. Returns whether a running daemon must restart. */
  needsRestart?(): boolean;
  apply(): Promise<unknown>;
}

export async function applyReversible({
  apply: [program, ...args],
  undo,
}: Reversible): Promise<void> {
  await recordUndo(undo);
  await runProgram(program, args);
}

/** The versions in BusyBox do not count, because they lack options that Muster needs. */
function hasProgram(program: string, directories: string): boolean {
  const path =
    program === 'sftp-server' ? findSftpServer(directories) : findProgram(program, directories);
  return path !== undefined && basename(realpathSync(path)) !== 'busybox';
}

/** After dpkg was killed, apt refuses to run, and programs may exist whose packages are not configured. */
export async function packageRepairs({ env }: Cli): Promise<readonly Change[]> {
  if ((await readdir('/var/lib/dpkg/updates').catch(() => [])).every((name) => /\D/.test(name)))
    return [];
  const options = installerOptions(env, helperEnvironment.PATH);
  const apply = async () => {
    // This fails if a dependency was not unpacked yet, which apt then installs.
    await succeeds(runProgram('dpkg', ['--configure', '--pending'], options));
    await runProgram('apt-get', [...aptInstall, '--fix-broken'], options);
  };
  return [{ description: 'finish an interrupted installation of packages', apply }];
}

/** Keeps the proxy settings, and keeps needrestart from restarting the owner's services. */
function installerOptions(given: Cli['env'], PATH: string) {
  const env = { ...given, PATH, DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_MODE: 'l' };
  return { env, timeoutMs: null, outputBytesMax: 64 << 20 };
}

export async function packageChanges(
  cli: Pick<Cli, 'env' | 'note'>,
  { PATH = helperEnvironment.PATH, hasVirtualIp = false } = {},
): Promise<readonly Change[]> {
  // The package of keepalived adds a system service, so only a node that needs it gets it.
  const isInstalled = (program: string) =>
    (program === 'keepalived' && !hasVirtualIp) || hasProgram(program, PATH);
  const manager = packageManagers.find(({ program }) => findProgram(program, PATH));
  // A running node finds a new sftp-server. The Debian package cannot recommend it without pulling in an SSH
  // server, and cannot install it while dpkg holds its lock.
  const neededAtStart = () =>
    missingPackages(manager, (program) => program === 'sftp-server' || isInstalled(program));
  const needed = neededAtStart();
  const packages = cli.env['DPKG_MAINTSCRIPT_NAME']
    ? needed
    : missingPackages(manager, isInstalled);
  if (packages.length === 0) return [];
  if (manager === undefined) {
    await cli.note(
      `no supported package manager was found; install these yourself: ${packages.join(' ')}`,
    );
    return [];
  }
  const { program, install, refresh } = manager;
  const run = (...args: string[]) => runProgram(program, args, installerOptions(cli.env, PATH));
  const apply = async () => {
    if (await succeeds(run(...install, ...packages))) return;
    if (refresh) await succeeds(run(...refresh));
    // A package that the distribution lacks must not keep the others from being installed.
    const failures = new Map<string, string>();
    for (const name of packages)
      await run(...install, name).catch((error: unknown) =>
        failures.set(name, describeFailure(error)),
      );
    if (failures.size > 0)
      throw new MusterError(
        'UNAVAILABLE',
        `${program} cannot install ${[...failures.keys()].join(' ')}`,
        {
          details: [...failures.values()].at(-1),
        },
      );
  };
  return [
    {
      description: `install with ${program}: ${packages.join(' ')}`,
      needsRestart: () => neededAtStart().length < needed.length,
      apply,
    },
  ];
}

const profilePath = '/etc/apparmor.d/muster';
/** The profile is attached to the unit. On bubblewrap, it would lift the restriction for all users. */
const appArmorFiles = {
  [profilePath]: 'abi <abi/4.0>,\n\nprofile muster flags=(unconfined) {\n  userns,\n}\n',
  '/etc/systemd/system/muster.service.d/muster-apparmor.conf':
    '[Service]\nAppArmorProfile=-muster\n',
};

/** Ubuntu 24.04 moves a program into the profile `unprivileged_userns` if it creates a user namespace. */
export async function appArmorChanges(): Promise<readonly Change[]> {
  if (!existsSync('/etc/apparmor.d/unprivileged_userns')) return [];
  if (!(await succeeds(runProgram('aa-enabled', [])))) return [];
  const missing = Object.entries(appArmorFiles).filter(([path]) => !existsSync(path));
  const apply = async () => {
    for (const [path, text] of missing) {
      await recordUndo(['rm', '-f', path]);
      await mkdir(dirname(path), { recursive: true });
      await writeFile(path, `# Written by \`muster setup\`.\n${text}`, { mode: 0o644 });
    }
    await applyReversible({
      apply: ['apparmor_parser', '--replace', profilePath],
      undo: ['apparmor_parser', '--remove', profilePath],
    });
  };
  const description = `allow user namespaces for the node, with the AppArmor profile ${profilePath}`;
  return [{ description, needsRestart: () => missing.length > 0, apply }];
}

/** Adds rules only to a firewall that is active, and removes the rules for earlier networks and ports. */
export async function firewallChanges(cli: Cli, config: Config): Promise<readonly Change[]> {
  const query = async (program: string, arg: string) =>
    (await runProgram(program, [arg]).catch(() => '')).trim();
  const hasUfw = (await query('ufw', 'status')).startsWith('Status: active');
  if (!hasUfw && (await query('firewall-cmd', '--state')) !== 'running') return [];
  const zoneOf = async (name: string) =>
    (await query('firewall-cmd', `--get-zone-of-interface=${name}`)) ||
    (await query('firewall-cmd', '--get-default-zone'));
  const ports = inboundPorts(config);
  const changes: Change[] = [];
  const wanted = new Set<string>();
  for (const [name, addresses = []] of servedInterfaces(config)) {
    for (const network of new Set(
      addresses.flatMap(({ cidr }) => localNetwork(name, cidr ?? '') ?? []),
    )) {
      const rules = hasUfw
        ? ufwRules(network, ports)
        : firewalldRules(network, ports, await zoneOf(name));
      for (const { undo } of rules) wanted.add(shellWords(undo));
      changes.push({
        description: `allow ${network} in ${hasUfw ? 'ufw' : 'firewalld'}: ${ports.join(' ')}`,
        async apply() {
          for (const rule of rules) await applyReversible(rule);
        },
      });
    }
  }
  if (changes.length === 0 && !isUnexposed(config))
    await cli.note(
      `this machine is on no private network, so no port is opened; other nodes need: ${ports.join(' ')}`,
    );
  const obsolete = (await recordedUndos())
    .filter((line) => /^(ufw|firewall-cmd) /.test(line) && !wanted.has(line))
    .map((line) => ({
      description: `remove an earlier rule: ${line}`,
      apply: () => runUndo(cli, line),
    }));
  return [...obsolete, ...changes];
}

/** OpenRC's counterpart of the systemd unit. Workloads stop only when the machine shuts down. */
function openRcScript(command: readonly string[], home: string): string {
  const muster = shellWords(['env', `MUSTER_HOME=${home}`, ...command]);
  return `#!/sbin/openrc-run
# Written by \`muster setup\`.
description="Muster node"
depend() {
  need localmount
  want cgroups
  use net netmount docker
}
start() {
  ${muster} up --detach
}
stop() {
  case $RC_GOINGDOWN in
  YES) ${muster} down --stop-tasks ;;
  *) ${muster} down ;;
  esac
}
`;
}

/** Installs and starts the service. The node must not be running. */
export async function installOpenRc(home: string, command: readonly string[]): Promise<void> {
  const path = '/etc/init.d/muster';
  await recordUndo(['rm', '-f', path]);
  await writeFile(path, openRcScript(command, home), { mode: 0o755 });
  await applyReversible({
    apply: ['rc-update', 'add', 'muster', 'default'],
    undo: ['rc-update', 'del', 'muster', 'default'],
  });
  // OpenRC does not notice that `muster down` has stopped the node.
  for (const verb of ['zap', 'start'])
    await runProgram('rc-service', ['muster', verb], { timeoutMs: null });
}

function isUnexposed(config: Config): boolean {
  return configuredReach(config) === 'outbound' || isLoopback(textOf(config, 'bind'));
}

function servedInterfaces(config: Config) {
  return isUnexposed(config) ? [] : Object.entries(networkInterfaces());
}

/** Prints the module that replaces the setup on NixOS, and rejects with the steps that install it. */
export async function refuseNixos(cli: Cli, config: Config): Promise<never> {
  // NixOS opens a port to every source, so an interface with a public address stays closed.
  const local = servedInterfaces(config).filter(([name, addresses = []]) =>
    addresses.every(({ cidr }) => cidr?.startsWith('fe80:') || localNetwork(name, cidr ?? '')),
  );
  const ports = inboundPorts(config);
  await cli.out.write(
    nixosModule(
      local.map(([name]) => name),
      ports,
    ),
  );
  throw new MusterError('UNSATISFIABLE', 'on NixOS, only configuration.nix can add a service', {
    details: `on an interface with a public address, open these ports to your network yourself: ${ports.join(' ')}`,
    suggestion:
      'save the module above as /etc/nixos/muster.nix and add it to imports; then run: sudo muster daemon install --print | sudo tee /etc/nixos/muster.service && sudo nixos-rebuild switch',
  });
}
